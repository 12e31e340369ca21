//! `borealis storage`: the storage nodes, and the relocation of segments between them.

mod scrub;
mod usage;

use std::process::ExitCode;

use anyhow::Result;
use clap::Subcommand;
use control_api::storage::{
    AddStorageNode, DrainStorageNode, KeepStorageNode, ListStorageNodes, ListedNode, MeasureStorageUsage, Relocation,
    RelocationState, RemoveStorageNode, ReplaceStorageNode, ScrubReport, ScrubStorage, StorageList, ZONES,
};
use control_api::word;

use crate::output;
use crate::session::Session;

/// The help of `storage`.
pub const HELP: &str = "\
Each protection group has six segments, two in each zone. Storage nodes beyond the first six are spares. When a node is lost or
drained, the writer rebuilds its segments on a spare in the same zone, a few at a time, while the cluster stays available. The
work continues if the command is interrupted or the writer fails over.

Examples:
  borealis storage                    show what the disk space is used for
  borealis storage list
  borealis storage add --zone b       add a spare, storage-7
  borealis storage replace storage-3  rebuild its segments on storage-7";

const LIST_HELP: &str = "\
The desired state of a node is keep (the default), replace (its segments are being rebuilt) or drain (it is being emptied, and
receives no segments). `borealis status` shows the state of the segments.";

const ADD_HELP: &str = "\
The node is permanent: `borealis down` stops it, and `borealis up` starts it. It receives segments when a node of its zone has
been unreachable for long enough, or after `borealis storage replace` or `borealis storage drain`.

Examples:
  borealis storage add
  borealis storage add --zone c";

const REPLACE_HELP: &str = "\
The segments are rebuilt from the remaining five, on other nodes of the same zone. If NAME has returned without its files and
there is no other node, they are rebuilt on NAME. If NAME returns with its segments before the new ones are complete, it keeps
them.

This happens automatically once a node has been unreachable for the time set with `borealis up --replace-after`. If only three
of six segments remain, which is too few for writes, run the command for each node that is lost permanently.

Examples:
  borealis storage replace storage-3
  borealis storage replace storage-3 --no-wait";

const DRAIN_HELP: &str = "\
Drain a node before you retire its disk. This needs another node in the same zone, which `borealis storage add` provides.

Examples:
  borealis storage drain storage-3
  borealis storage remove storage-3   once it is empty";

const KEEP_HELP: &str = "\
Segments that have already moved stay on their new nodes. Incomplete new segments are deleted, and NAME keeps the originals.
`borealis storage list` shows the desired state of each node.";

const REMOVE_HELP: &str = "\
The command fails while any segment is assigned to the node, even a lost one. Run `borealis storage drain NAME` first.";

/// The subcommands of `borealis storage`.
#[derive(Subcommand)]
pub enum StorageCommand {
    /// Show what each cluster's disk space is used for. This is the default.
    #[command(after_help = usage::HELP)]
    Usage,
    /// List the storage nodes with their segments and their desired states.
    #[command(after_help = LIST_HELP)]
    List,
    /// Add a storage node, which is a spare until it receives a segment.
    #[command(after_help = ADD_HELP)]
    Add {
        /// Its zone [default: the zone with the fewest nodes]
        #[arg(long, value_parser = ZONES)]
        zone: Option<String>,
        /// Its host [default: this one, or one in the zone]
        #[arg(long, value_name = "NAME")]
        host: Option<String>,
        /// The absolute path of a directory on that host for its files [default: in the data directory]
        #[arg(long, value_name = "PATH")]
        disk: Option<String>,
    },
    /// Rebuild the segments that a node has or has lost.
    #[command(after_help = REPLACE_HELP)]
    Replace {
        /// The node, such as storage-3.
        name: String,
        /// Return immediately; the work continues in the background.
        #[arg(long)]
        no_wait: bool,
    },
    /// Move all segments away from a node, and assign it no others.
    #[command(after_help = DRAIN_HELP)]
    Drain {
        /// The node, such as storage-3.
        name: String,
        /// Return immediately; the work continues in the background.
        #[arg(long)]
        no_wait: bool,
    },
    /// Cancel `replace` or `drain`: the node keeps its remaining segments, and may receive more.
    #[command(after_help = KEEP_HELP)]
    Keep {
        /// The node, such as storage-3.
        name: String,
    },
    /// Verify all files of one node or of all nodes, and repair the damaged ones.
    #[command(after_help = scrub::HELP)]
    Scrub {
        /// The node, such as storage-3.
        #[arg(required_unless_present = "all", conflicts_with = "all")]
        name: Option<String>,
        /// Scrub all storage nodes.
        #[arg(long)]
        all: bool,
        /// Wait until the scrub and the repairs have ended.
        #[arg(long)]
        wait: bool,
    },
    /// Remove a storage node that has no segments, and delete its files.
    #[command(after_help = REMOVE_HELP)]
    Remove {
        /// The node, such as storage-3.
        name: String,
    },
}

