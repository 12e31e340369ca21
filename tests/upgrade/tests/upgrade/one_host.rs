//! The directory of 0.2.0 with clusters of all engines, its API resources and its backups. `recording/one-host.sh` describes them.

use std::io::Write;
use std::process::Stdio;

use anyhow::{Context, Result, ensure};
use cluster_records::crash_points::MIGRATION;
use harness::hosts::{self, DIRECTORY, DISK, Network};

use crate::installation::Installation;
use crate::migration;
use crate::recording::RELEASE_0_2_0;

/// The clusters that start with the directory: PostgreSQL, encrypted MariaDB, and MySQL. Each has a backup with a snapshot.
const RUNNING: [&str; 3] = ["main", "shop", "crm"];
const STOPPED: [&str; 3] = ["billing", "staging", "sealed"];

/// Runs a scenario on the stopped installation.
fn with_installation(network: &Network, scenario: impl FnOnce(&Installation) -> Result<()>) -> Result<()> {
    let Some(server) = test_support::mysql_server() else {
        return Ok(());
    };
    network.set_variable("BOREALIS_MYSQLD", &server);
    scenario(&Installation::unpack(network, RELEASE_0_2_0, "one-host", &["a"])?)
}

#[test]
fn every_engine_opens_with_its_rows_resources_and_interfaces() -> Result<()> {
    hosts::isolated(|network| {
        with_installation(network, |installation| {
            installation.shell("borealis up")?;
            installation.check_clusters(&RUNNING)?;
            installation.check_resources("resources.txt")?;

            // The recorded output of `clients` has a pinned session.
            let mut psql = installation.hosts[0].borealis_command(&["psql", "--", "-qX"]);
            let mut psql = psql.env("PGAPPNAME", "pinned").stdin(Stdio::piped()).spawn()?;
            let mut input = psql.stdin.take().context("a pipe to psql")?;
            writeln!(input, "CREATE TEMPORARY TABLE pinned ();")?;
            let checked = installation.check_fields_and_metrics();
            drop(input);
            ensure!(psql.wait()?.success(), "the pinned session has failed");
            checked?;

            for name in RUNNING {
                installation.write(name)?;
                installation.check_written(name)?;
            }
            Ok(())
        })
    })
}

#[test]
#[ignore = "takes minutes"]
fn all_clusters_and_their_backups_continue_after_a_kill_at_each_step_of_the_start() -> Result<()> {
    hosts::isolated(|network| {
        with_installation(network, |installation| {
            for point in MIGRATION {
                migration::crash_at(installation.hosts[0].borealis_command(&["up"]), point)?;
            }
            installation.shell("borealis up")?;
            installation.check_clusters(&RUNNING)?;
            installation.check_resources("resources.txt")?;
            installation.check_resources("api.txt")?;

            installation.shell(
                "aws rds start-db-cluster --db-cluster-identifier billing
                 borealis cluster start staging
                 borealis cluster start sealed",
            )?;
            installation.check_clusters(&STOPPED)?;
            let all = [RUNNING, STOPPED].concat();
            all.iter().try_for_each(|name| installation.write(name))?;

            // The second start reads what this build has written, and so does a restore from the continued backup.
            installation.shell("borealis down; borealis up")?;
            installation.check_clusters(&all)?;
            all.iter().try_for_each(|name| installation.check_written(name))?;
            for name in RUNNING {
                installation.shell(&format!(
                    "borealis backup now --cluster {name}
                     borealis backup verify --cluster {name}
                     borealis restore {name}-latest --cluster {name}"
                ))?;
                installation.check_rows(&format!("{name}-latest"), &format!("clusters/{name}.txt"))?;
                installation.check_written(&format!("{name}-latest"))?;
                installation.shell(&format!("borealis cluster stop {name}-latest"))?;
            }

            installation.shell(
                "aws rds restore-db-cluster-from-snapshot --db-cluster-identifier again --engine aurora-mysql \
                     --snapshot-identifier shop-kept
                 aws rds create-db-instance --db-cluster-identifier again --engine aurora-mysql \
                     --db-instance-identifier again-1 --db-instance-class db.t4g.medium",
            )?;
            installation.wait_for_clusters(&["again"])?;
            installation.check_rows("again", "snapshots/shop.txt")
        })
    })
}

#[test]
#[ignore = "takes minutes"]
fn every_backup_and_snapshot_is_restored_without_its_directory() -> Result<()> {
    hosts::isolated(|network| {
        with_installation(network, |installation| {
            installation.shell(&format!("mv {DIRECTORY}/backups {DISK}; rm -r {DIRECTORY}"))?;
            let repository = |name: &str| format!("file://$(echo {DISK}/backups/{name}-*)");
            installation.shell(&format!("borealis up --restore {}", repository("main")))?;
            installation.check_clusters(&["main"])?;

            let latest = ["shop", "crm", "billing"].map(|name| (name, "clusters", String::new()));
            let snapshots = RUNNING.map(|name| (name, "snapshots", format!("--snapshot {name}-kept")));
            for (name, folder, target) in latest.into_iter().chain(snapshots) {
                let key = match name {
                    "shop" => format!("--backup-key file:{DISK}/generated.key"),
                    _ => String::new(),
                };
                let (restored, from) = (format!("{name}-of-{folder}"), repository(name));
                installation.shell(&format!("borealis restore {restored} --from {from} {target} {key}"))?;
                installation.check_rows(&restored, &format!("{folder}/{name}.txt"))?;
                installation.shell(&format!("borealis cluster stop {restored}"))?;
            }
            Ok(())
        })
    })
}
