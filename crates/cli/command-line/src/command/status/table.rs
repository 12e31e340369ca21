//! The text form of a status: a line for each storage node and instance, and whatever needs an operator.

use std::collections::BTreeSet;

use crate::command::capacity;
use control_api::backups::Unfetched;
use control_api::instances::State;
use control_api::status::{
    Cache, Endpoints, Instance, Quorum, ReplicationSlot, Role, Scrub, SegmentKinds, SegmentMove, Status, Storage,
    Volume,
};
use control_api::word;

use crate::command::{backup, encryption, global, host};

pub(super) fn of(status: &Status) -> String {
    let mut out = match &status.volume {
        Some(volume) => of_cluster(status, volume),
        None => "there is no cluster main; --cluster selects another one\n".to_owned() + &clusters(status),
    };
    if !status.hosts.is_empty() && !status.is_down() {
        out += &format!("\n{}", host::table(&status.hosts));
    }
    if !status.metadata_hosts.is_empty() {
        out += &format!(
            "metadata store on: {}\n",
            Vec::from_iter(status.metadata_hosts.keys().cloned()).join(", ")
        );
    }
    out.extend(
        status
            .global
            .iter()
            .map(|database| format!("\n{}", global::text(database))),
    );
    out += &storage_nodes(&status.storage);
    if let Some(volume) = &status.volume {
        out += &instances(&status.instances, volume);
    }
    out.extend(isolation(&status.instances));
    out.extend(probe_errors(status));
    out.extend(status.settings_differences.iter().map(|line| format!("{line}\n")));
    out.extend(status.endpoints.iter().map(endpoints));
    out.extend(status.api.url.iter().map(|url| format!("API and console: {url}\n")));
    out.extend(status.network.summary().map(|line| line + "\n"));
    out.extend(status.health.hints.iter().map(|hint| format!("hint:  {hint}\n")));
    out
}

fn of_cluster(status: &Status, volume: &Volume) -> String {
    let mut out = format!(
        "volume {}  epoch {}  durable {}  {} MiB  {} {}\n",
        word(&volume.id),
        word(&volume.epoch),
        word(&volume.durable_lsn),
        word(&volume.size_bytes.map(|bytes| bytes >> 20)),
        volume.engine.title(),
        word(&volume.engine_version),
    );
    out += &match status.is_down() {
        true => "quorum: write -, read -; the cluster is stopped\n".to_owned(),
        false => quorums(volume),
    };
    if let Some(window_ms @ 1..) = volume.async_commit_window_ms {
        out += &format!("durability: relaxed; a crash can lose {window_ms} ms of asynchronous commits\n");
    }
    if volume.is_full == Some(true) {
        out += "the storage is full, so tables cannot grow\n";
    }
    if volume.is_retention_reduced == Some(true) {
        out += "a storage node's disk is nearly full, so old versions are deleted before the retention period ends\n";
    }
    out.extend(volume.replication_slots.iter().map(replication_slot));
    if 1 < status.clusters.len() {
        out += &clusters(status);
    }
    out += &format!("backup: {}", backup::lines(status.backup.as_ref()));
    out += &encryption::summary(&status.encryption);
    if let Some(tolerance) = status
        .fault_tolerance
        .as_ref()
        .filter(|_| status.health.summary.is_none())
    {
        out += &format!("fault tolerance: {}\n", tolerance.summary);
    }
    out.extend(status.unfetched.iter().map(restore));
    out.extend(volume.changes.iter().flatten().map(segment_move));
    out
}

fn replication_slot(slot: &ReplicationSlot) -> String {
    let mib = |bytes: Option<u64>| word(&bytes.map(|bytes| bytes >> 20));
    let details = match &slot.invalid_because {
        Some(why) => {
            format!("because {why}\nhint:  drop it; its consumer needs a new slot and a fresh copy of the data")
        }
        None => format!(
            "{} MiB behind, retains {} of {} MiB",
            mib(slot.lag_bytes),
            slot.retained_bytes >> 20,
            mib(slot.retained_bytes_max)
        ),
    };
    format!("replication slot {}: {}, {details}\n", slot.name, word(&slot.state))
}

