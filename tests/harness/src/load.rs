//! A `pgbench` that runs for as long as a scenario takes.

use std::process::{Child, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use crate::{Cluster, SOON, checked, signal};

/// Transactions a second at the small scale, which leaves the CPU to the scenario. The full scale has no limit.
const RATE: &str = "--rate=50";
/// How long a load runs at least at the full scale.
const LONG_DURATION_MIN: Duration = Duration::from_secs(30);

/// A running `pgbench`. It is killed when it is dropped.
pub struct Load {
    pgbench: Option<Child>,
    started: Instant,
}

impl Load {
    /// Starts TPC-B on the tables of `pgbench -i`, and waits for its first commit.
    pub fn start(cluster: &Cluster, clients_count: u32) -> Result<Load> {
        let commits = |cluster: &Cluster| cluster.sql("SELECT count(*) FROM pgbench_history");
        let before = commits(cluster)?;
        let mut pgbench = cluster.client_command("pgbench");
        pgbench.args(["-n", "-T", "3600", "-c", &clients_count.to_string()]);
        pgbench.arg(format!("--random-seed={}", test_support::seed()));
        pgbench.args(test_support::scaled(Some(RATE), None));
        let load = Load {
            pgbench: Some(pgbench.stdout(Stdio::piped()).spawn()?),
            started: Instant::now(),
        };
        cluster.wait_for("the first commit of pgbench", SOON, |cluster| {
            Ok(commits(cluster)? != before)
        })?;
        Ok(load)
    }

    /// Stops it, and checks that no client was aborted and no transaction failed.
    pub fn finish(mut self) -> Result<()> {
        let duration_min = test_support::scaled(Duration::ZERO, LONG_DURATION_MIN);
        std::thread::sleep(duration_min.saturating_sub(self.started.elapsed()));
        let pgbench = self.pgbench.take().context("a load is finished once")?;
        // This is the signal by which pgbench learns that the time of `-T` is over.
        signal("-ALRM", &pgbench.id().to_string())?;
        let report = checked("pgbench", pgbench.wait_with_output()?)?;
        ensure!(
            report.contains("number of failed transactions: 0 "),
            "pgbench reports failures:\n{report}"
        );
        Ok(())
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        if let Some(mut pgbench) = self.pgbench.take()
            && let Err(error) = pgbench.kill().and_then(|()| pgbench.wait())
        {
            eprintln!("stop pgbench: {error}");
        }
    }
}
