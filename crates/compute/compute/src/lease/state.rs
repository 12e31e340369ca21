//! The state of one epoch's lease, which the main thread and the renewal thread share.
//!
//! Invariant: the lease is released only after the server's deadline has been withdrawn, and is never extended afterwards.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use lease_deadline::now;
use tokio::sync::{Notify, watch};
use units::{Epoch, VolumeId};
use volume::clock::VolumeClock;
use volume::lease::LeaseHolder;
use wire_format::Member;
use wire_format::lease::Grant;

use super::file::LeaseFile;
use crate::system::{set_clock_offset_us, wall_clock_us};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Phase {
    /// The volume is being recovered. A server that already runs is a reader's, and needs no lease.
    Acquiring,
    /// The server obeys the deadline.
    Held,
    Ended,
}

pub(super) struct State {
    pub(super) phase: Phase,
    pub(super) holder: LeaseHolder,
    pub(super) clock: VolumeClock,
    pub(super) file: LeaseFile,
    /// The deadline that this epoch last wrote to the file.
    pub(super) published: Option<Duration>,
    pub(super) main_thread_seen_at: Duration,
    pub(super) replaced_by: Option<Epoch>,
    pub(super) failure: Option<String>,
}

pub(super) struct Shared {
    pub(super) volume: VolumeId,
    pub(super) epoch: Epoch,
    pub(super) state: Mutex<State>,
    /// The segments to renew with. `None` once the lease has ended.
    pub(super) members: watch::Sender<Option<Vec<Member>>>,
    /// Wakes the main thread while it acquires the lease.
    pub(super) answered: Notify,
}

impl Shared {
    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn note_grant(&self, member: &Member, requested_at: Duration, grant: &Grant) {
        let (wall_us, now) = (wall_clock_us(), now());
        let state = &mut *self.state();
        state
            .holder
            .note_grant(member.segment, requested_at, grant.is_exclusive);
        let node = (member.zone, member.node.clone());
        state.clock.note_grant(now, wall_us, now - requested_at, node, grant);
        self.publish(state);
        self.answered.notify_one();
    }

    /// Gives the server the current deadline, and the process the volume's time.
    pub(super) fn publish(&self, state: &mut State) {
        if state.phase == Phase::Held {
            self.write(state, state.holder.deadline());
            if let Some(offset_us) = state.clock.adjust(now()) {
                set_clock_offset_us(offset_us);
            }
        }
    }

    /// Withdraws the deadline, and has the renewal thread release the grants.
    pub(super) fn end(&self, replaced_by: Option<Epoch>) {
        let state = &mut *self.state();
        if state.published.is_some() {
            self.write(state, Duration::ZERO);
        }
        state.phase = Phase::Ended;
        state.replaced_by = state.replaced_by.or(replaced_by);
        self.members.send_replace(None);
        self.answered.notify_one();
    }

    fn write(&self, state: &mut State, deadline: Duration) {
        if state.published.replace(deadline) != Some(deadline)
            && let Err(error) = state.file.write(deadline, self.epoch, self.volume)
        {
            state.failure = Some(format!("cannot write its deadline: {error}"));
        }
    }
}
