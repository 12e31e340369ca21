//! The state that the key threads share. The lock order is `file_lock`, then `state`, and no I/O happens under `state`.

use std::collections::BTreeMap;
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use cluster_records::identity::new_id;
use cluster_records::layout::Layout;
use control_api::{Error, ErrorCode, fail};
use daemon_clients::keys::protocol::{FOLLOW_TIMEOUT, ViewId};
use daemon_clients::keys::{HeldKeys, KeyFile, KeyState, KeyVersion, Scope, View};
use metadata_store::volumes::VolumeLister;
use supervision::Process;

/// For this long after the agent's start, a daemon's first view waits for the key service, so that it usually starts with its keys.
const START_PATIENCE: Duration = Duration::from_secs(2);
/// How long a running storage node may take to apply a view.
const FOLLOWER_TIMEOUT: Duration = Duration::from_secs(15);

pub(crate) struct Holder {
    pub(crate) home: Layout,
    started_at: Instant,
    /// Serializes the changes of the key file.
    file_lock: Mutex<VolumeLister>,
    state: Mutex<State>,
    changed: Condvar,
}

pub(crate) struct State {
    pub(crate) view: View,
    id: ViewId,
    /// The generation that each follower has applied, by its process ID.
    applied: BTreeMap<u32, u64>,
    /// The versions that have a thread which unwraps them.
    pub(crate) attended: Vec<KeyVersion>,
    /// Rises when credentials arrive, which ends the pause before a retry.
    pub(crate) credentials_count: u64,
}

impl Holder {
    /// A damaged key file is set aside, and rebuilt from the metadata store.
    pub(crate) fn load(home: &Layout) -> Result<Holder> {
        let file = match KeyFile::load(home).map_err(Error::from) {
            Err(error) if error.code == ErrorCode::Corruption => {
                tracing::error!("keys.load: {}", error.message);
                let path = KeyFile::path(home);
                std::fs::rename(&path, path.with_extension("damaged")).context("set the key file aside")?;
                Some(KeyFile::missing())
            }
            file => file?,
        };
        let state = State {
            view: View {
                file,
                ..View::default()
            },
            id: ViewId {
                agent: new_id()?,
                generation: 0,
            },
            applied: BTreeMap::new(),
            attended: Vec::new(),
            credentials_count: 0,
        };
        Ok(Holder {
            home: home.clone(),
            started_at: Instant::now(),
            file_lock: Mutex::default(),
            state: Mutex::new(state),
            changed: Condvar::new(),
        })
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Changes the state, and wakes the threads that wait for it.
    pub(crate) fn change(&self, change: impl FnOnce(&mut State)) {
        let mut state = self.state();
        let before = state.view.clone();
        change(&mut state);
        if state.view != before {
            state.id.generation += 1;
        }
        self.changed.notify_all();
    }

    /// Returns the state once the condition holds, or after the timeout.
    pub(crate) fn wait(&self, timeout: Duration, condition: impl Fn(&State) -> bool) -> MutexGuard<'_, State> {
        let waited = self
            .changed
            .wait_timeout_while(self.state(), timeout, |state| !condition(state));
        waited.unwrap_or_else(PoisonError::into_inner).0
    }

    /// Changes or creates the key file. The daemons see the change only after it is durable.
    pub(crate) fn change_file<T>(
        &self,
        change: impl FnOnce(&mut KeyFile, &mut VolumeLister) -> Result<T>,
    ) -> Result<T> {
        let mut lister = self.file_lock.lock().unwrap_or_else(PoisonError::into_inner);
        let before = self.state().view.file.clone();
        let mut file = before.clone().unwrap_or_default();
        let result = change(&mut file, &mut lister)?;
        if before.as_ref() != Some(&file) || !KeyFile::path(&self.home).exists() {
            file.store(&self.home)?;
            self.change(|state| state.view.file = Some(file));
        }
        Ok(result)
    }

    /// The store's file may be replaced by an older one while the control process is down.
    pub(crate) fn forget_descriptors(&self) {
        *self.file_lock.lock().unwrap_or_else(PoisonError::into_inner) = VolumeLister::default();
    }

    /// The view after the one that a follower has applied.
    pub(crate) fn next_view(
        &self,
        scope: &Scope,
        pid: u32,
        applied: Option<ViewId>,
        keys: &HeldKeys,
    ) -> (ViewId, View) {
        let state = match applied {
            None => self.wait(
                START_PATIENCE.saturating_sub(self.started_at.elapsed()),
                State::has_tried_all,
            ),
            Some(applied) => {
                self.change(|state| match applied.agent == state.id.agent {
                    true => drop(state.applied.insert(pid, applied.generation)),
                    false => state.view.keys.add(keys),
                });
                let mut state = self.wait(FOLLOW_TIMEOUT, |state| state.id != applied);
                state.applied.remove(&pid);
                state
            }
        };
        (state.id.clone(), state.view.restricted(scope))
    }

    /// Waits until these daemons have applied the present view. One that starts later begins with it.
    pub(crate) fn await_followers(&self, daemons: &[(String, Process)]) -> Result<()> {
        let generation = self.state().id.generation;
        for (name, process) in daemons {
            let has_applied = |state: &State| Some(&generation) <= state.applied.get(&process.pid());
            if !has_applied(&self.wait(FOLLOWER_TIMEOUT, has_applied)) && process.is_alive() {
                fail!(Unavailable, "{name} is paused or belongs to a release without encryption";
                    "`borealis start {name}` resumes it, and `borealis upgrade` upgrades it");
            }
        }
        Ok(())
    }
}

impl State {
    fn has_tried_all(&self) -> bool {
        let mut owners = self.view.file.iter().flat_map(|file| file.clusters.keys());
        owners.all(|owner| self.view.failure(owner).is_some() || matches!(self.view.cluster(owner), KeyState::Ready(_)))
    }
}
