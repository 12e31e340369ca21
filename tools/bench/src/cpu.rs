//! CPU time and memory by kind of process, from `/proc`.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::Result;
use harness::hosts::{DIRECTORY, Host};

/// Clock ticks of `/proc/PID/stat` in a second; fixed on Linux for user space.
const TICKS_PER_SECOND: f64 = 100.0;
/// A system counts as at rest when its processes use less of a CPU than this …
const REST_SHARE: f64 = 0.15;
/// … over this time.
const REST_INTERVAL: Duration = Duration::from_millis(200);
/// A system that does not come to rest is measured against nonetheless; the report says how long it was waited for.
const REST_LIMIT: Duration = Duration::from_secs(60);

/// Seconds of CPU time (user and system) by kind of process.
pub type Seconds = BTreeMap<String, f64>;

/// What every process that belongs to `directory` has used so far, children that ended included.
pub fn used(directory: &Path) -> Seconds {
    sum_by_kind(directory, |_, ticks| ticks as f64 / TICKS_PER_SECOND)
}

/// The same for one of several hosts, whose directories all have the same name.
pub fn used_on(host: &Host) -> Result<Seconds> {
    let network = host.shell("readlink /proc/self/ns/net")?;
    Ok(sum_by_kind(
        Path::new(DIRECTORY),
        |pid, ticks| match std::fs::read_link(format!("/proc/{pid}/ns/net")) {
            Ok(own) if own == Path::new(network.trim()) => ticks as f64 / TICKS_PER_SECOND,
            _ => 0.0,
        },
    ))
}

/// The mebibytes that they have in memory; what several processes share counts in parts.
pub fn memory(directory: &Path) -> BTreeMap<String, f64> {
    sum_by_kind(directory, |pid, _| {
        // One that has ended has none.
        let sizes = std::fs::read_to_string(format!("/proc/{pid}/smaps_rollup")).unwrap_or_default();
        let kibibytes = sizes.split_whitespace().skip_while(|word| *word != "Pss:").nth(1);
        kibibytes.and_then(|number| number.parse().ok()).unwrap_or(0.0) / 1024.0
    })
}

/// `measure` gets a process and its clock ticks.
fn sum_by_kind(directory: &Path, measure: impl Fn(u32, u64) -> f64) -> BTreeMap<String, f64> {
    let needle = directory.to_string_lossy().into_owned();
    let mut roots = BTreeMap::new();
    let mut parents = BTreeMap::new();
    let mut ticks = BTreeMap::new();
    for entry in std::fs::read_dir("/proc").into_iter().flatten().flatten() {
        let Some(pid) = entry.file_name().to_str().and_then(|name| name.parse::<u32>().ok()) else {
            continue;
        };
        let Ok(stat) = std::fs::read_to_string(entry.path().join("stat")) else {
            continue;
        };
        let Some((_, rest)) = stat.rsplit_once(") ") else {
            continue;
        };
        let fields: Vec<u64> = rest.split(' ').map(|field| field.parse().unwrap_or(0)).collect();
        if fields.len() < 15 {
            continue;
        }
        parents.insert(pid, fields[1] as u32);
        // utime, stime, cutime, cstime: fields 14 to 17 of the file, counted from one.
        ticks.insert(pid, fields[11..15].iter().sum::<u64>());
        let line = std::fs::read(entry.path().join("cmdline")).unwrap_or_default();
        let words: Vec<String> = line
            .split(|byte| *byte == 0)
            .map(|w| String::from_utf8_lossy(w).into_owned())
            .collect();
        if words.iter().any(|word| word.contains(&needle)) {
            roots.insert(pid, kind(&words));
        }
    }
    let mut sums = BTreeMap::new();
    for (pid, ticks) in &ticks {
        let mut at = *pid;
        let kind = loop {
            match (roots.get(&at), parents.get(&at)) {
                (Some(kind), _) => break Some(kind),
                (None, Some(parent)) => at = *parent,
                (None, None) => break None,
            }
        };
        if let Some(kind) = kind {
            *sums.entry(kind.clone()).or_default() += measure(*pid, *ticks);
        }
    }
    sums
}

fn kind(words: &[String]) -> String {
    let program = words[0].rsplit('/').next().unwrap_or_default();
    match (program, words) {
        _ if words
            .iter()
            .any(|word| word.starts_with("reader-") || word.contains("/reader-")) =>
        {
            "standby".to_owned()
        }
        ("borealis", [_, word, role, ..]) if word == "role" => role.to_owned(),
        ("borealis", [_, role, ..]) => role.to_owned(),
        ("postgres", _) if words.iter().any(|word| word.contains("/copy")) => "standby".to_owned(),
        (program, _) => program.to_owned(),
    }
}

/// What was used between two readings.
pub fn difference(before: &Seconds, after: &Seconds) -> Seconds {
    let used = |(kind, seconds): (&String, &f64)| (kind.clone(), (seconds - before.get(kind).unwrap_or(&0.0)).max(0.0));
    after.iter().map(used).collect()
}

/// Waits until the processes of `directory` have done their background work, and answers how long that took.
pub fn wait_for_rest(directory: &Path) -> Duration {
    let started = Instant::now();
    while started.elapsed() < REST_LIMIT {
        let before = used(directory);
        std::thread::sleep(REST_INTERVAL);
        if difference(&before, &used(directory)).values().sum::<f64>() < REST_SHARE * REST_INTERVAL.as_secs_f64() {
            break;
        }
    }
    started.elapsed()
}
