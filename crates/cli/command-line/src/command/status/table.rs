//! `borealis status` for people: one line for each storage node and instance, and what does not get well by itself.

use compute::status::{CacheStatus, ChangeStatus, Quorum, Role};
use volume::SegmentKinds;

use cluster_config::engine_name::EngineFacts;
use cluster_config::surface::daemon::State;
use cluster_config::surface::status::{Instance, Scrub, Status, Storage, Volume};
use cluster_config::surface::word;

fn progress(done_bytes: u64, all_bytes: u64) -> String {
    format!("{} of {} MiB", done_bytes >> 20, all_bytes.div_ceil(1 << 20))
}

/// What stands behind a storage node's line: what does not get well by itself, what it copies, or that it holds nothing.
fn trouble(node: &Storage) -> String {
    if node.mending == Some(true) {
        "  damaged: being mended from its peers, no vote until then".to_owned()
    } else if node.damaged == Some(true) {
        "  damaged: no vote until `borealis storage replace`".to_owned()
    } else if Some(0) < node.lost {
        "  lost its copies: no vote until `borealis storage replace`".to_owned()
    } else if Some(0) < node.copying {
        format!("  copying: {}", progress(node.copied_bytes, node.copied_bytes_expected))
    } else if node.segments == Some(0) {
        "  spare".to_owned()
    } else if node.stranded == Some(true) {
        "  stranded: no other node has the log that it lacks".to_owned()
    } else {
        node.scrub.as_ref().map(scrubbing).unwrap_or_default()
    }
}

/// A pass that is under way, or what was found since the node was started.
fn scrubbing(scrub: &Scrub) -> String {
    match scrub.files_damaged {
        _ if scrub.running => format!("  scrub: {}", progress(scrub.bytes_checked, scrub.bytes_expected)),
        0 => String::new(),
        1 => format!("  scrub: 1 file was damaged, {} mended", scrub.files_mended),
        files => format!("  scrub: {files} files were damaged, {} mended", scrub.files_mended),
    }
}

/// A copy that is on its way from one node to another.
fn moving(change: &ChangeStatus) -> String {
    let why = change.why.as_ref().map_or(String::new(), |why| format!(" ({why})"));
    format!(
        "move: group {}, {} to {}: {}{why}\n",
        change.group, change.leaving, change.joining, change.activity
    )
}

/// Which of a storage node's segments keep log only, if any does.
fn tails(node: &Storage) -> String {
    match node.segments.zip(node.tails) {
        None | Some((_, 0)) => String::new(),
        Some((1, 1)) => "  tail".to_owned(),
        Some((all, tails)) => format!("  {tails} of {all} segments are tails"),
    }
}

fn quorums(status: &Status) -> String {
    if super::health::is_down(status) {
        return "quorum: write -, read -; the cluster is stopped\nhint:  `borealis up` starts it\n".to_owned();
    }
    let quorum = &status.volume.quorum;
    let missing = if quorum.missing.is_empty() {
        "none".to_owned()
    } else {
        quorum.missing.join(", ")
    };
    let mut out = format!(
        "quorum: write {}, read {}; missing: {missing}\n",
        word(&quorum.write),
        word(&quorum.read)
    );
    out += &lost_quorums(&status.volume);
    out.extend(quorum.hint.iter().map(|hint| format!("hint:  {hint}\n")));
    out
}

/// A writer whose commits wait is not shown as available.
fn instance_state(instance: &Instance, volume: &Volume) -> String {
    match (instance.role, instance.state, volume.quorum.write) {
        (Some(Role::Writer), State::Available, Quorum::Lost) => "no-quorum".to_owned(),
        _ => word(&instance.state),
    }
}

fn pending_restart(instance: &Instance) -> Option<String> {
    let names = instance.pending_restart.as_ref().filter(|names| !names.is_empty())?;
    Some(format!("pending restart of {}: {}\n", instance.name, names.join(", ")))
}

/// Which copies a quorum that is lost waits for.
fn lost_quorums(volume: &Volume) -> String {
    let is_mixed = volume.segments == Some(SegmentKinds::FullAndTail);
    let mut out = String::new();
    if volume.quorum.write == Quorum::Lost {
        let rule = if is_mixed {
            "four of its six, or all three full ones"
        } else {
            "four of its six"
        };
        out += &format!("  commits wait: of each group's segments they need {rule}\n");
    }
    if volume.quorum.read == Quorum::Lost {
        let rule = if is_mixed {
            "three of its six, one of them full"
        } else {
            "three of its six"
        };
        out += &format!("  the volume cannot be opened: of each group's segments that needs {rule}\n");
    }
    out
}

/// What the page cache of an instance is worth: how full it is, and which part of the reads it answered.
fn cache(name: &str, cache: &CacheStatus) -> String {
    let asked = cache.hits + cache.misses;
    if let Some(failure) = cache.failure.as_deref() {
        return format!("{name} has no page cache, and is slower: {failure}\n");
    }
    if cache.size_bytes == 0 {
        return String::new();
    }
    let answered = match (100 * (cache.hits + cache.disk_hits)).checked_div(asked) {
        Some(part) => format!("; {part} % of {asked} reads since PostgreSQL started"),
        None => String::new(),
    };
    let filled = |used: u64, size: u64| format!("{} of {} MiB", used >> 20, size >> 20);
    let disk = match cache.disk_failure.as_deref() {
        Some(failure) => format!(", none on disk: {failure}"),
        None if cache.disk_size_bytes == 0 => String::new(),
        None => format!(", {} on disk", filled(cache.disk_used_bytes, cache.disk_size_bytes)),
    };
    let memory = filled(cache.used_bytes, cache.size_bytes);
    format!("page cache of {name}: {memory}{disk}{answered}\n")
}

