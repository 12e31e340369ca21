//! The read lease of one writer epoch (`docs/internals/protocol.md`).
//!
//! It is in force only on several hosts. On a single host nothing is renewed and nothing waits, but the writer watches for the
//! file that lists the hosts.

mod file;
mod renewal;
mod state;

use std::cell::RefCell;
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::Duration;

use lease_deadline::now;
use node_link::Caller;
use quorum::Membership;
use server_user::acl::Permission;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, timeout_at};
use units::Epoch;
use volume::VolumeDescriptor;
use volume::clock::VolumeClock;
use volume::lease::LeaseHolder;
use wire_format::Member;

use crate::config::{HostsFile, Instance};
use crate::ended::{Ended, broken};
use crate::fleet::{DORMANT_LOOK_PAUSE, Dormancy};
use crate::metrics::LEASE_WAIT_SECONDS;
use crate::shipping::fenced;
use crate::task::Task;
use file::LeaseFile;
use state::{Phase, Shared, State};

pub use file::{path, revoke};
pub use lease_deadline::VARIABLE;

/// How often the main thread reports that it is alive, and checks whether the lease has come into force.
const WATCH_INTERVAL: Duration = Duration::from_millis(500);

/// Dropping it withdraws the server's deadline and releases the grants.
pub(crate) struct Lease {
    shared: Arc<Shared>,
    renewer: Rc<Renewer>,
    _watching: Task,
}

/// Starts the renewal thread when the lease comes into force.
struct Renewer {
    hosts: HostsFile,
    caller: Caller,
    thread: RefCell<Option<JoinHandle<()>>>,
}

/// Creates the file that the instance's servers map. They need no lease until an epoch has acquired one.
pub(crate) fn prepare(instance: &Instance) -> std::io::Result<()> {
    let path = path_of(instance);
    // Surviving processes of an earlier server keep the old file, and with it their own deadline.
    match std::fs::remove_file(&path) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => Err(error),
        _ => {
            let file = LeaseFile::open(&path)?;
            file.write_unlimited()?;
            file.write_is_full(false)?;
            file.write_has_rpo(false)?;
            server_user::allow(&path, Permission::Read)
        }
    }
}

fn path_of(instance: &Instance) -> PathBuf {
    path(&instance.status_socket.with_file_name(""), &instance.name)
}

fn lead_group(descriptor: &VolumeDescriptor) -> (Membership, Vec<Member>) {
    let group = &descriptor.groups[0];
    (
        group.membership(),
        group.all_members().iter().map(|member| member.member()).collect(),
    )
}

impl Lease {
    /// Begins to renew as soon as the epoch is taken, so that a writer that is starting does not seem silent.
    pub(crate) fn request(
        instance: &Instance,
        epoch: Epoch,
        descriptor: &VolumeDescriptor,
        dormancy: Dormancy,
    ) -> Result<Lease, Ended> {
        let (membership, members) = lead_group(descriptor);
        let shared = Arc::new(Shared {
            volume: descriptor.volume,
            epoch,
            state: Mutex::new(State {
                phase: Phase::Acquiring,
                holder: LeaseHolder::new(membership),
                clock: VolumeClock::default(),
                file: LeaseFile::open(&path_of(instance)).map_err(|error| broken("the read lease", &error))?,
                published: None,
                main_thread_seen_at: now(),
                replaced_by: None,
                failure: None,
            }),
            members: watch::Sender::new(Some(members)),
            answered: Notify::new(),
        });
        let renewer = Rc::new(Renewer {
            hosts: instance.hosts.clone(),
            caller: instance.caller.clone(),
            thread: RefCell::default(),
        });
        Ok(Lease {
            shared: shared.clone(),
            renewer: renewer.clone(),
            _watching: Task::spawn(async move {
                loop {
                    renewer.tick(&shared);
                    sleep(WATCH_INTERVAL).await;
                    // A dormant writer has no server that needs a lease, and this wait ends as soon as a resume begins.
                    if !renewer.is_in_force() {
                        dormancy.wait(DORMANT_LOOK_PAUSE).await;
                    }
                }
            }),
        })
    }

