//! `borealis export`: writes a data directory of stock PostgreSQL.

use std::fs::{self, File};
use std::os::unix::fs::{MetadataExt, fchown};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context, Result};
use clap::Args;
use control_api::clusters::ExportDataDirectory;
use rustix::fs::{Mode, OFlags};
use units::ByteCount;

use crate::owner::continue_here_as_owner;
use crate::session::Session;

const HELP: &str = "\
The export has every commit that was acknowledged before the command, and is consistent at one position. It is read from the
storage nodes while the cluster runs. Stock PostgreSQL of the same major version starts it without recovery. The files belong to
the owner of Borealis's directory. An interrupted export does not start, and the same command replaces it.

Examples:
  borealis export --to /srv/pgdata
  pg_ctl start -D /srv/pgdata";

#[derive(Args)]
#[command(after_help = HELP)]
pub struct ExportArguments {
    /// A directory that is empty or does not exist yet.
    #[arg(long, value_name = "DATADIR")]
    to: PathBuf,
}

/// Runs the command.
pub fn run(session: &Session, ExportArguments { to }: ExportArguments) -> Result<ExitCode> {
    let directory = std::path::absolute(to)?;
    if rustix::process::geteuid().is_root()
        && !session.is_dry_run
        && let Ok(owner) = session.directory.metadata()
    {
        give_if_empty(&directory, &owner).with_context(|| format!("prepare {}", directory.display()))?;
    }
    continue_here_as_owner(&session.directory)?;
    session.run(ExportDataDirectory { directory }, |exported| {
        let (directory, bytes) = (exported.directory.display(), ByteCount(exported.bytes));
        println!(
            "{directory} is a data directory of PostgreSQL {}, with {bytes} as of {}",
            exported.engine_version, exported.lsn
        );
    })
}

/// Root creates the destination, because the owner may not write to the folder above it. The target of a link keeps its owner.
fn give_if_empty(directory: &Path, owner: &fs::Metadata) -> Result<()> {
    fs::create_dir_all(directory)?;
    if !directory.is_symlink() && fs::read_dir(directory)?.next().is_none() {
        let folder = File::from(rustix::fs::open(
            directory,
            OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC,
            Mode::empty(),
        )?);
        fchown(folder, Some(owner.uid()), Some(owner.gid()))?;
    }
    Ok(())
}
