//! `borealis audit`.

use std::collections::BTreeSet;
use std::process::ExitCode;

use anyhow::Result;
use clap::{Args, Subcommand};
use control_api::audit::{
    ArchiveAuditLog, AuditChain, AuditEntries, AuditEntry, AuditKind, ChainState, ListAuditEntries, SetSqlAudit,
    SqlClass, VerifyAuditLog,
};
use control_api::time::{Time, shown};
use control_api::{Error, error, require, word};

use super::recovery_target;
use crate::owner::continue_as_owner;
use crate::session::Session;

const HELP: &str = "\
The audit log has database logins, refusals, operations and key use, and the statements that `borealis audit sql` chooses. Without
--cluster, the entries of all clusters are listed. The settings audit-retention and audit-max-size limit the log.

Examples:
  borealis audit --since 1h --refusals
  borealis audit --kind sql --user app --cluster shop --json
  borealis audit sql ddl,role
  borealis audit verify";

const VERIFY_HELP: &str = "\
The command exits with 1 if a log is damaged or cannot be read. Keep the printed heads on another machine, and pass them to the next
verification: they reveal a rewritten log even if the metadata store was changed to match it.

Examples:
  borealis audit verify
  borealis audit verify --head \"$(cat saved-head)\"";

const SQL_HELP: &str = "\
PostgreSQL needs the pgaudit extension, and MariaDB the server_audit plugin. The first use restarts the instances to load it.
With MariaDB, the class read includes write.

Examples:
  borealis audit sql ddl,role,write
  borealis audit sql off --cluster staging";

const DEFAULT_LIMIT: usize = 100;

/// Arguments of `borealis audit`.
#[derive(Args)]
#[command(after_help = HELP)]
pub struct AuditArguments {
    #[command(subcommand)]
    what: Option<AuditCommand>,
    #[command(flatten)]
    filters: Filters,
}

#[derive(Args, Default, PartialEq)]
struct Filters {
    /// Show only the entries since this time or age.
    #[arg(long, value_name = "TIME", value_parser = recovery_target::time, allow_hyphen_values = true)]
    since: Option<Time>,
    /// Show only the entries up to this time or age.
    #[arg(long, value_name = "TIME", value_parser = recovery_target::time, allow_hyphen_values = true)]
    until: Option<Time>,
    /// Show only one kind: login, operation, key, sql or log.
    #[arg(long, value_parser = kind)]
    kind: Option<AuditKind>,
    /// Show only the entries of this database user, operating system user or access key.
    #[arg(long, value_name = "NAME")]
    user: Option<String>,
    /// Show only refusals.
    #[arg(long)]
    refusals: bool,
    /// Read only the log of this host.
    #[arg(long, value_name = "NAME")]
    host: Option<String>,
    /// Show the entries that follow this sequence number, instead of the latest ones.
    #[arg(long, value_name = "NUMBER")]
    after: Option<u64>,
    /// The greatest number of entries [default: 100]
    #[arg(long, short = 'n', value_name = "COUNT")]
    limit: Option<usize>,
}

#[derive(Subcommand)]
enum AuditCommand {
    /// Check that no entry was changed, removed, inserted or reordered.
    #[command(after_help = VERIFY_HELP)]
    Verify {
        /// A head that an earlier verification has printed. The option can be repeated.
        #[arg(long = "head", value_name = "HOST:NUMBER:HASH")]
        heads: Vec<String>,
        /// Verify only the log of this host.
        #[arg(long, value_name = "NAME")]
        host: Option<String>,
    },
    /// Choose the statements that a cluster records.
    #[command(after_help = SQL_HELP)]
    Sql {
        /// off, or a list of ddl, role, write, read and all.
        #[arg(value_parser = classes)]
        classes: BTreeSet<SqlClass>,
    },
    /// Move this host's damaged log to a subfolder, and begin a new chain.
    Archive,
}

