//! Hosts with little memory: cgroups that hold the processes of a system and their share of the page cache.
//!
//! They are made below an existing group, whose own limits stay as they are and apply to them too.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

/// Where the groups are mounted that limit memory alone (version 1), and all groups (version 2).
const MOUNTS: [(&str, &str); 2] = [("memory", "/sys/fs/cgroup/memory"), ("", "/sys/fs/cgroup")];
/// Files that hold the limit, of version 1 and 2.
const LIMITS: [&str; 2] = ["memory.limit_in_bytes", "memory.max"];
const PROCESSES: &str = "cgroup.procs";

/// A group of processes that have so much memory together, and no more. It is removed when it is dropped; its processes must
/// have ended by then.
pub struct Host {
    folder: PathBuf,
}

/// The group that this process is in.
pub fn own() -> Result<PathBuf> {
    let text = std::fs::read_to_string("/proc/self/cgroup").context("read /proc/self/cgroup")?;
    own_of(&text).context("this process is in no cgroup that could limit its memory")
}

/// The same, of what `/proc/self/cgroup` says: `NUMBER:CONTROLLERS:GROUP`.
fn own_of(text: &str) -> Option<PathBuf> {
    MOUNTS.iter().find_map(|(controller, mount)| {
        let group = text.lines().find_map(|line| {
            let mut fields = line.splitn(3, ':').skip(1);
            let is_it = fields.next()?.split(',').any(|name| name == *controller);
            fields.next().filter(|_| is_it)
        })?;
        Some(Path::new(mount).join(group.trim_start_matches('/')))
    })
}

impl Host {
    /// Makes a group with this limit below `parent`.
    pub fn make(parent: &Path, name: &str, bytes: u64) -> Result<Host> {
        let folder = parent.join(format!("borealis-bench-{}-{name}", std::process::id()));
        // A run that was killed has left its empty group behind.
        std::fs::create_dir_all(&folder).with_context(|| format!("make the cgroup {}", folder.display()))?;
        let host = Host { folder };
        let limit = LIMITS
            .iter()
            .map(|file| host.folder.join(file))
            .find(|file| file.exists());
        let limit = limit.with_context(|| format!("groups below {} limit no memory", parent.display()))?;
        std::fs::write(&limit, bytes.to_string()).with_context(|| format!("write {}", limit.display()))?;
        Ok(host)
    }

    /// A process joins the group by writing 0 to this file.
    pub fn processes_file(&self) -> PathBuf {
        self.folder.join(PROCESSES)
    }

    /// The IDs of its processes.
    pub fn processes(&self) -> Result<Vec<u32>> {
        let text = std::fs::read_to_string(self.processes_file())?;
        Ok(text.lines().map(str::parse).collect::<Result<_, _>>()?)
    }

    /// The private and shared memory of its processes. The rest of the limit is left for the kernel's caches.
    pub fn process_bytes(&self) -> Result<u64> {
        let text = std::fs::read_to_string(self.folder.join("memory.stat"))?;
        let counters = text.lines().filter_map(|line| line.split_once(' '));
        let own = counters.filter(|(name, _)| ["rss", "anon", "shmem"].contains(name));
        Ok(own.map(|(_, bytes)| bytes.parse::<u64>()).sum::<Result<_, _>>()?)
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        if let Err(error) = std::fs::remove_dir(&self.folder) {
            eprintln!("remove the cgroup {}: {error}", self.folder.display());
        }
    }
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use super::{Host, own_of};

    #[test]
    fn the_own_group_is_found_in_both_versions() {
        let first = "5:devices:/\n4:memory:/user/me\n0::/\n";
        assert_eq!(own_of(first), Some(PathBuf::from("/sys/fs/cgroup/memory/user/me")));
        let shared = "4:cpu,memory:/a\n";
        assert_eq!(own_of(shared), Some(PathBuf::from("/sys/fs/cgroup/memory/a")));
        let second = "0::/user.slice/session:1.scope\n";
        assert_eq!(
            own_of(second),
            Some(PathBuf::from("/sys/fs/cgroup/user.slice/session:1.scope"))
        );
        assert_eq!(own_of("nonsense"), None);
    }

    #[test]
    fn a_group_that_limits_nothing_is_removed() {
        let folder = harness::new_directory("cgroup");
        let made = Host::make(&folder, "a", 1 << 30)
            .err()
            .expect("a plain folder is no cgroup");
        assert!(made.to_string().contains("limit no memory"), "{made:#}");
        assert_eq!(std::fs::read_dir(&folder).unwrap().count(), 0);
        std::fs::remove_dir(&folder).unwrap();
    }
}
