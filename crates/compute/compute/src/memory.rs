//! How much memory there is on the host, or in the cgroup.

use std::path::{Path, PathBuf};

/// What storage nodes, the system and the rest of a server need of it first.
const OTHERS_BYTES: u64 = 2 << 30;
/// So many further clusters have the buffers of the first one together: a server of a fixed size never releases buffers.
const FURTHER_CLUSTERS_COUNT: usize = 8;

/// By how much the usual buffers are divided for the first cluster of a directory, or for a further one.
pub fn sharers_count(is_further: bool) -> usize {
    if is_further { FURTHER_CLUSTERS_COUNT } else { 1 }
}

/// The memory of the host.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Room {
    /// The least of what the machine has and what any cgroup around this process allows.
    pub bytes: u64,
    /// What a process could still have: free, or files that can be read again.
    pub available: u64,
}

impl Room {
    /// As it is now; `None` if it cannot be told.
    pub fn of_host() -> Option<Room> {
        Room::read(&|path| std::fs::read_to_string(path).ok())
    }

    /// What is left for a server's buffers and caches; nothing if it cannot be told.
    pub fn spare_bytes() -> u64 {
        let room = Room::of_host().unwrap_or_else(|| {
            tracing::warn!("memory.look: it cannot be told how much there is, so little is used");
            Room::default()
        });
        room.bytes.saturating_sub(OTHERS_BYTES)
    }

    fn read(read: &dyn Fn(&Path) -> Option<String>) -> Option<Room> {
        let machine = read(Path::new("/proc/meminfo"))?;
        let kibibytes = |name: &str| number_after(&machine, name).map(|kibibytes| kibibytes * 1024);
        let mut room = Room {
            bytes: kibibytes("MemTotal:")?,
            available: kibibytes("MemAvailable:")?,
        };
        let groups = read(Path::new("/proc/self/cgroup")).unwrap_or_default();
        for group in groups.lines().flat_map(Cgroup::around) {
            let number = |name: &str| read(&group.folder.join(name))?.trim().parse::<u64>().ok();
            // "max", where there is no limit, is no number.
            let Some(limit) = number(group.names.limit) else {
                continue;
            };
            room.bytes = room.bytes.min(limit);
            let files = read(&group.folder.join("memory.stat")).unwrap_or_default();
            let files = group.names.files.iter().filter_map(|name| number_after(&files, name));
            let used = number(group.names.usage).unwrap_or(0).saturating_sub(files.sum());
            room.available = room.available.min(limit.saturating_sub(used));
        }
        Some(room)
    }
}

/// The first word behind `name`, where a line begins with that.
fn number_after(text: &str, name: &str) -> Option<u64> {
    let mut words = text.lines().map(str::split_whitespace);
    let mut words = words.find_map(|mut words| (words.next() == Some(name)).then_some(words))?;
    words.next()?.parse().ok()
}

/// What the files of a memory cgroup are called.
struct Names {
    limit: &'static str,
    usage: &'static str,
    /// Lines of `memory.stat`: files that can be read again.
    files: [&'static str; 2],
}

static FIRST_VERSION: Names = Names {
    limit: "memory.limit_in_bytes",
    usage: "memory.usage_in_bytes",
    files: ["total_inactive_file", "total_active_file"],
};
static SECOND_VERSION: Names = Names {
    limit: "memory.max",
    usage: "memory.current",
    files: ["inactive_file", "active_file"],
};

/// A cgroup that may limit memory.
struct Cgroup {
    folder: PathBuf,
    names: &'static Names,
}

impl Cgroup {
    /// A group and those around it, from its line in `/proc/self/cgroup`: `0::/a/b`, or `7:memory:/a/b` in the first version.
    fn around(line: &str) -> Vec<Cgroup> {
        let mut fields = line.splitn(3, ':').skip(1);
        let (Some(controllers), Some(path)) = (fields.next(), fields.next()) else {
            return Vec::new();
        };
        let (root, names) = match controllers {
            "" => ("/sys/fs/cgroup", &SECOND_VERSION),
            named if named.split(',').any(|one| one == "memory") => ("/sys/fs/cgroup/memory", &FIRST_VERSION),
            _ => return Vec::new(),
        };
        let groups = Path::new(path.trim_start_matches('/')).ancestors();
        let folder = |group: &Path| Path::new(root).join(group);
        groups
            .map(|group| Cgroup {
                folder: folder(group),
                names,
            })
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GIB: u64 = 1 << 30;

    fn host(files: &[(&str, &str)]) -> Option<u64> {
        let read = |path: &Path| {
            let (_, text) = files.iter().find(|(name, _)| Path::new(name) == path)?;
            Some((*text).to_owned())
        };
        Room::read(&read).map(|room| room.bytes)
    }

    #[test]
    fn the_tightest_limit_counts() {
        let machine = (
            "/proc/meminfo",
            "MemTotal:       16777216 kB\nMemFree: 5 kB\nMemAvailable: 8388608 kB\n",
        );
        assert_eq!(host(&[machine]), Some(16 * GIB));
        let second = ("/proc/self/cgroup", "0::/system.slice/docker-1.scope\n");
        let (outer, inner) = (
            "/sys/fs/cgroup/system.slice/memory.max",
            "/sys/fs/cgroup/system.slice/docker-1.scope/memory.max",
        );
        assert_eq!(
            host(&[machine, second, (outer, "max\n"), (inner, "4294967296\n")]),
            Some(4 * GIB)
        );
        assert_eq!(
            host(&[machine, second, (outer, "1073741824\n"), (inner, "max\n")]),
            Some(GIB)
        );
        // Inside a container the group is the root.
        assert_eq!(
            host(&[
                machine,
                ("/proc/self/cgroup", "0::/\n"),
                ("/sys/fs/cgroup/memory.max", "2147483648\n")
            ]),
            Some(2 * GIB)
        );
        let first = (
            "/proc/self/cgroup",
            "12:cpu,cpuacct:/a\n7:memory:/a\n1:name=systemd:/a\n",
        );
        let limit = ("/sys/fs/cgroup/memory/a/memory.limit_in_bytes", "3221225472\n");
        assert_eq!(host(&[machine, first, limit]), Some(3 * GIB));
        // What stands there without a limit is more than any machine has.
        let unlimited = ("/sys/fs/cgroup/memory/a/memory.limit_in_bytes", "9223372036854771712\n");
        assert_eq!(host(&[machine, first, unlimited]), Some(16 * GIB));
        assert_eq!(host(&[]), None);
    }

    #[test]
    fn files_that_can_be_read_again_are_available() {
        let files = [
            ("/proc/meminfo", "MemTotal: 16777216 kB\nMemAvailable: 8388608 kB\n"),
            ("/proc/self/cgroup", "0::/a\n"),
            ("/sys/fs/cgroup/a/memory.max", "4000\n"),
            ("/sys/fs/cgroup/a/memory.current", "3900\n"),
            (
                "/sys/fs/cgroup/a/memory.stat",
                "anon 1\nfile 5000\ninactive_file 600\nactive_file 300\n",
            ),
        ];
        let read = |path: &Path| {
            let (_, text) = files.iter().find(|(name, _)| Path::new(name) == path)?;
            Some((*text).to_owned())
        };
        let room = Room {
            bytes: 4000,
            available: 1000,
        };
        assert_eq!(Room::read(&read), Some(room));
    }
}