/// One line for each host that runs an instance.
fn isolation(instances: &[Instance]) -> BTreeSet<String> {
    let line = |instance: &Instance| {
        let (isolation, host) = (instance.isolation.as_ref()?, instance.host.as_ref());
        let host = host.map_or(String::new(), |host| format!(" ({host})"));
        Some(match isolation.user_id {
            Some(id) => format!("isolation{host}: on; database servers run as user {id}\n"),
            None => format!("isolation{host}: off; {}\n", word(&isolation.reason)),
        })
    };
    instances.iter().filter_map(line).collect()
}

fn quorums(volume: &Volume) -> String {
    let quorum = &volume.quorum;
    let missing = match quorum.missing.is_empty() {
        true => "none".to_owned(),
        false => quorum.missing.join(", "),
    };
    let (write, read) = (word(&quorum.write), word(&quorum.read));
    let mut out = format!("quorum: write {write}, read {read}; missing: {missing}\n");
    let (write_rule, read_rule) = match volume.segments {
        Some(SegmentKinds::FullAndTail) => (", or all three full ones", ", including a full one"),
        Some(SegmentKinds::Full) | None => ("", ""),
    };
    if quorum.write == Quorum::Lost {
        out += &format!("  commits wait for four of each group's six segments{write_rule}\n");
    }
    if quorum.read == Quorum::Lost {
        out += &format!("  volume recovery needs three of each group's six segments{read_rule}\n");
    }
    out.extend(quorum.hint.iter().map(|hint| format!("hint:  {hint}\n")));
    out
}

fn clusters(status: &Status) -> String {
    let clusters = status.clusters.iter();
    let clusters: Vec<_> = clusters
        .map(|one| format!("{} ({})", one.name, word(&one.state)))
        .collect();
    match clusters.is_empty() {
        true => "clusters: none\n".to_owned(),
        false => format!("clusters: {}\n", clusters.join(", ")),
    }
}

fn restore(unfetched: &Unfetched) -> String {
    let local = 100 * unfetched.bytes_total.saturating_sub(unfetched.bytes) / unfetched.bytes_total.max(1);
    let mut out = format!("restore: {local}% of the data is local; the rest is still read from the backup\n");
    out.extend(
        unfetched
            .error
            .iter()
            .map(|error| format!("  the download fails: {error}\n")),
    );
    out
}

fn segment_move(change: &SegmentMove) -> String {
    let why = change.why.as_ref().map_or(String::new(), |why| format!(" ({why})"));
    format!(
        "move: group {}, {} to {}: {}{why}\n",
        change.group, change.leaving, change.joining, change.activity
    )
}

fn storage_nodes(nodes: &[Storage]) -> String {
    let mut out = format!(
        "\n{:<12} {:<5} {:<12} {:>8}  {:<16} {:>12}\n",
        "storage", "zone", "state", "pid", "complete LSN", "lag bytes"
    );
    for node in nodes {
        out += &format!(
            "{:<12} {:<5} {:<12} {:>8}  {:<16} {:>12}{}{}\n",
            node.name,
            node.zone,
            word(&node.state),
            word(&node.pid),
            word(&node.complete_lsn),
            word(&node.lag_bytes),
            tails(node),
            remark(node),
        );
    }
    out
}

/// How many of a node's segments store only log, if any does.
fn tails(node: &Storage) -> String {
    match node.segments.zip(node.tails) {
        None | Some((_, 0)) => String::new(),
        Some((1, 1)) => "  tail".to_owned(),
        Some((all, tails)) => format!("  {tails} of {all} segments are tails"),
    }
}

