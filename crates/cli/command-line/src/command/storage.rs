//! `borealis storage`: the storage nodes, and moving copies between them.
//!
//! What is asked for is kept by the control process and carried out by the instance that holds the epoch, whether this command
//! waits for it or not.

use std::collections::BTreeSet;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use clap::Subcommand;
use compute::status::{ChangeStatus, InstanceStatus};
use metadata_store::Client;
use metadata_store::message::{DesiredNodeState, Roster};

use crate::command::{ask_agent, order, scrub};
use cluster_config::asking::{copies_count, copies_of_clusters, instance_status, kept_volumes, volumes};
use cluster_config::layout::{Cluster, Layout};
use cluster_config::surface::order::Verb;
use cluster_config::surface::storage::{ListedNode, StorageList};
use cluster_config::surface::word;

/// How often it is looked how far something is.
const POLL: Duration = Duration::from_millis(200);
/// How long the writer may say nothing of an order before the command says so.
const SILENCE_LIMIT: Duration = Duration::from_secs(10);
/// How long the writer may know of no place for a copy before that is believed: it asks every node how it is once a second.
const SPARE_LIMIT: Duration = Duration::from_secs(5);
const MIB: u64 = 1 << 20;

/// `borealis storage …`
#[derive(Subcommand)]
pub enum StorageCommand {
    /// Show the storage nodes: what they hold, and what is wanted of them.
    #[command(after_help = crate::help::STORAGE_LIST)]
    List {
        /// As JSON, for scripts.
        #[arg(long)]
        json: bool,
    },
    /// Start one more storage node: a spare, until a copy moves to it.
    #[command(after_help = crate::help::STORAGE_ADD)]
    Add {
        /// Its zone; the one with the fewest nodes, if left away.
        #[arg(long, value_parser = ["a", "b", "c"])]
        zone: Option<String>,
    },
    /// Have new copies made in the place of those that NAME has, or has lost.
    #[command(after_help = crate::help::STORAGE_REPLACE)]
    Replace {
        /// Such as storage-3.
        name: String,
        /// Return at once; it goes on by itself.
        #[arg(long)]
        no_wait: bool,
    },
    /// Move every copy away from NAME, and give it no other ones.
    #[command(after_help = crate::help::STORAGE_DRAIN)]
    Drain {
        /// Such as storage-3.
        name: String,
        /// Return at once; it goes on by itself.
        #[arg(long)]
        no_wait: bool,
    },
    /// Call `replace` or `drain` off: NAME keeps what it still has, and may get copies again.
    #[command(after_help = crate::help::STORAGE_KEEP)]
    Keep {
        /// Such as storage-3.
        name: String,
    },
    /// Read everything that NAME, or every node, has at rest again, and mend what is damaged.
    #[command(after_help = crate::help::STORAGE_SCRUB)]
    Scrub {
        /// Such as storage-3.
        #[arg(required_unless_present = "all", conflicts_with = "all")]
        name: Option<String>,
        /// Every storage node.
        #[arg(long)]
        all: bool,
        /// Wait until all is read, and what was found is mended.
        #[arg(long)]
        wait: bool,
    },
    /// Stop a storage node that holds no copies, for good, and delete its folder.
    #[command(after_help = crate::help::STORAGE_REMOVE)]
    Remove {
        /// Such as storage-3.
        name: String,
    },
}