pub fn run(session: &Session, AuditArguments { what, filters }: AuditArguments) -> Result<ExitCode> {
    require!(what.is_none() || filters == Filters::default(), InvalidArgument, "filters apply only to the list of entries";
        "a subcommand's options follow its name");
    match what {
        None => session.run(filters.into_request(), print_entries),
        Some(AuditCommand::Verify { heads, host }) => session.run_and_check(
            VerifyAuditLog { host, heads },
            |chains| chains.iter().for_each(print_chain),
            |chains| require_intact(chains),
        ),
        Some(AuditCommand::Sql { classes }) => {
            continue_as_owner(&session.directory)?;
            session.run(SetSqlAudit { classes }, |audit| {
                if audit.parameters.is_empty() {
                    println!("SQL auditing is off already");
                }
                audit
                    .parameters
                    .iter()
                    .for_each(|(name, value)| println!("{name} is set to {value}"));
            })
        }
        Some(AuditCommand::Archive) => session.run(ArchiveAuditLog, |archive| {
            println!(
                "a new chain has begun; the earlier entries are in {}",
                archive.folder.display()
            );
        }),
    }
}

impl Filters {
    fn into_request(self) -> ListAuditEntries {
        ListAuditEntries {
            since: self.since,
            until: self.until,
            kind: self.kind,
            user: self.user,
            only_refusals: self.refusals,
            host: self.host,
            after: self.after,
            limit: self.limit.unwrap_or(DEFAULT_LIMIT),
        }
    }
}

fn kind(text: &str) -> Result<AuditKind, &'static str> {
    serde_json::from_value(text.to_lowercase().into()).map_err(|_| "the kinds are login, operation, key, sql and log")
}

fn classes(text: &str) -> Result<BTreeSet<SqlClass>, &'static str> {
    match text.to_lowercase().as_str() {
        "off" | "none" => Ok(BTreeSet::new()),
        list => serde_json::from_value(list.split(',').map(str::trim).collect())
            .map_err(|_| "expected off, or a list of ddl, role, write, read and all"),
    }
}

fn print_entries(listing: &AuditEntries) {
    listing.entries.iter().for_each(|entry| println!("{}", line(entry)));
    if listing.entries.is_empty() {
        eprintln!("note: no entry matches");
    } else if listing.has_more {
        eprintln!("note: more entries match; raise --limit, or narrow the filters");
    }
}

fn line(entry: &AuditEntry) -> String {
    let fields = [
        ("cluster", &entry.cluster),
        ("user", &entry.user),
        ("database", &entry.database),
        ("client", &entry.client),
        ("method", &entry.method),
        ("object", &entry.object),
        ("detail", &entry.detail),
        ("statement", &entry.statement),
    ];
    let fields = fields
        .iter()
        .filter_map(|(name, text)| Some(format!(" {name}={}", quoted(text.as_ref()?))));
    let (time, kind, action) = (shown(entry.time.0), word(&entry.kind), quoted(&entry.action));
    let AuditEntry {
        host,
        sequence,
        outcome,
        ..
    } = entry;
    format!(
        "{time}  {host}:{sequence:<6} {kind:<9} {outcome:<9} {action}{}",
        String::from_iter(fields)
    )
}

/// Clients choose these texts, which must not look like another field or line, or control the terminal.
fn quoted(text: &str) -> String {
    match text
        .chars()
        .all(|letter| letter.is_ascii_alphanumeric() || "-_.,:/".contains(letter))
    {
        true => text.to_owned(),
        false => format!("{text:?}"),
    }
}

fn print_chain(chain: &AuditChain) {
    let anchor = chain.anchored_sequence.map_or("no anchor".to_owned(), |sequence| {
        format!("anchored at entry {sequence}")
    });
    let facts = format!("{} entries, {anchor}", word(&chain.entries_count));
    println!(
        "{}: {}: {}",
        chain.host,
        word(&chain.state),
        chain.problem.as_ref().unwrap_or(&facts)
    );
    chain.head.iter().for_each(|head| println!("head: {head}"));
    if let Some(count @ 1..) = chain.lost_count {
        eprintln!(
            "warning: {} could not write {count} entries; `borealis audit --kind log` shows when",
            chain.host
        );
    }
}

fn require_intact(chains: &[AuditChain]) -> Result<(), Error> {
    let find = |state| chains.iter().find(|chain| chain.state == state);
    if let Some(AuditChain { host, problem, .. }) = find(ChainState::Damaged) {
        return Err(
            error!(Corruption, "the audit log of {host} fails verification: {}", word(problem);
            "find the cause; `borealis audit archive` on that host then begins a new chain"),
        );
    }
    find(ChainState::Unavailable).map_or(Ok(()), |AuditChain { host, .. }| {
        Err(error!(Unavailable, "the audit log of {host} cannot be read"; "run `borealis audit verify --host {host}` on that host"))
    })
}