/// The most important fact about a node's segments.
fn remark(node: &Storage) -> String {
    if node.repairing == Some(true) {
        "  damaged: excluded from the quorum while it is repaired from its peers".to_owned()
    } else if node.damaged == Some(true) {
        "  damaged: excluded from the quorum until `borealis storage replace`".to_owned()
    } else if Some(0) < node.lost {
        "  lost its segments: excluded from the quorum until `borealis storage replace`".to_owned()
    } else if Some(0) < node.copying {
        format!("  copying: {}", progress(node.copied_bytes, node.copied_bytes_expected))
    } else if node.segments == Some(0) {
        "  spare".to_owned()
    } else if node.stranded == Some(true) {
        "  stranded: no other node has the log that it lacks".to_owned()
    } else {
        node.scrub.as_ref().map(scrub).unwrap_or_default()
    }
}

/// A running scrub, or the damage that was found since the node started.
fn scrub(scrub: &Scrub) -> String {
    match scrub.files_damaged {
        _ if scrub.running => format!("  scrub: {}", progress(scrub.bytes_checked, scrub.bytes_expected)),
        0 => String::new(),
        1 => format!("  scrub: 1 file was damaged, {} repaired", scrub.files_repaired),
        files => format!("  scrub: {files} files were damaged, {} repaired", scrub.files_repaired),
    }
}

fn progress(done_bytes: u64, total_bytes: u64) -> String {
    format!("{} of {} MiB", done_bytes >> 20, total_bytes.div_ceil(1 << 20))
}

fn instances(instances: &[Instance], volume: &Volume) -> String {
    let place = if instances.iter().any(|one| one.host.is_some()) {
        "host"
    } else {
        "address"
    };
    let name = |instance: &Instance| crate::output::instance_name(&instance.name, instance.identifier.as_deref());
    let width = instances
        .iter()
        .map(|instance| name(instance).len())
        .fold(12, usize::max);
    let mut out = format!(
        "\n{:<width$} {:<8} {:<12} {:>8}  {:<21} {}\n",
        "instance", "role", "state", "pid", place, "activity"
    );
    for instance in instances {
        // A writer whose commits wait is not shown as available.
        let state = match (instance.role, instance.state, volume.quorum.write) {
            (Some(Role::Writer), State::Available | State::AutoPaused, Quorum::Lost) => "no-quorum".to_owned(),
            _ => word(&instance.state),
        };
        let activity = instance.activity.clone().filter(|activity| !activity.is_empty());
        let lag = instance
            .lag_ms
            .map(|lag| format!("{lag} ms behind, tier {}", instance.promotion_tier));
        out += &format!(
            "{:<width$} {:<8} {state:<12} {:>8}  {:<21} {}\n",
            name(instance),
            if instance.is_receiver {
                "receiver".to_owned()
            } else {
                word(&instance.role)
            },
            word(&instance.process_pid),
            instance.host.as_ref().unwrap_or(&instance.address),
            activity.or(lag).unwrap_or_default(),
        );
        let failures = instance.failure.iter().chain(&instance.refused_record);
        out.extend(failures.map(|failure| format!("error: {failure}\n")));
    }
    out.extend(instances.iter().filter_map(pending_restart));
    let at_risk = instances.iter().flat_map(|instance| &instance.tables_at_risk);
    out.extend(at_risk.map(|table| format!("table at risk: {table}\n")));
    let serverless = || instances.iter().filter_map(|one| one.capacity.as_ref());
    for one in serverless() {
        out += &format!(
            "capacity of {}: {}; {}\n",
            one.name,
            capacity::size(one.acu.unwrap_or_default()),
            word(&one.reason)
        );
    }
    out += &capacity::cpu_remarks(serverless());
    out.extend(
        instances
            .iter()
            .filter_map(|one| Some(cache(&one.name, one.cache.as_ref()?))),
    );
    out
}

fn pending_restart(instance: &Instance) -> Option<String> {
    let names = instance.pending_restart.as_ref().filter(|names| !names.is_empty())?;
    Some(format!("pending restart of {}: {}\n", instance.name, names.join(", ")))
}

