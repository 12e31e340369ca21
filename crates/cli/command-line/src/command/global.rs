//! `borealis global`: shows and changes a global database.

mod regions;

use std::process::ExitCode;

use anyhow::Result;
use clap::Subcommand;
use control_api::global::{
    CancelSwitchover, DescribeGlobalDatabase, FailOverToRegion, GlobalDatabase, NewPrimary, ProtectGlobalDatabase,
    Region, RemoveRegion, RemovedRegion, RenameGlobalDatabase, SetRpo, SwitchOverToRegion,
};
use control_api::time::shown;
use control_api::word;
use units::ByteCount;

use super::values::{self, Timeout};
use crate::output::table;
use crate::session::Session;

pub const HELP: &str = "\
One region of a global database writes. The others receive its log, serve readers, and can take over.

Examples:
  borealis global                                  show each region's role, state and lag
  borealis global invite eu                        print the command that adds the region eu
  borealis global switchover eu                    make eu the primary without loss
  borealis global failover eu --allow-data-loss    in eu, after the primary region is lost
  borealis global rpo 5s
  borealis global remove eu";

/// What `borealis global` does.
#[derive(Subcommand)]
pub enum GlobalCommand {
    #[command(flatten)]
    Region(regions::RegionCommand),
    /// Make a secondary region the primary without losing a commit. The command can be repeated.
    Switchover {
        /// The next primary.
        #[arg(required_unless_present = "cancel")]
        region: Option<String>,
        /// Cancel a switchover that has not reached its commit point.
        #[arg(long, conflicts_with = "region")]
        cancel: bool,
    },
    /// Make a secondary region the primary with the commits that it has received.
    Failover {
        /// The next primary.
        region: String,
        /// Accept the loss of the commits that it has not received.
        #[arg(long)]
        allow_data_loss: bool,
    },
    /// Detach a region as a standalone cluster. Removing the last one deletes the global database.
    Remove {
        /// The region.
        region: String,
    },
    /// Make commits wait while every secondary region is further behind than this.
    Rpo {
        /// The recovery point objective, such as 5s, or off.
        #[arg(value_name = "DURATION", value_parser = rpo)]
        limit: Timeout,
    },
    /// Rename the global database.
    Rename {
        /// The new name.
        name: String,
    },
    /// Turn on deletion protection, so that the last region cannot be removed.
    Protect,
    /// Turn off deletion protection.
    Unprotect,
}

pub fn run(session: &Session, command: Option<GlobalCommand>) -> Result<ExitCode> {
    let Some(command) = command else {
        return session.run(DescribeGlobalDatabase, |database| match database {
            Some(database) => print(database),
            None => {
                println!("the cluster is not part of a global database; `borealis global invite REGION` adds a region")
            }
        });
    };
    match command {
        GlobalCommand::Region(command) => regions::run(session, command),
        GlobalCommand::Switchover {
            region: Some(region), ..
        } => session.run(SwitchOverToRegion { region }, print_primary),
        GlobalCommand::Switchover { region: None, .. } => session.run(CancelSwitchover, |database| {
            println!("no switchover is pending; {} is the primary region", database.primary)
        }),
        GlobalCommand::Failover {
            region,
            allow_data_loss,
        } => session.run(
            FailOverToRegion {
                region,
                allow_data_loss,
            },
            print_primary,
        ),
        GlobalCommand::Remove { region } => session.run(RemoveRegion { region }, print_removed),
        GlobalCommand::Rpo { limit } => session.run(SetRpo { seconds: limit.seconds }, print),
        GlobalCommand::Rename { name } => session.run(RenameGlobalDatabase { name }, print),
        GlobalCommand::Protect => session.run(ProtectGlobalDatabase { is_enabled: true }, print),
        GlobalCommand::Unprotect => session.run(ProtectGlobalDatabase { is_enabled: false }, print),
    }
}

/// The settings, a line for each region, and whatever needs an operator.
pub(super) fn text(database: &GlobalDatabase) -> String {
    let rpo = database
        .rpo_seconds
        .map_or("off".to_owned(), |seconds| format!("{seconds} s"));
    let protection = if database.has_deletion_protection {
        "; deletion protection on"
    } else {
        ""
    };
    let mut out = format!(
        "global database {}, seen from {}; RPO {rpo}{protection}\n",
        database.name, database.region
    );
    let heading = ["REGION", "ROLE", "STATE", "LAG", "DURABLE LSN", "CLUSTER", "READERS"];
    out += &table(heading, database.regions.iter().map(row));
    for Region {
        name,
        transfer,
        problem,
        ..
    } in &database.regions
    {
        if let Some(transfer) = transfer {
            let (done, total) = (ByteCount(transfer.bytes), ByteCount(transfer.bytes_expected));
            out += &format!("{name} has copied {done} of about {total}\n");
        }
        out.extend(problem.iter().map(|problem| format!("{name}: {problem}\n")));
    }
    if let Some(pending) = &database.pending {
        let kind = if pending.is_failover { "failover" } else { "switchover" };
        out += &format!("a {kind} to {} is in progress\n", pending.to);
    }
    if database.is_rpo_exceeded {
        out += "commits wait, because every secondary region is further behind than the RPO\n";
        out += "hint:  `borealis global rpo off` releases them\n";
    }
    if let Some(surplus) = &database.surplus {
        out += &format!(
            "the clone {} has the commits from {} to {}, which a failover has left out\n",
            surplus.cluster, surplus.after_lsn, surplus.through_lsn
        );
    }
    if let Some(cause) = &database.probe_error {
        out +=
            &format!("these are the stored roles, because this region's writer or receiver gives no report: {cause}\n");
    }
    out
}

fn row(region: &Region) -> [String; 7] {
    let lag = region.lag_ms.map(|ms| match ms {
        ..10_000 => format!("{ms} ms"),
        _ => format!("{} s", ms / 1000),
    });
    [
        region.name.clone(),
        word(&region.role),
        word(&region.state),
        word(&lag),
        word(&region.durable_lsn),
        region.cluster.clone(),
        word(&region.state.is_reachable().then_some(region.readers.len())),
    ]
}

fn rpo(text: &str) -> Result<Timeout, &'static str> {
    match text.trim().eq_ignore_ascii_case("off") {
        true => Ok(Timeout { seconds: None }),
        false => values::timeout(text).map_err(|_| "a duration in whole seconds, such as 5s or 2min, or off"),
    }
}

fn print(database: &GlobalDatabase) {
    print!("{}", text(database));
}

fn print_primary(result: &NewPrimary) {
    let (primary, ms) = (&result.primary, result.duration_ms);
    match &result.previous {
        Some(previous) => println!("{primary} has replaced {previous} as the primary region in {ms} ms"),
        None => println!("{primary} is already the primary region"),
    }
    if let Some(lsn) = &result.lsn {
        let time = result.time.map(|time| format!(", written at {}", shown(time.0)));
        println!(
            "it has taken over with all commits up to {lsn}{}",
            time.unwrap_or_default()
        );
    }
}

fn print_removed(removed: &RemovedRegion) {
    let RemovedRegion {
        region,
        cluster,
        was_last,
    } = removed;
    match was_last {
        true => println!("the global database is deleted; {cluster} is a standalone cluster"),
        false => println!("the cluster {cluster} in {region} is removed from the global database"),
    }
}
