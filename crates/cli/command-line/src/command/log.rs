//! `borealis wal`, also called `borealis log`: the volume's write-ahead log.

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context, Result};
use clap::Subcommand;
use control_api::backups::{ExportWal, WalExported};
use control_api::error;
use units::Lsn;

use crate::session::Session;

const EXPORT_HELP: &str = "\
Each protection group stores a part of the WAL. This command reassembles the parts, byte for byte as PostgreSQL wrote them, and
checks each record and its link to the previous one. It reads only from storage nodes, so the cluster may be in use and the
writer may be down.

WAL is kept for the retention period, which `borealis retention` shows and sets. `floor_lsn` in `borealis status --json` is the
oldest retained LSN. The first file is padded up to the first exported record. The durable WAL of earlier writers is included.

Examples:
  borealis wal export --into /tmp/wal
  borealis wal export --from 0/3000000 --to 0/5000000 --into /tmp/wal
  pg_waldump --path /tmp/wal --start 0/3000028     with the LSN that `wal export` prints";

/// The subcommands of `borealis wal`.
#[derive(Subcommand)]
pub enum LogCommand {
    /// Reassemble PostgreSQL's WAL files from the storage nodes.
    #[command(after_help = EXPORT_HELP)]
    Export {
        /// The first LSN [default: the start of the retained WAL]
        #[arg(long, value_name = "LSN")]
        from: Option<Lsn>,
        /// The last LSN [default: the end of the durable WAL]
        #[arg(long, value_name = "LSN")]
        to: Option<Lsn>,
        /// A directory that is empty or does not exist yet
        #[arg(long, value_name = "DIR")]
        into: PathBuf,
    },
}

/// Runs the command.
pub fn run(session: &Session, what: LogCommand) -> Result<ExitCode> {
    let LogCommand::Export { from, to, into } = what;
    let unresolved = || error!(InvalidArgument, "resolve the path {}", into.display());
    let request = ExportWal {
        from_lsn: from.map(Lsn::raw),
        to_lsn: to.map(Lsn::raw),
        directory: std::path::absolute(&into).with_context(unresolved)?,
    };
    session.run(request, |exported| {
        let WalExported {
            from_lsn,
            to_lsn,
            records,
            files,
            ..
        } = exported;
        let into = into.display();
        println!("log from {from_lsn} to {to_lsn}: {records} records in {files} WAL files in {into}");
    })
}
