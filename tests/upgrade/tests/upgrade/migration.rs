//! `up` is killed during the migration from 0.1.0 to the present directory format, and the next `up` opens everything.

use std::os::unix::process::ExitStatusExt;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Result, ensure};
use cluster_records::crash_points::MIGRATION;
use harness::{Cluster, random_below};
use test_support::scaled;

use crate::first_release;

const SIGKILL: i32 = 9;
/// Each limit applies to one `up`. The migration comes early in `up`, and its duration depends on the machine.
const KILL_DELAYS_MAX: [Duration; 4] = [
    Duration::from_millis(100),
    Duration::from_millis(300),
    Duration::from_millis(600),
    Duration::from_millis(1500),
];

/// Runs `up`, which must kill itself at this step.
pub fn crash_at(mut up: Command, point: &str) -> Result<()> {
    let output = up.env("BOREALIS_TEST_CRASH_AT", point).output()?;
    ensure!(
        output.status.signal() == Some(SIGKILL),
        "`up` was not killed at {point}: {output:?}"
    );
    Ok(())
}

fn check_recovery(cluster: &mut Cluster) -> Result<()> {
    cluster.start()?;
    first_release::check_contents(cluster)
}

#[test]
fn the_next_start_completes_a_migration_that_was_killed_at_any_step() -> Result<()> {
    for point in MIGRATION {
        println!("killing `up` at {point}");
        let mut cluster = first_release::unpack("migration")?;
        crash_at(cluster.borealis_command(&["up"]), point)?;
        check_recovery(&mut cluster)?;
    }
    Ok(())
}

#[test]
fn a_migration_survives_kills_at_random_times() -> Result<()> {
    for _ in 0..scaled(1, 20) {
        let mut cluster = first_release::unpack("migration-kills")?;
        for delay in KILL_DELAYS_MAX.map(random_below) {
            println!("killing `up` and its daemons after {delay:?}");
            let mut up = cluster.borealis_command(&["up"]).stdout(Stdio::null()).spawn()?;
            std::thread::sleep(delay);
            up.kill()?;
            let status = up.wait()?;
            ensure!(
                status.success() || status.signal() == Some(SIGKILL),
                "`up` failed: {status}"
            );
            cluster.kill_everything()?;
        }
        check_recovery(&mut cluster)?;
    }
    Ok(())
}