/// How full an instance's page cache is, and its hit ratio.
fn cache(name: &str, cache: &Cache) -> String {
    if let Some(failure) = cache.failure.as_deref() {
        return format!("{name} has no page cache, and is slower: {failure}\n");
    }
    if cache.size_bytes == 0 {
        return String::new();
    }
    let reads = cache.hits + cache.misses;
    let hit_ratio = match (100 * (cache.hits + cache.disk_hits)).checked_div(reads) {
        Some(percent) => format!("; hit ratio {percent}% in {reads} reads since PostgreSQL started"),
        None => String::new(),
    };
    let filled = |used: u64, size: u64| format!("{} of {} MiB", used >> 20, size >> 20);
    let disk = match cache.disk_failure.as_deref() {
        Some(failure) => format!(", none on disk: {failure}"),
        None if cache.disk_size_bytes == 0 => String::new(),
        None => format!(", {} on disk", filled(cache.disk_used_bytes, cache.disk_size_bytes)),
    };
    let memory = filled(cache.used_bytes, cache.size_bytes);
    format!("page cache of {name}: {memory}{disk}{hit_ratio}\n")
}

/// A line for each daemon that did not answer although it may be running.
fn probe_errors(status: &Status) -> impl Iterator<Item = String> {
    let storage = status
        .storage
        .iter()
        .map(|node| (node.name.as_str(), &node.probe_error));
    let instances = status.instances.iter().map(|one| (one.name.as_str(), &one.probe_error));
    let others = [
        ("control", &status.control.probe_error),
        ("agent", &status.agent.probe_error),
    ];
    let all = storage.chain(instances).chain(others);
    all.filter_map(|(name, error)| Some(format!("no status from {name}: {}\n", error.as_ref()?)))
}

fn endpoints(endpoints: &Endpoints) -> String {
    let mut out = format!("\ncluster endpoint: {}\n", endpoints.cluster);
    out.extend(endpoints.reader.iter().map(|url| format!("reader endpoint:  {url}\n")));
    out.extend(
        endpoints
            .custom
            .iter()
            .map(|(name, url)| format!("endpoint {name}: {url}\n")),
    );
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cache_shows_how_full_it_is_and_why_it_has_no_disk() {
        let mut status = Cache::default();
        assert_eq!(cache("one", &status), "");
        (status.size_bytes, status.used_bytes) = (64 << 20, 32 << 20);
        assert_eq!(cache("one", &status), "page cache of one: 32 of 64 MiB\n");
        (status.disk_size_bytes, status.disk_used_bytes) = (1 << 30, 5 << 20);
        (status.hits, status.misses, status.disk_hits) = (2, 2, 1);
        assert_eq!(
            cache("one", &status),
            "page cache of one: 32 of 64 MiB, 5 of 1024 MiB on disk; hit ratio 75% in 4 reads since PostgreSQL started\n"
        );
        status.disk_failure = Some("No space left".to_owned());
        assert!(cache("one", &status).contains("none on disk: No space left"));
        status.failure = Some("no memory".to_owned());
        assert_eq!(
            cache("one", &status),
            "one has no page cache, and is slower: no memory\n"
        );
    }

    #[test]
    fn a_node_shows_its_most_serious_problem() {
        let mut node = Storage::default();
        assert_eq!(remark(&node), "", "it did not answer");
        let scrub = node.scrub.get_or_insert_default();
        (scrub.files_damaged, scrub.files_repaired) = (2, 2);
        assert_eq!(remark(&node), "  scrub: 2 files were damaged, 2 repaired");
        let scrub = node.scrub.get_or_insert_default();
        (scrub.running, scrub.bytes_checked, scrub.bytes_expected) = (true, 3 << 20, 9 << 20);
        assert_eq!(remark(&node), "  scrub: 3 of 9 MiB");
        node.stranded = Some(true);
        assert!(remark(&node).contains("stranded"));
        node.damaged = Some(true);
        assert!(remark(&node).contains("storage replace"));
        node.repairing = Some(true);
        assert!(remark(&node).contains("while it is repaired"));
    }
}
