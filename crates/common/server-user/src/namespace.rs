//! The user namespace of a directory's daemons.
//!
//! It maps the daemons' account and the servers' IDs to themselves, and nothing else. A capability in it therefore applies only to
//! the files and processes of those users. Root writes the map once, and no process of root remains.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::fd::AsFd;
use std::process::{Child, Command, Stdio};
use std::sync::LazyLock;

use rustix::process::{Uid, getegid, getgroups};
pub use rustix::thread::CapabilitySet;
use rustix::thread::{self, CapabilitySets, LinkNameSpaceType};

use crate::ids::{GROUP_ID, USER_IDS};

/// Part of util-linux, which every Debian and Ubuntu system has.
pub const SETPRIV: &str = "/usr/bin/setpriv";
const UNSHARE: &str = "/usr/bin/unshare";

/// What a daemon needs to reach the servers' sockets, and to examine and signal their processes.
pub const SUPERVISION: CapabilitySet = CapabilitySet::DAC_OVERRIDE
    .union(CapabilitySet::KILL)
    .union(CapabilitySet::SYS_PTRACE);
/// What a daemon needs to start servers as well, and to manage their files.
pub const MANAGEMENT: CapabilitySet = SUPERVISION
    .union(CapabilitySet::DAC_READ_SEARCH)
    .union(CapabilitySet::CHOWN)
    .union(CapabilitySet::FOWNER)
    .union(CapabilitySet::SETUID)
    .union(CapabilitySet::SETGID);

/// Creates a namespace that this account owns and may enter. Only root can do this.
pub fn create(user: u32, group: u32) -> io::Result<File> {
    let mut command = Command::new(SETPRIV);
    command.args([&format!("--reuid={user}"), &format!("--regid={group}"), "--init-groups"]);
    // Some distributions let only a process with this capability create a namespace. The process loses it by doing so.
    if thread::capabilities(None)?.effective.contains(CapabilitySet::SYS_ADMIN) {
        command.args(["--inh-caps=+sys_admin", "--ambient-caps=+sys_admin"]);
    }
    let mut holder = command
        .args(["--", UNSHARE, "--user", "/bin/cat"])
        .env_clear()
        .current_dir("/")
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()?;
    let namespace = as_owner(user, || write_maps(&mut holder, user));
    let output = holder.wait_with_output()?;
    match output.status.success() {
        true => namespace,
        false => Err(io::Error::other(String::from_utf8_lossy(&output.stderr).trim())),
    }
}

/// Runs `work` in a thread that has this effective user ID and keeps root's capabilities. Root in a container lacks `CAP_SYS_ADMIN`, and then
/// only the owner of a namespace may write its maps.
fn as_owner<T: Send>(user: u32, work: impl FnOnce() -> io::Result<T> + Send) -> io::Result<T> {
    let as_owner = || {
        let sets = thread::capabilities(None)?;
        thread::set_thread_res_uid(Uid::ROOT, Uid::from_raw(user), Uid::ROOT)?;
        thread::set_capabilities(None, sets)?;
        work()
    };
    let outcome = std::thread::scope(|scope| scope.spawn(as_owner).join());
    outcome.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

fn write_maps(holder: &mut Child, user: u32) -> io::Result<File> {
    // The echo shows that the namespace exists.
    holder.stdin.as_mut().expect("it is a pipe").write_all(b"\n")?;
    holder.stdout.as_mut().expect("it is a pipe").read_exact(&mut [0])?;
    let path = |name: &str| format!("/proc/{}/{name}", holder.id());
    let status = fs::read_to_string(path("status"))?;
    let groups = status.lines().filter_map(|line| line.strip_prefix("Groups:"));
    let groups: String = groups
        .flat_map(str::split_whitespace)
        .map(|group| format!("{group} {group} 1\n"))
        .collect();
    fs::write(path("uid_map"), format!("{user} {user} 1\n{}\n", servers_line()))?;
    fs::write(path("gid_map"), format!("{groups}{GROUP_ID} {GROUP_ID} 1\n"))?;
    File::open(path("ns/user"))
}

fn servers_line() -> String {
    format!("{0} {0} {1}", USER_IDS.start, USER_IDS.len())
}

fn maps_servers(process: &str) -> bool {
    let is_servers_line = |line: &str| line.split_whitespace().eq(servers_line().split(' '));
    // The file is missing if the process has exited, or if the kernel has no user namespaces.
    fs::read_to_string(format!("/proc/{process}/uid_map")).is_ok_and(|map| map.lines().any(is_servers_line))
}

/// Whether a process is in such a namespace.
pub fn contains(pid: u32) -> bool {
    maps_servers(&pid.to_string())
}

/// Whether this process is in such a namespace. Do not call it before [`enter`], because the answer is cached.
pub fn is_entered() -> bool {
    static IS_ENTERED: LazyLock<bool> = LazyLock::new(|| maps_servers("self"));
    *IS_ENTERED
}

/// Moves this process into a namespace. The programs that it starts inherit [`MANAGEMENT`]. It must have only one thread.
pub fn enter(namespace: &File) -> io::Result<()> {
    thread::move_into_link_name_space(namespace.as_fd(), Some(LinkNameSpaceType::User))?;
    // Servers inherit the supplementary groups, such as `ssl-cert`, but must not be in the daemons' own.
    let mut groups = getgroups()?;
    groups.retain(|group| *group != getegid());
    thread::set_thread_groups(&groups)?;
    set_capabilities(MANAGEMENT, MANAGEMENT)?;
    for capability in MANAGEMENT {
        thread::configure_capability_in_ambient_set(capability, true)?;
    }
    Ok(())
}

/// Gives up all other capabilities, and passes none on to other programs. The process must have only one thread.
pub fn keep_only(capabilities: CapabilitySet) -> io::Result<()> {
    set_capabilities(capabilities, CapabilitySet::empty())
}

/// Makes this thread and its future threads respect write permissions, such as those of a read-only backup folder.
pub fn respect_write_permissions() -> io::Result<()> {
    let mut sets = thread::capabilities(None)?;
    sets.effective.remove(CapabilitySet::DAC_OVERRIDE);
    Ok(thread::set_capabilities(None, sets)?)
}

/// Suspends [`respect_write_permissions`] while `work` deletes the files of a server.
pub fn overriding_write_permissions<T>(work: impl FnOnce() -> T) -> io::Result<T> {
    if !is_entered() {
        return Ok(work());
    }
    let before = thread::capabilities(None)?;
    thread::set_capabilities(
        None,
        CapabilitySets {
            effective: before.permitted,
            ..before
        },
    )?;
    let result = work();
    thread::set_capabilities(None, before)?;
    Ok(result)
}

fn set_capabilities(own: CapabilitySet, inheritable: CapabilitySet) -> io::Result<()> {
    let sets = CapabilitySets {
        effective: own,
        permitted: own,
        inheritable,
    };
    Ok(thread::set_capabilities(None, sets)?)
}