/// Does it.
pub fn run(layout: &Layout, command: StorageCommand) -> Result<ExitCode> {
    let cluster = Cluster::load(layout)?;
    let control = layout.control();
    match command {
        StorageCommand::List { json } => super::block_on(list(layout, &cluster, &control, json)),
        StorageCommand::Add { zone } => order(layout, Verb::StorageAdd, zone.as_deref().unwrap_or_default()),
        StorageCommand::Replace { name, no_wait } => {
            check_name(&cluster, &name)?;
            ask_agent(layout, Verb::List, "")?;
            super::block_on(replace(layout, &control, &name, !no_wait))
        }
        StorageCommand::Drain { name, no_wait } => {
            check_name(&cluster, &name)?;
            ask_agent(layout, Verb::List, "")?;
            super::block_on(drain(layout, &control, &name, !no_wait))
        }
        StorageCommand::Keep { name } => {
            check_name(&cluster, &name)?;
            super::block_on(async {
                wish(&control, &name, DesiredNodeState::Keep).await?;
                for (further, _) in volumes(layout).await?.iter().skip(1) {
                    wish(&further.control(), &name, DesiredNodeState::Keep).await?;
                }
                anyhow::Ok(())
            })?;
            println!("{name} keeps what it has");
            Ok(ExitCode::SUCCESS)
        }
        StorageCommand::Scrub { name, all: _, wait } => {
            name.iter().try_for_each(|name| check_name(&cluster, name))?;
            super::block_on(scrub::run(layout, &cluster, name.as_deref(), wait))
        }
        StorageCommand::Remove { name } => {
            check_name(&cluster, &name)?;
            order(layout, Verb::StorageRemove, &name)
        }
    }
}

fn check_name(cluster: &Cluster, name: &str) -> Result<()> {
    if cluster.storage.iter().any(|node| node.name == name) {
        return Ok(());
    }
    let known: Vec<&str> = cluster.storage.iter().map(|node| node.name.as_str()).collect();
    bail!("there is no storage node {name}\nhint:  there are {}", known.join(", "))
}

async fn fleet(control: &Client) -> Result<Roster> {
    let hint = "hint:  `borealis status` shows whether it runs, `borealis logs control` what is wrong";
    control
        .storage()
        .await
        .map_err(|error| anyhow::anyhow!("{error}\n{hint}"))
}

async fn wish(control: &Client, name: &str, wish: DesiredNodeState) -> Result<()> {
    let told = control.wish(name.to_owned(), wish).await;
    told.map_err(|error| {
        anyhow::anyhow!("{error}\nhint:  a storage node is known once it was started: `borealis start {name}`")
    })
}

async fn list(layout: &Layout, cluster: &Cluster, control: &Client, as_json: bool) -> Result<ExitCode> {
    let fleet = fleet(control).await?;
    let volumes = kept_volumes(layout).await?;
    let mut nodes = Vec::new();
    for entry in &cluster.storage {
        let known = fleet.nodes.iter().find(|node| node.name == entry.name);
        let copies = copies_count(&volumes, &entry.name);
        nodes.push(ListedNode {
            name: entry.name.clone(),
            zone: entry.zone.clone(),
            address: format!("127.0.0.1:{}", entry.port),
            alive: known.is_some_and(|node| node.is_alive),
            silent_ms: known.map(|node| node.silent_ms),
            copies,
            wish: known.map(|node| (&node.wish).into()),
            disk_used_bytes: known.map(|node| node.disk_used_bytes),
            disk_total_bytes: known.map(|node| node.disk_total_bytes),
            held_bytes: known.map(|node| node.held_bytes),
            sync_us: known.and_then(|node| node.sync_us),
        });
    }
    let all = StorageList {
        storage: nodes,
        replace_after_ms: fleet.replace_after_ms,
        heat: fleet.heat,
    };
    if as_json {
        println!("{:#}", serde_json::to_value(&all)?);
    } else {
        print!("{}", table(&all));
    }
    Ok(ExitCode::SUCCESS)
}

