//! The server of the one cluster that this process serves.

use std::ffi::OsStr;
use std::io;
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

use rustix::fs::{Gid, Mode, OFlags, Uid};
use rustix::process::{getegid, geteuid};
use rustix::thread::{self, CapabilitySet, CapabilitySets};

use crate::acl::{self, Grantee, Permission};
use crate::ids::{GROUP_ID, ServerUser};
use crate::namespace::SETPRIV;
use crate::{ownership, requests};

/// Environment variables whose names contain one of these configure the daemons or may hold a credential.
const PRIVATE_VARIABLES: [&str; 8] = [
    "AWS_",
    "BOREALIS_",
    "VAULT_",
    "_PROXY",
    "_PWD",
    "PASSWORD",
    "SECRET",
    "TOKEN",
];

static ISOLATION: OnceLock<Isolation> = OnceLock::new();

/// Whether the server runs as a user of its own.
pub enum Isolation {
    /// It does.
    On {
        /// That user.
        user: ServerUser,
        /// Where the server sends its [`requests`].
        socket: PathBuf,
        /// Implements [`share_settings`].
        share_settings: Box<dyn Fn() -> io::Result<()> + Send + Sync>,
    },
    /// It runs as the daemons' user, for this reason.
    Off(String),
}

/// Called once, when an instance process or a proxy starts.
pub fn set_isolation(isolation: Isolation) {
    assert!(ISOLATION.set(isolation).is_ok(), "a process serves one cluster");
}

/// What [`set_isolation`] has set.
pub fn isolation() -> Option<&'static Isolation> {
    ISOLATION.get()
}

/// The server's user, if it is isolated.
pub fn user() -> Option<ServerUser> {
    match isolation()? {
        Isolation::On { user, .. } => Some(*user),
        Isolation::Off(_) => None,
    }
}

/// Lets the server read its settings files as they are now. A file that was created or replaced is private until then.
pub fn share_settings() -> io::Result<()> {
    match isolation() {
        Some(Isolation::On { share_settings, .. }) => share_settings(),
        _ => Ok(()),
    }
}

/// Gives the server access to a file of the daemons. The server must not control the path.
pub fn allow(path: &Path, permission: Permission) -> io::Result<()> {
    user().map_or(Ok(()), |user| acl::grant(path, Grantee::Server(user), permission))
}

/// Calls [`ownership::give_to_server`].
pub fn hand_over(path: &Path) -> io::Result<()> {
    user().map_or(Ok(()), |user| ownership::give_to_server(path, user))
}

/// Calls [`ServerUser::verify_peer`].
pub fn verify_peer(socket: impl AsFd) -> io::Result<()> {
    user().map_or(Ok(()), |user| user.verify_peer(socket))
}

/// A command that runs a program as the server's user, as a direct child, without capabilities or a way to gain any.
pub fn command(program: impl AsRef<OsStr>) -> Command {
    let Some(Isolation::On { user, socket, .. }) = isolation() else {
        return Command::new(program);
    };
    let mut command = Command::new(SETPRIV);
    command
        .args([format!("--reuid={}", user.id()), format!("--regid={GROUP_ID}")])
        .args(["--keep-groups", "--inh-caps=-all", "--no-new-privs", "--"])
        .arg(program);
    for (name, _) in std::env::vars_os() {
        let uppercase = name.to_string_lossy().to_uppercase();
        if PRIVATE_VARIABLES.iter().any(|part| uppercase.contains(part)) {
            command.env_remove(name);
        }
    }
    command.env(requests::SOCKET_VARIABLE, socket);
    command
}

/// The same with `LD_PRELOAD`, which must not apply to the program that changes the user.
pub fn command_with_preload(program: impl AsRef<OsStr>, library: &str) -> Command {
    let mut command = command("/usr/bin/env");
    command.arg(format!("LD_PRELOAD={library}")).arg(program);
    command
}

/// Runs `work` with the server's file permissions, so that a link of the server leads nowhere that the server could not go, and
/// new files belong to the server. Other threads are not affected, except those that `work` starts. It must not start a program.
pub fn impersonate<T>(work: impl FnOnce() -> T) -> T {
    let _own = user().map(|user| OwnCredentials::exchange(user).expect("an instance process may act as its server"));
    work()
}

/// Restores the credentials of a thread when it is dropped.
struct OwnCredentials {
    user: Uid,
    group: Gid,
    capabilities: CapabilitySets,
}

impl OwnCredentials {
    /// The real and saved IDs stay, so the server can neither signal nor trace the thread.
    fn exchange(server: ServerUser) -> io::Result<OwnCredentials> {
        let own = OwnCredentials {
            user: geteuid(),
            group: getegid(),
            capabilities: thread::capabilities(None)?,
        };
        let without_effect = CapabilitySets {
            effective: CapabilitySet::empty(),
            ..own.capabilities
        };
        set_effective(Uid::from_raw(server.id()), Gid::from_raw(GROUP_ID), without_effect)?;
        Ok(own)
    }
}

impl Drop for OwnCredentials {
    fn drop(&mut self) {
        set_effective(self.user, self.group, self.capabilities).expect("a thread may return to its real IDs");
    }
}

fn set_effective(user: Uid, group: Gid, capabilities: CapabilitySets) -> io::Result<()> {
    thread::set_thread_res_gid(None, group, None)?;
    thread::set_thread_res_uid(None, user, None)?;
    Ok(thread::set_capabilities(None, capabilities)?)
}

/// A file without a name, for the servers that start while this value lives. They may not open a daemon's `/proc/PID/fd`.
pub struct InheritedFile {
    path: String,
    _descriptor: Option<OwnedFd>,
}

impl InheritedFile {
    /// If this process cannot open `path` either, the server gets that path and reports the error.
    pub fn new(path: String) -> InheritedFile {
        let descriptor = user().and_then(|_| rustix::fs::open(&path, OFlags::PATH, Mode::empty()).ok());
        InheritedFile {
            path: descriptor
                .as_ref()
                .map_or(path, |file| format!("/proc/self/fd/{}", file.as_raw_fd())),
            _descriptor: descriptor,
        }
    }

    /// Where the server opens it.
    pub fn path(&self) -> &str {
        &self.path
    }
}