pub(super) fn of(status: &Status) -> String {
    let volume = &status.volume;
    let mut out = format!(
        "volume {}  epoch {}  durable {}  {} MiB  {}\n",
        word(&volume.id),
        word(&volume.epoch),
        word(&volume.durable_lsn),
        word(&volume.size_bytes.map(|bytes| bytes >> 20)),
        volume.engine.facts().title,
    );
    out += &quorums(status);
    if volume.retention_gives_way == Some(true) {
        out += "a storage node's disk is nearly full: old versions go before their time\n";
    }
    if 1 < status.clusters.len() {
        let clusters = status
            .clusters
            .iter()
            .map(|one| format!("{} ({})", one.name, word(&one.state)));
        out += &format!("clusters: {}\n", clusters.collect::<Vec<_>>().join(", "));
    }
    out += &format!("backup: {}", crate::command::backup::lines(status.backup.as_ref()));
    if let Some(unfetched) = &status.unfetched {
        let here = 100 * unfetched.bytes_total.saturating_sub(unfetched.bytes) / unfetched.bytes_total.max(1);
        out += &format!("restore: {here} % of the data is here; the rest is still read from the store\n");
        out.extend(unfetched.error.iter().map(|error| format!("  that fails: {error}\n")));
    }
    out.extend(volume.changes.iter().flatten().map(moving));
    out.push('\n');
    out += &format!(
        "{:<12} {:<5} {:<12} {:>8}  {:<18} {:>12}\n",
        "storage", "zone", "state", "pid", "complete LSN", "lag bytes"
    );
    for node in &status.storage {
        out += &format!(
            "{:<12} {:<5} {:<12} {:>8}  {:<16} {:>12}{}{}\n",
            node.name,
            node.zone,
            word(&node.state),
            word(&node.pid),
            word(&node.complete_lsn),
            word(&node.lag_bytes),
            tails(node),
            trouble(node),
        );
    }
    out += &format!(
        "\n{:<12} {:<8} {:<12} {:>8}  {:<21} {}\n",
        "instance", "role", "state", "pid", "address", "activity"
    );
    for instance in &status.instances {
        let activity = instance.activity.clone().filter(|activity| !activity.is_empty());
        let lag = instance
            .lag_ms
            .map(|lag| format!("{lag} ms behind, tier {}", instance.promotion_tier));
        out += &format!(
            "{:<12} {:<8} {:<12} {:>8}  {:<21} {}\n",
            instance.name,
            word(&instance.role),
            instance_state(instance, volume),
            word(&instance.process_pid),
            instance.address,
            activity.or(lag).unwrap_or_default(),
        );
        if let Some(failure) = instance.failure.as_deref() {
            out += &format!("error: {failure}\n");
        }
    }
    out.extend(status.instances.iter().filter_map(pending_restart));
    out.extend(
        status
            .instances
            .iter()
            .filter_map(|one| Some(cache(&one.name, one.cache.as_ref()?))),
    );
    out += &format!("\ncluster endpoint: {}\n", status.endpoints.cluster);
    out.extend(
        status
            .endpoints
            .reader
            .iter()
            .map(|url| format!("reader endpoint:  {url}\n")),
    );
    out.extend(
        status
            .endpoints
            .custom
            .iter()
            .map(|(name, url)| format!("endpoint {name}: {url}\n")),
    );
    out.extend(status.network.summary().map(|line| line + "\n"));
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cache_says_how_full_it_is_and_why_it_has_no_disk() {
        let mut told = CacheStatus::default();
        assert_eq!(cache("one", &told), "");
        (told.size_bytes, told.used_bytes) = (64 << 20, 32 << 20);
        assert_eq!(cache("one", &told), "page cache of one: 32 of 64 MiB\n");
        (told.disk_size_bytes, told.disk_used_bytes) = (1 << 30, 5 << 20);
        (told.hits, told.misses, told.disk_hits) = (2, 2, 1);
        assert_eq!(
            cache("one", &told),
            "page cache of one: 32 of 64 MiB, 5 of 1024 MiB on disk; 75 % of 4 reads since PostgreSQL started\n"
        );
        told.disk_failure = Some("No space left".to_owned());
        assert!(cache("one", &told).contains("none on disk: No space left"));
        told.failure = Some("no memory".to_owned());
        assert_eq!(cache("one", &told), "one has no page cache, and is slower: no memory\n");
    }

    #[test]
    fn what_does_not_get_well_by_itself_is_said() {
        let mut node = Storage::default();
        assert_eq!(trouble(&node), "", "it did not answer");
        let scrub = node.scrub.get_or_insert_default();
        (scrub.files_damaged, scrub.files_mended) = (2, 2);
        assert_eq!(trouble(&node), "  scrub: 2 files were damaged, 2 mended");
        let scrub = node.scrub.get_or_insert_default();
        (scrub.running, scrub.bytes_checked, scrub.bytes_expected) = (true, 3 << 20, 9 << 20);
        assert_eq!(trouble(&node), "  scrub: 3 of 9 MiB");
        node.stranded = Some(true);
        assert!(trouble(&node).contains("stranded"));
        node.damaged = Some(true);
        assert!(trouble(&node).contains("storage replace"));
        node.mending = Some(true);
        assert!(trouble(&node).contains("being mended"));
    }
}
