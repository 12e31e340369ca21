//! CPU time, context switches and memory by kind of process, from `/proc`.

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
    let mut sums = BTreeMap::new();
    for process in processes(&[directory]) {
        *sums.entry(process.kind).or_default() += measure(process.pid, process.ticks);
    }
    sums
}

/// A process of a system under measurement.
pub struct Process {
    pub pid: u32,
    pub kind: String,
    ticks: u64,
}

impl Process {
    /// Its CPU time, with that of its threads and children that have exited.
    pub fn seconds(&self) -> f64 {
        self.ticks as f64 / TICKS_PER_SECOND
    }

    /// The ID of each thread, with its voluntary and involuntary context switches. A thread that exits meanwhile is left out.
    pub fn context_switches(&self) -> Vec<(u32, [f64; 2])> {
        let read = |thread: std::fs::DirEntry| {
            let status = std::fs::read_to_string(thread.path().join("status")).ok()?;
            let count = |label| {
                status
                    .lines()
                    .rev()
                    .find_map(|line| line.strip_prefix(label))?
                    .trim()
                    .parse()
                    .ok()
            };
            let counts = [
                count("voluntary_ctxt_switches:")?,
                count("nonvoluntary_ctxt_switches:")?,
            ];
            Some((thread.file_name().to_str()?.parse().ok()?, counts))
        };
        let threads = std::fs::read_dir(format!("/proc/{}/task", self.pid));
        threads.into_iter().flatten().flatten().filter_map(read).collect()
    }
}

/// The processes whose command lines name one of the directories, and their descendants.
pub fn processes(directories: &[&Path]) -> Vec<Process> {
    let needles = Vec::from_iter(directories.iter().map(|directory| directory.to_string_lossy()));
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
        let fields: Vec<u64> = rest
            .split(' ')
            .take(15)
            .map(|field| field.parse().unwrap_or(0))
            .collect();
        if fields.len() < 15 {
            continue;
        }
        parents.insert(pid, fields[1] as u32);
        // utime, stime, cutime, cstime: fields 14 to 17 of the file, counted from one.
        ticks.insert(pid, fields[11..15].iter().sum::<u64>());
        let line = std::fs::read(entry.path().join("cmdline")).unwrap_or_default();
        let line = String::from_utf8_lossy(&line);
        let line = line.trim_end_matches('\0');
        if needles.iter().any(|needle| line.contains(&**needle)) {
            roots.insert(pid, kind(&Vec::from_iter(line.split('\0').map(str::to_owned))));
        }
    }
    let mut found = Vec::new();
    for (pid, ticks) in ticks {
        let mut at = pid;
        let kind = loop {
            match (roots.get(&at), parents.get(&at)) {
                (Some(kind), _) => break Some(kind),
                (None, Some(parent)) => at = *parent,
                (None, None) => break None,
            }
        };
        found.extend(kind.cloned().map(|kind| Process { pid, kind, ticks }));
    }
    found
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
        ("mariadbd", _) if words.iter().any(|word| word.contains("bench-replica")) => "standby".to_owned(),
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
    wait_for_rest_of_all(&[directory])
}

/// The CPU time that the processes of these directories have used together.
pub fn total(directories: &[&Path]) -> f64 {
    processes(directories).iter().map(Process::seconds).sum()
}

/// Waits until the processes of these directories are at rest together.
pub fn wait_for_rest_of_all(directories: &[&Path]) -> Duration {
    let started = Instant::now();
    while started.elapsed() < REST_LIMIT {
        let before = total(directories);
        std::thread::sleep(REST_INTERVAL);
        if (total(directories) - before).abs() < REST_SHARE * REST_INTERVAL.as_secs_f64() {
            break;
        }
    }
    started.elapsed()
}