fn table(all: &StorageList) -> String {
    let mut out = format!(
        "{:<12} {:<5} {:<16} {:>7}  {:<8} {:>10} {:>9}  {}\n",
        "storage", "zone", "state", "copies", "wish", "holds MiB", "sync ms", "disk"
    );
    for node in &all.storage {
        let state = match (node.alive, node.silent_ms) {
            (true, _) => "alive".to_owned(),
            (_, Some(silent_ms)) => format!("silent for {} s", silent_ms / 1000),
            _ => "never heard of".to_owned(),
        };
        let disk = match node.disk_total_bytes.unwrap_or(0) {
            0 => "-".to_owned(),
            total => format!(
                "{} % of {} GiB",
                100 * (node.disk_used_bytes.unwrap_or(0) >> 20) / (total >> 20).max(1),
                total >> 30
            ),
        };
        let sync = match node.sync_us {
            Some(micros) => format!("{:.1}", micros as f64 / 1000.0),
            None => "-".to_owned(),
        };
        let copies = match node.copies {
            0 => "spare".to_owned(),
            copies => copies.to_string(),
        };
        out += &format!(
            "{:<12} {:<5} {:<16} {:>7}  {:<8} {:>10} {sync:>9}  {disk}\n",
            node.name,
            node.zone,
            state,
            copies,
            word(&node.wish),
            node.held_bytes.unwrap_or(0) >> 20,
        );
    }
    out += match all.heat.is_none() {
        true => "\ncopies stay on full and slow disks until somebody asks",
        false => {
            "\ncopies leave full and slow disks by themselves, one after the other, for those that are clearly better"
        }
    };
    out + &match all.replace_after_ms {
        Some(millis) => format!(
            "\ncopies of a node that is silent for {} s are replaced by themselves\n",
            millis / 1000
        ),
        None => "\ncopies are replaced only when somebody asks\n".to_owned(),
    }
}

async fn replace(layout: &Layout, control: &Client, name: &str, waits: bool) -> Result<ExitCode> {
    let mut ordered = copies_of_clusters(layout, name).await?;
    ensure!(!ordered.is_empty(), "there is no volume yet");
    ordered.retain(|(_, copies)| !copies.is_empty());
    if ordered.is_empty() {
        println!("{name} holds no copies: there is nothing to replace");
        return Ok(ExitCode::SUCCESS);
    }
    for (layout, copies) in &ordered {
        wish(
            &layout.control(),
            name,
            DesiredNodeState::Replace(copies.iter().cloned().collect()),
        )
        .await?;
    }
    let copies: BTreeSet<&String> = ordered.iter().flat_map(|(_, copies)| copies).collect();
    if !waits {
        println!("the copies of {name} are being replaced; `borealis status` shows how far it is");
        return Ok(ExitCode::SUCCESS);
    }
    let is_back = watch(layout, control, name, async || {
        let mut is_back = false;
        for (layout, held) in copies_of_clusters(layout, name).await? {
            if held.iter().any(|copy| copies.contains(copy)) {
                let fleet = fleet(&layout.control()).await?;
                if !fleet
                    .nodes
                    .iter()
                    .any(|node| node.name == name && node.wish == DesiredNodeState::Keep)
                {
                    return Ok(None);
                }
                is_back = true;
            }
        }
        Ok(Some(is_back))
    });
    match is_back.await? {
        true => println!("{name} came back, and keeps its copies"),
        false => println!("the copies of {name} are replaced"),
    }
    Ok(ExitCode::SUCCESS)
}

async fn drain(layout: &Layout, control: &Client, name: &str, waits: bool) -> Result<ExitCode> {
    wish(control, name, DesiredNodeState::Drain).await?;
    if !waits {
        println!("{name} is being drained; `borealis status` shows how far it is");
        return Ok(ExitCode::SUCCESS);
    }
    watch(layout, control, name, async || {
        let is_empty = copies_count(volumes(layout).await?.iter().map(|(_, present)| present), name) == 0;
        Ok(is_empty.then_some(()))
    })
    .await?;
    let mut told = None;
    while let count @ 1.. = copies_count(&kept_volumes(layout).await?, name) {
        if told.is_none_or(|at: Instant| SILENCE_LIMIT < at.elapsed()) {
            println!(
                "  {count} copies of histories that backtracks have left follow; `borealis backtrack --list` shows when those end"
            );
            told = Some(Instant::now());
        }
        tokio::time::sleep(POLL).await;
    }
    println!("{name} holds no copies any more; `borealis storage remove {name}` ends it");
    Ok(ExitCode::SUCCESS)
}

