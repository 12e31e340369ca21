//! Loads a dump of MySQL or MariaDB. A regular file is checked to its end before its first statement runs.

mod loader;
mod source;

use anyhow::Result;
use cluster_records::engine_name::{EngineFacts, EngineName, Feature};
use cluster_records::layout::{Cluster, Layout};
use control_api::backups::{DumpFinding, DumpReport, ImportDump, InspectDump};
use control_api::{Error, ErrorCode, Plan};
use daemon_clients::keys::KeyFile;
use sql_dump::config::STATEMENT_BYTES_MAX;
use sql_dump::{Action, Dump, DumpError, Problem, Report, Server, Step};

use crate::context::{Change, Context, Query};
use loader::Loader;
use source::Source;

impl Query for InspectDump {
    fn run(self, context: &Context<'_>) -> Result<DumpReport> {
        let (layout, server) = target(context)?;
        let source = Source::open(context, self.0.path.as_deref())?;
        let dump = Dump::new(source.stream("checked")?, server, self.0.database, STATEMENT_BYTES_MAX);
        let is_encrypted = KeyFile::record_of(&layout)?.is_some();
        Ok(read(dump.for_encrypted_cluster(is_encrypted), |_, _| Ok(()))?)
    }
}

impl Change for ImportDump {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        let action = format!("load a dump into the cluster {}", target(context)?.0.name());
        Ok(Plan::new(action).with_consequence(
            "Its statements run as the administrator, and usually replace the tables that it contains.",
        ))
    }

    fn apply(self, context: &Context<'_>) -> Result<DumpReport> {
        let (layout, server) = target(context)?;
        let source = Source::open(context, self.path.as_deref())?;
        let (mut loader, bytes_max) = Loader::connect(&layout)?;
        let is_encrypted = KeyFile::record_of(&layout)?.is_some();
        let dump = |label| {
            source.stream(label).map(|stream| {
                Dump::new(stream, server, self.database.clone(), bytes_max).for_encrypted_cluster(is_encrypted)
            })
        };
        if source.is_repeatable() {
            read(dump("checked")?, |_, _| Ok(())).map_err(|error| loader.with_state(error))?;
        }
        let loaded = read(dump("loaded")?, |step, report| loader.run(step, report));
        let finished = loaded.and_then(|report| {
            Ok(DumpReport {
                rows: Some(loader.finish()?),
                ..report
            })
        });
        Ok(finished.map_err(|error| loader.with_state(error))?)
    }
}

fn target(context: &Context<'_>) -> Result<(Layout, Server)> {
    let layout = context.layout()?;
    let engine = Cluster::load(&layout)?.engine;
    engine.require(Feature::DumpImport)?;
    Ok((
        layout,
        if engine == EngineName::Mysql {
            Server::Mysql
        } else {
            Server::Mariadb
        },
    ))
}

fn read(
    dump: Dump<impl std::io::Read>,
    mut run: impl FnMut(Step<'_>, &mut Report) -> Result<(), Error>,
) -> Result<DumpReport, Error> {
    let mut summary = DumpReport::default();
    let report = dump.read(|step, report| {
        summary.statements += 1;
        summary.tables += u64::from(step.new_table.is_some());
        anyhow::Ok(run(step, report)?)
    });
    let report = report.map_err(|error| error.downcast().map_or_else(Error::from, |error| refusal(&error)))?;
    for finding in report.findings().iter().cloned() {
        let list = match finding.action {
            Action::Mapped => &mut summary.mapped,
            Action::Skipped => &mut summary.skipped,
            Action::Warned => &mut summary.warnings,
        };
        list.push(DumpFinding {
            subject: finding.subject,
            detail: finding.detail,
            count: finding.count,
            first_line: finding.first_line,
        });
    }
    Ok(summary)
}

fn refusal(error: &DumpError) -> Error {
    let code = match error.problem {
        Problem::TooLong(_) | Problem::TooComplex => ErrorCode::LimitExceeded,
        Problem::UniqueExpression(_) | Problem::Literal(_) | Problem::Parser(_) => ErrorCode::Unsupported,
        _ => ErrorCode::InvalidArgument,
    };
    Error::new(code, error.to_string()).with_hint(error.problem.hint())
}
