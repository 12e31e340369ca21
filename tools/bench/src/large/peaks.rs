//! The peak memory of every daemon and database server of a cluster, and the limits of `docs/reference/limits.md`.

use std::collections::BTreeMap;
use std::fmt::Write;

use anyhow::{Result, ensure};
use harness::{Cluster, resident, resident_with_children};

/// The program's code, threads and connections. It is the whole limit of a daemon that holds neither pages nor WAL.
const PROGRAM_BYTES: u64 = 96 << 20;
/// An instance process also holds retained flushes, WAL in flight, the readers' feed, read-ahead and scans.
const INSTANCE_BYTES: u64 = PROGRAM_BYTES + ((128 + 64 + 32 + 32 + 64) << 20);
/// The private memory of a server's processes, with the few sessions of this benchmark.
const BACKENDS_BYTES: u64 = 256 << 20;
/// The page cache may be a sixteenth larger than its setting.
const SHARED_BYTES: &str = "SELECT pg_size_bytes(current_setting('shared_memory_size')) \
                            + pg_size_bytes(current_setting('borealis.cache_size')) * 17 / 16";

struct Peak {
    bytes: u64,
    limit_bytes: u64,
}

/// The peaks so far. A daemon that restarts keeps its entry.
pub struct Peaks {
    storage_limits: BTreeMap<String, u64>,
    server_limit: u64,
    by_name: BTreeMap<String, Peak>,
}

impl Peaks {
    pub fn new(cluster: &Cluster) -> Result<Peaks> {
        Ok(Peaks {
            storage_limits: BTreeMap::from_iter(cluster.storage_memory_bytes()?),
            server_limit: cluster.sql(SHARED_BYTES)?.parse::<u64>()? + BACKENDS_BYTES,
            by_name: BTreeMap::new(),
        })
    }

    pub fn sample(&mut self, cluster: &Cluster) {
        for pid in cluster.processes() {
            if let Some((name, mut peak)) = self.measure(pid.into()) {
                peak.bytes = peak.bytes.max(self.by_name.get(&name).map_or(0, |known| known.bytes));
                self.by_name.insert(name, peak);
            }
        }
    }

    /// `None` for a client, and for a process that has ended.
    fn measure(&self, pid: u64) -> Option<(String, Peak)> {
        let line = std::fs::read_to_string(format!("/proc/{pid}/cmdline")).ok()?;
        let (name, limit_bytes) = match Vec::from_iter(line.split('\0'))[..] {
            [_, "role", "storage", name, ..] => (name, *self.storage_limits.get(name)?),
            [_, "role", "instance", name, ..] => (name, INSTANCE_BYTES),
            [_, "role", _, name, ..] | [_, name @ "agent", ..] => (name, PROGRAM_BYTES),
            [_, "-D", directory, ..] => {
                let name = format!("PostgreSQL of {}", directory.rsplit('/').nth(1)?);
                let (bytes, limit_bytes) = (resident_with_children(pid).ok()?, self.server_limit);
                return Some((name, Peak { bytes, limit_bytes }));
            }
            _ => return None,
        };
        let (_, bytes) = resident(pid).ok()?;
        Some((name.to_owned(), Peak { bytes, limit_bytes }))
    }

    /// The highest peak of the daemons whose names begin like this.
    pub fn highest_bytes(&self, prefix: &str) -> u64 {
        let matching = self.by_name.iter().filter(|(name, _)| name.starts_with(prefix));
        matching.map(|(_, peak)| peak.bytes).max().unwrap_or(0)
    }

    pub fn table(&self) -> Result<String> {
        let mut text = String::from("| Daemon | Peak memory | Limit | Within the limit |\n|---|---:|---:|---|\n");
        for (name, Peak { bytes, limit_bytes }) in &self.by_name {
            let verdict = if bytes <= limit_bytes { "Yes" } else { "**No**" };
            writeln!(
                text,
                "| {name} | {} MiB | {} MiB | {verdict} |",
                bytes >> 20,
                limit_bytes >> 20
            )?;
        }
        writeln!(
            text,
            "\nA daemon's peak is its `VmHWM`, which includes program code. PostgreSQL's is the highest sample of its processes' \
             total `Pss`, which omits cached pages that no process has mapped. \
             Its limit is its shared memory, the page cache and {} MiB for the backends.",
            BACKENDS_BYTES >> 20
        )?;
        Ok(text)
    }

    /// Fails if a limit was exceeded, or if a kind of daemon was not found.
    pub fn check(&self) -> Result<()> {
        for kind in [
            "agent",
            "control",
            "proxy",
            "storage",
            "instance",
            "reader",
            "PostgreSQL",
        ] {
            ensure!(0 < self.highest_bytes(kind), "no {kind} process was measured");
        }
        for (name, peak) in &self.by_name {
            ensure!(peak.bytes <= peak.limit_bytes, "{name} exceeded its memory limit");
        }
        Ok(())
    }
}
