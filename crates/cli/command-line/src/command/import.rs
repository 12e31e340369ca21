//! `borealis import`: loads a dump of MySQL or MariaDB.

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::Result;
use clap::Args;
use control_api::backups::{DumpReport, ImportDump, InspectDump};

use crate::output::table;
use crate::session::Session;

const HELP: &str = "\
The statements run as the administrator, up to the first error. Collations, row formats and other clauses that the cluster lacks
are mapped or skipped, and reported. Rows are never rewritten, and the system databases are left out. A file is checked to its
end before anything is loaded. --dry-run prints the report without running a statement.

Examples:
  borealis import --dry-run shop.sql.gz
  borealis import nextcloud.sql --database nextcloud
  mysqldump --single-transaction --routines --events --databases shop | borealis import -";

#[derive(Args)]
#[command(after_help = HELP)]
pub struct ImportArguments {
    /// A file of SQL statements, plain or compressed with gzip, or - for standard input.
    dump: PathBuf,
    /// The database for a dump that names none. It is created unless it exists.
    #[arg(long, value_name = "NAME")]
    database: Option<String>,
}

/// Runs the command.
pub fn run(session: &Session, ImportArguments { dump, database }: ImportArguments) -> Result<ExitCode> {
    let path = (dump.as_os_str() != "-")
        .then(|| std::path::absolute(dump))
        .transpose()?;
    if path.is_none() {
        // Two different streams would count as the same request.
        session.refuse_idempotency_key("import -")?;
    }
    let request = ImportDump { path, database };
    match session.is_dry_run {
        true => session.run(InspectDump(request), print),
        false => session.run(request, print),
    }
}

fn print(report: &DumpReport) {
    let lists = [
        ("mapped", &report.mapped),
        ("skipped", &report.skipped),
        ("warning", &report.warnings),
    ];
    let rows = Vec::from_iter(lists.into_iter().flat_map(|(action, findings)| {
        findings.iter().map(move |one| {
            [
                action.to_owned(),
                one.count.to_string(),
                one.first_line.to_string(),
                one.subject.clone(),
                one.detail.clone(),
            ]
        })
    }));
    if !rows.is_empty() {
        println!(
            "{}",
            table(["ACTION", "COUNT", "LINE", "SUBJECT", "DETAIL"], rows.into_iter()).trim_end()
        );
    }
    let counts = format!("statements: {}, tables: {}", report.statements, report.tables);
    match report.rows {
        Some(rows) => println!("the dump is loaded ({counts}, rows: {rows})"),
        None => println!("dry run: this would load the dump ({counts})"),
    }
}
