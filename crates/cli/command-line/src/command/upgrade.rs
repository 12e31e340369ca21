//! `borealis upgrade`.

use std::process::ExitCode;

use anyhow::Result;
use clap::Args;
use control_api::clusters::{
    DescribeEngineUpgrades, DiscardPreviousVolumes, EngineUpgraded, EngineUpgrades, PreviousVolume,
    RollBackEngineUpgrade, UpgradeEngine,
};
use control_api::engine::EngineVersion;
use control_api::hosts::Upgrade;
use control_api::time::shown;

use crate::owner::continue_as_owner;
use crate::session::Session;

pub const HELP: &str = "\
First install the new version of Borealis, or a minor release of the engine, on every host. Then run this command on one host,
with the new program. It restarts outdated daemons one at a time: the control plane, the storage nodes, the readers, the writer
(by a planned failover if there is a reader) and the proxies. Clients stay connected unless their sessions are pinned.

The first failure stops the upgrade and restores the previous version of Borealis. If the command is interrupted, run it again.

With --engine-version, it upgrades one cluster to a later major version of its engine instead. It rehearses that on a clone, and
then holds the clients while the system catalogs are converted. No table is copied. The previous volume stays until you discard
it. If that command is interrupted, the agent continues the upgrade.

Examples:
  borealis upgrade --dry-run                      check every host, and list the steps
  borealis upgrade
  borealis upgrade --engine-version 18 --check    only rehearse
  borealis upgrade --engine-version 18";

/// Arguments of `borealis upgrade`.
#[derive(Args)]
pub struct UpgradeArguments {
    /// Upgrade the cluster to this major version, such as 18, or 11.8 for MariaDB.
    #[arg(long, value_name = "VERSION", group = "major")]
    engine_version: Option<EngineVersion>,
    /// Only rehearse that upgrade, on a temporary clone.
    #[arg(long, requires = "engine_version", conflicts_with_all = ["rollback", "discard_previous", "list"])]
    check: bool,
    /// Return the cluster to its version and its data before the last major version upgrade.
    #[arg(long, group = "major")]
    rollback: bool,
    /// Delete the cluster's volumes from before its major version upgrades.
    #[arg(long, group = "major")]
    discard_previous: bool,
    /// Show the major versions to which the cluster can be upgraded or rolled back.
    #[arg(long, group = "major")]
    list: bool,
}

pub fn run(session: &Session, arguments: UpgradeArguments) -> Result<ExitCode> {
    continue_as_owner(&session.directory)?;
    if let Some(engine_version) = arguments.engine_version {
        return session.run(
            UpgradeEngine {
                engine_version,
                is_check: arguments.check,
            },
            print_upgraded,
        );
    }
    if arguments.rollback {
        return session.run(RollBackEngineUpgrade, |done| {
            match done.is_pending {
                true => println!(
                    "the rollback is recorded, and takes effect when the writer starts: `borealis start writer`"
                ),
                false => println!(
                    "{} has its previous version, and its data as of {}",
                    done.cluster,
                    shown(done.time.0)
                ),
            }
            done.notices.iter().for_each(|notice| println!("{notice}"));
        });
    }
    if arguments.discard_previous {
        return session.run(DiscardPreviousVolumes, |volumes| print_volumes("discarded", volumes));
    }
    if arguments.list {
        return session.run(DescribeEngineUpgrades, print_versions);
    }
    session.run(Upgrade, |upgraded| match upgraded.steps.is_empty() {
        true => println!("every daemon is up to date"),
        false => println!(
            "the upgrade is complete: every daemon runs Borealis {}",
            upgraded.version
        ),
    })
}

fn print_upgraded(done: &EngineUpgraded) {
    let (name, from, to) = (&done.cluster, done.previous_version, done.engine_version);
    if done.rehearsal_ms.is_some() {
        println!("{name} can be upgraded from version {from} to {to}; it is unchanged");
        return;
    }
    println!("{name} is upgraded from version {from} to {to}");
    println!(
        "its previous volume is kept for `borealis upgrade --rollback` until you run `borealis upgrade --discard-previous`"
    );
    done.notices.iter().for_each(|notice| println!("{notice}"));
}

fn print_versions(versions: &EngineUpgrades) {
    let targets = Vec::from_iter(versions.targets.iter().map(EngineVersion::to_string)).join(", ");
    println!("engine version: {}", versions.engine_version);
    println!(
        "later versions on this host: {}",
        if targets.is_empty() { "none" } else { &targets }
    );
    print_volumes("kept", &versions.previous);
}

fn print_volumes(state: &str, volumes: &[PreviousVolume]) {
    for volume in volumes {
        println!(
            "{state}: the volume of version {}, as of {}",
            volume.engine_version,
            shown(volume.upgraded_at.0)
        );
    }
}
