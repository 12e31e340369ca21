//! How long an upgrade to a later major version holds writes.

use anyhow::Result;
use clap::Args;
use harness::{Cluster, SOON, Session};

use super::forks::longest_commit;
use super::timed;

#[derive(Args)]
pub struct Size {
    /// `pgbench` scale, some 15 MB each.
    #[arg(long, default_value_t = 20)]
    scale: u32,
    /// The major version before the upgrade.
    #[arg(long, default_value = "17")]
    from: String,
    /// The major version after it.
    #[arg(long, default_value = "18")]
    to: String,
}

pub fn run(Size { scale, from, to }: &Size) -> Result<()> {
    let mut cluster = Cluster::prepare("upgrade", &[])?;
    cluster.start_with(&["--engine-version", from])?;
    cluster.configure_proxy(serde_json::json!({ "hold_ms_max": SOON.as_millis() as u64 }))?;
    cluster.pgbench(&["-i", "-q", "-s", &scale.to_string()])?;
    let probe = Session::open(cluster.url())?;
    let size = probe.sql("CREATE TABLE probe (); SELECT pg_size_pretty(pg_database_size('postgres'))")?;
    let (held, (_, seconds)) = longest_commit(&probe, || timed(&cluster, &["upgrade", "--engine-version", to]))?;
    println!(
        "An upgrade of {size} from PostgreSQL {from} to {to}, with one reader.\n\n| | seconds |\n|---|---|\n\
         | the longest commit of a client that stays connected | {:.1} |\n\
         | the command, with its rehearsal and the statistics | {seconds:.1} |",
        held.as_secs_f64()
    );
    Ok(())
}