/// Tells what the writer does for `name` until `done` says what came of it.
async fn watch<T>(
    layout: &Layout,
    control: &Client,
    name: &str,
    mut done: impl AsyncFnMut() -> Result<Option<T>>,
) -> Result<T> {
    let mut told = BTreeSet::new();
    let mut heard_at = Instant::now();
    let mut waits_since = None;
    loop {
        if let Some(outcome) = done().await? {
            return Ok(outcome);
        }
        let mut status = InstanceStatus::default();
        for (layout, cluster) in layout.clusters()? {
            if let Some(writer) = cluster.writer() {
                let told = instance_status(&layout, &writer.name).await.unwrap_or_default();
                status.changes.extend(told.changes);
                status.without_spare.extend(told.without_spare);
            }
        }
        let lines = progress(&status.changes, name);
        if !lines.is_empty() {
            heard_at = Instant::now();
        }
        for line in lines {
            if told.insert(line.clone()) {
                println!("  {line}");
            }
        }
        let waits = status.without_spare.iter().any(|node| node == name);
        waits_since = waits.then(|| waits_since.unwrap_or_else(Instant::now));
        if waits_since.is_some_and(|since| SPARE_LIMIT < since.elapsed()) {
            let fleet = fleet(control).await?;
            let zone = fleet
                .nodes
                .iter()
                .find(|node| node.name == name)
                .map_or("", |node| &node.zone);
            bail!(
                "no other storage node of zone {zone} can take the copies of {name}\nhint:  `borealis storage add --zone {zone}` \
                 adds one, and it goes on by itself; `borealis storage list` shows why others cannot: silent, drained, full; `borealis \
                 storage keep {name}` calls it off"
            );
        }
        if SILENCE_LIMIT < heard_at.elapsed() && told.insert("silence".to_owned()) {
            println!("  waiting for the writer, which alone moves copies; `borealis status` shows how it is");
        }
        tokio::time::sleep(POLL).await;
    }
}

/// What the writer does for a node's copies, a line each. Tenths, so that long copies tell something now and then.
fn progress(changes: &[ChangeStatus], name: &str) -> Vec<String> {
    let of_node = changes.iter().filter(|change| change.leaving == name);
    let line = |change: &ChangeStatus| {
        let (copied, expected) = (change.copied_bytes, change.copied_bytes_expected);
        let share = match (10 * copied).checked_div(expected) {
            Some(tenths) => format!(", {} % of {} MiB", 10 * tenths.min(10), expected.div_ceil(MIB)),
            None => String::new(),
        };
        let why = change.why.as_ref().map_or(String::new(), |why| format!(" ({why})"));
        format!(
            "group {}, from {name} to {}: {}{share}{why}",
            change.group, change.joining, change.activity
        )
    };
    of_node.map(line).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn progress_is_told_of_the_asked_node_in_tenths() {
        let change = |leaving: &str, copied_bytes, copied_bytes_expected| ChangeStatus {
            group: 3,
            leaving: leaving.to_owned(),
            joining: "storage-7".to_owned(),
            activity: "copying".to_owned(),
            copied_bytes,
            copied_bytes_expected,
            why: None,
        };
        let status = [change("storage-3", 29 * MIB, 100 * MIB), change("storage-4", 0, 0)];
        assert_eq!(
            progress(&status, "storage-3"),
            ["group 3, from storage-3 to storage-7: copying, 20 % of 100 MiB"]
        );
        assert_eq!(
            progress(&status, "storage-4"),
            ["group 3, from storage-4 to storage-7: copying"]
        );
        assert!(progress(&status, "storage-5").is_empty());
    }

    #[test]
    fn the_table_tells_spares_and_silent_nodes() {
        let silent = ListedNode {
            silent_ms: Some(61_000),
            copies: 2,
            disk_used_bytes: Some(50 << 30),
            disk_total_bytes: Some(100 << 30),
            held_bytes: Some(7 << 20),
            sync_us: Some(12_340),
            ..ListedNode::default()
        };
        let all = StorageList {
            storage: vec![silent, ListedNode::default()],
            replace_after_ms: Some(600_000),
            heat: None,
        };
        let table = table(&all);
        assert!(
            table.contains("silent for 61 s") && table.contains("50 % of 100 GiB"),
            "{table}"
        );
        assert!(
            table.contains(" 7      12.3  50 %") && table.contains("until somebody asks"),
            "{table}"
        );
        assert!(
            table.contains("spare") && table.contains("silent for 600 s are replaced"),
            "{table}"
        );
    }
}