    /// After volume recovery, waits until no earlier writer can answer reads. From then on the server obeys the deadline.
    pub(crate) async fn acquire(&self, recovered: &VolumeDescriptor, limit: Duration) -> Result<(), Ended> {
        self.renewer.tick(&self.shared);
        let (membership, members) = lead_group(recovered);
        self.change_members(membership, members)?;
        if !self.renewer.is_in_force() {
            let mut state = self.shared.state();
            state.phase = Phase::Held;
            return state
                .file
                .write_unlimited()
                .map_err(|error| broken("the read lease", &error));
        }
        let began = Instant::now();
        while !self.hold_if_exclusive() {
            self.check()?;
            let answered = timeout_at(began + limit, self.shared.answered.notified()).await;
            answered.map_err(|_| Ended::Broken("no write quorum has granted the read lease".to_owned()))?;
        }
        LEASE_WAIT_SECONDS.observe_duration(began.elapsed());
        tracing::info!(waited = ?began.elapsed(), "lease.acquire");
        self.check()
    }

    fn hold_if_exclusive(&self) -> bool {
        let state = &mut *self.shared.state();
        if state.phase == Phase::Acquiring && state.holder.is_exclusive() {
            state.phase = Phase::Held;
            self.shared.publish(state);
        }
        state.phase == Phase::Held
    }

    /// Group 0 counts other members. The server has the resulting deadline when this returns.
    pub(crate) fn change_members(&self, membership: Membership, members: Vec<Member>) -> Result<(), Ended> {
        {
            let state = &mut *self.shared.state();
            state.holder.change_membership(membership);
            if state.phase != Phase::Ended {
                self.shared.members.send_replace(Some(members));
            }
            if self.renewer.is_in_force() {
                self.shared.publish(state);
            }
        }
        self.check()
    }

    /// Fails once a segment has refused a renewal because of a later epoch, or the lease cannot be enforced.
    pub(crate) fn check(&self) -> Result<(), Ended> {
        let state = self.shared.state();
        match (state.replaced_by, &state.failure) {
            (Some(epoch), _) => Err(fenced(epoch)),
            (None, Some(why)) => Err(broken("the read lease", why)),
            (None, None) => Ok(()),
        }
    }

    /// Tells the server whether it has to refuse growth.
    pub(crate) fn publish_is_full(&self, is_full: bool) -> Result<(), Ended> {
        let written = self.shared.state().file.write_is_full(is_full);
        written.map_err(|error| broken("tell the server whether the volume is full", &error))
    }

    /// Tells the server whether a global database has an RPO.
    pub(crate) fn publish_has_rpo(&self, has_rpo: bool) -> Result<(), Ended> {
        let written = self.shared.state().file.write_has_rpo(has_rpo);
        written.map_err(|error| broken("tell the server whether there is an RPO", &error))
    }

    /// Whether the server may answer reads. `None`: the lease is not in force.
    pub(crate) fn is_held(&self) -> Option<bool> {
        self.shared.state().published.map(|deadline| now() < deadline)
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        self.shared.end(None);
        // The process may exit next, and the release has to leave before that.
        if self.renewer.thread.take().is_some_and(|thread| thread.join().is_err()) {
            tracing::error!("lease.release: the renewal thread has panicked");
        }
    }
}

impl Renewer {
    fn is_in_force(&self) -> bool {
        self.thread.borrow().is_some()
    }

    fn tick(&self, shared: &Arc<Shared>) {
        let state = &mut *shared.state();
        state.main_thread_seen_at = now();
        if !self.is_in_force() && self.hosts.exists() {
            shared.publish(state);
            match renewal::spawn(shared.clone(), self.caller.clone()) {
                Ok(thread) => *self.thread.borrow_mut() = Some(thread),
                Err(error) => state.failure = Some(format!("cannot start its thread: {error}")),
            }
        }
    }
}
