//! Where this host's log is, and how a daemon or a command writes to it.

use std::os::unix::fs::MetadataExt;

use anyhow::{Context, Result};
use audit_log::{Entry, Log};
use cluster_records::hosts::{FIRST_HOST, Hosts};
use cluster_records::layout::Layout;
use rustix::thread::{Gid, Uid, set_thread_groups, set_thread_res_gid, set_thread_res_uid};

/// This host's log.
pub fn log(layout: &Layout) -> Log {
    Log::new(layout.home().directory().join("audit"))
}

/// The name under which this host's log is anchored and listed.
pub fn own_host(layout: &Layout) -> Result<String> {
    Ok(Hosts::load(layout)?.map_or(FIRST_HOST.to_owned(), |hosts| hosts.own))
}

/// Records an entry from a daemon or a command. A daemon only queues it. After an error the entry counts as lost, and the caller
/// should warn and continue.
pub fn record(layout: &Layout, entry: Entry) -> Result<()> {
    if audit_log::is_started() {
        audit_log::record(entry);
        return Ok(());
    }
    // A command leaves no file in a directory that is a copy, of an earlier release, or not a cluster's at all.
    if layout.require_started_here().is_err() {
        return Ok(());
    }
    let log = log(layout);
    let written = as_owner(layout, || {
        Ok(log
            .append(&[entry])
            .or_else(|error| log.count_lost(1).and(Err(error)))?)
    });
    written.with_context(|| format!("write the audit log in {}", log.folder().display()))
}

/// Runs `work` with the rights of the directory's owner. Root must not follow the owner's links, or create files that the daemons
/// cannot write.
pub fn as_owner<T: Send>(layout: &Layout, work: impl FnOnce() -> Result<T> + Send) -> Result<T> {
    if !rustix::process::geteuid().is_root() {
        return work();
    }
    let owner = layout.home().directory().metadata()?;
    let dumpable = rustix::process::dumpable_behavior()?;
    let result = std::thread::scope(|scope| {
        let thread = scope.spawn(|| {
            // On Linux, each thread has its own credentials.
            set_thread_groups(&[])?;
            set_thread_res_gid(Gid::ROOT, Gid::from_raw(owner.gid()), Gid::ROOT)?;
            set_thread_res_uid(Uid::ROOT, Uid::from_raw(owner.uid()), Uid::ROOT)?;
            work()
        });
        thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    });
    // The kernel has cleared this flag, which would close `/proc/PID/fd` to this process's children.
    if dumpable == rustix::process::DumpableBehavior::Dumpable {
        rustix::process::set_dumpable_behavior(dumpable)?;
    }
    result
}