/// Runs the command.
pub fn run(session: &Session, command: Option<StorageCommand>) -> Result<ExitCode> {
    match command.unwrap_or(StorageCommand::Usage) {
        StorageCommand::Usage => session.run(MeasureStorageUsage, |usage| print!("{}", usage::table(usage))),
        StorageCommand::List => session.run(ListStorageNodes, |list| print!("{}", table(list))),
        StorageCommand::Add { zone, host, disk } => session.run(AddStorageNode { zone, host, disk }, |node| {
            println!("{} is being started in zone {} as a spare", node.name, node.zone);
        }),
        StorageCommand::Replace { name, no_wait } => {
            session.run(ReplaceStorageNode { name, waits: !no_wait }, print_replacement)
        }
        StorageCommand::Drain { name, no_wait } => session.run(DrainStorageNode { name, waits: !no_wait }, print_drain),
        StorageCommand::Keep { name } => session.run(KeepStorageNode { name }, |node| {
            println!("{} keeps its segments", node.name)
        }),
        StorageCommand::Scrub { name, all: _, wait } => {
            session.run_and_check(ScrubStorage { name, waits: wait }, scrub::print, ScrubReport::check)
        }
        StorageCommand::Remove { name } => {
            session.run(RemoveStorageNode { name }, |node| println!("{} is removed", node.name))
        }
    }
}

fn print_replacement(Relocation { name, state }: &Relocation) {
    match state {
        RelocationState::InProgress => {
            println!("the segments of {name} are being replaced; `borealis status` shows the progress");
        }
        RelocationState::Completed => println!("the segments of {name} are replaced"),
        RelocationState::NotNeeded => println!("{name} holds no segments, so there is nothing to replace"),
        RelocationState::Cancelled => println!("{name} came back, and keeps its segments"),
    }
}

fn print_drain(Relocation { name, state }: &Relocation) {
    match state {
        RelocationState::InProgress => println!("{name} is being drained; `borealis status` shows the progress"),
        _ => println!("{name} holds no more segments; `borealis storage remove {name}` removes it"),
    }
}

fn table(list: &StorageList) -> String {
    let heading = [
        "storage", "zone", "state", "segments", "desired", "data MiB", "sync ms", "disk", "",
    ];
    let rebalancing = match list.rebalancing {
        Some(_) => "rebalancing is on: segments move away from full and slow disks automatically",
        None => "rebalancing is off: segments stay on full and slow disks",
    };
    let replacement = match list.replace_after_ms {
        Some(ms) => format!(
            "the segments of a node that is unreachable for {} s are rebuilt automatically",
            ms / 1000
        ),
        None => "segments are rebuilt only on request".to_owned(),
    };
    let rows = output::table(heading, list.storage.iter().map(row));
    format!("{rows}\n{rebalancing}\n{replacement}\n")
}

fn row(node: &ListedNode) -> [String; 9] {
    let segments = match node.segments {
        0 => "spare".to_owned(),
        count => count.to_string(),
    };
    let disk = match node.disk_used_bytes.zip(node.disk_total_bytes) {
        None | Some((_, 0)) => "-".to_owned(),
        Some((used, total)) => format!("{}% of {} GiB", 100 * (used >> 20) / (total >> 20).max(1), total >> 30),
    };
    let heartbeat = match (node.alive, node.silent_ms) {
        (true, _) => String::new(),
        (_, Some(silent_ms)) => format!("no heartbeat for {} s", silent_ms / 1000),
        _ => "no heartbeat yet".to_owned(),
    };
    [
        node.name.clone(),
        node.zone.clone(),
        word(&node.state),
        segments,
        word(&node.desired_state),
        word(&node.held_bytes.map(|bytes| bytes >> 20)),
        word(&node.sync_us.map(|us| format!("{:.1}", us as f64 / 1000.0))),
        disk,
        [node.host.as_slice(), node.disk.as_slice(), &[heartbeat]]
            .concat()
            .join("  "),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_shows_spares_and_unreachable_nodes() {
        let unreachable = ListedNode {
            silent_ms: Some(61_000),
            segments: 2,
            disk_used_bytes: Some(50 << 30),
            disk_total_bytes: Some(100 << 30),
            held_bytes: Some(7 << 20),
            sync_us: Some(12_340),
            ..ListedNode::default()
        };
        assert_eq!(
            row(&unreachable)[2..],
            [
                "stopped",
                "2",
                "-",
                "7",
                "12.3",
                "50% of 100 GiB",
                "no heartbeat for 61 s"
            ]
        );
        let table = table(&StorageList {
            storage: vec![ListedNode::default()],
            replace_after_ms: Some(600_000),
            rebalancing: None,
        });
        for part in [
            "spare",
            "no heartbeat yet",
            "rebalancing is off",
            "unreachable for 600 s are rebuilt",
        ] {
            assert!(table.contains(part), "{part:?} is not in:\n{table}");
        }
    }
}
