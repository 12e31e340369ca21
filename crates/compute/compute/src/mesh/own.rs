//! What the epochs of this process report to the mesh, and what the other regions require of them.

use std::rc::Rc;
use std::time::Duration;

use global_state::peer::PublishedVolume;
use global_state::report::{State, Transfer};
use global_state::{Duty, Intent, Opened};
use units::{Epoch, Lsn};
use volume::VolumeDescriptor;

use super::{Known, Mesh};
use crate::config::Site;
use crate::database::ReplayProgress;
use crate::feed::StartingPoints;
use crate::metrics::GLOBAL_RPO_WAITS;
use crate::shipping::Shipping;

/// How often the primary rereads which host has which storage node.
const HOSTS_INTERVAL: Duration = Duration::from_secs(1);

/// What the record requires of a running writer.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Permission {
    Write,
    /// It ends its transactions for a switchover.
    Drain,
    Fenced,
}

impl Mesh {
    /// The volume has been recovered, and its log belongs to `term`.
    pub(crate) fn note_opened(&self, term: Epoch, opened: Opened) {
        {
            let known = &mut *self.known.borrow_mut();
            (known.report.epoch, known.report.term) = (opened.epoch, term);
            known.volume = None;
        }
        self.note_durable(opened.epoch, opened.end, Some(opened.written_at_us));
        self.note_change();
    }

    /// The term of the volume that this process has recovered last.
    pub(crate) fn term(&self) -> Epoch {
        self.known.borrow().report.term
    }

    pub(crate) fn note_writer(&self, starting_points: StartingPoints) {
        self.known.borrow_mut().starting_points = Some(starting_points);
    }

    pub(crate) fn note_end_of_epoch(&self) {
        self.known.borrow_mut().starting_points = None;
        // The readers have lost the feed, so their feedback no longer applies.
        self.topology.participants.borrow_mut().truncate(1);
        self.known.borrow_mut().settings_checks.clear();
        self.note_transfer(None);
        self.note_state(State::Starting, None);
    }

    pub(crate) fn note_state(&self, state: State, problem: Option<String>) {
        self.known.borrow_mut().report.problem = problem;
        if std::mem::replace(&mut self.known.borrow_mut().report.state, state) != state && self.is_member() {
            tracing::info!(?state, "global.state");
            self.status.borrow_mut().activity = activity(state).to_owned();
            self.note_change();
        }
    }

    pub(crate) fn note_transfer(&self, transfer: Option<Transfer>) {
        let before = std::mem::replace(&mut self.known.borrow_mut().report.transfer, transfer);
        if before.map(|transfer| transfer.through) != transfer.map(|transfer| transfer.through) {
            self.note_change();
        }
    }

    /// The epoch's volume at a tick. `is_amended` says that its descriptor has changed.
    pub(crate) fn note_volume(&self, descriptor: &VolumeDescriptor, is_amended: bool, shipping: &Shipping) {
        if self.is_member() {
            self.publish(descriptor, is_amended);
        }
        self.note_shipped(shipping);
    }

    /// A writer calls this before it acknowledges commits, so that no secondary's lag leaves one of them out.
    pub(crate) fn note_shipped(&self, shipping: &Shipping) {
        if self.is_member() {
            self.note_durable(
                shipping.shipper.epoch(),
                shipping.shipper.durable(),
                shipping.durable_written_at_us(),
            );
        }
    }

    /// `written_at_us` is `None` until a flush of this epoch is durable.
    fn note_durable(&self, epoch: Epoch, durable: Lsn, written_at_us: Option<u64>) {
        let (now, mut known) = (self.now(), self.known.borrow_mut());
        let Known { report, progress, .. } = &mut *known;
        let has_advanced = std::mem::replace(&mut report.durable, durable) != durable;
        (report.epoch, report.written_at_us) = (epoch, written_at_us.unwrap_or(report.written_at_us));
        progress.note_durable(now, report.term, durable);
        let primary = known.primary().and_then(|primary| primary.update.as_ref());
        if has_advanced && primary.is_some_and(|primary| primary.report.state == State::HandingOver) {
            self.changes.send_replace(());
        }
    }

    /// Publishes the volume if this region is the primary of its term.
    fn publish(&self, descriptor: &VolumeDescriptor, is_amended: bool) {
        let (now, known) = (self.now(), &mut *self.known.borrow_mut());
        let term = known.report.term;
        let is_primary = known
            .record
            .as_ref()
            .is_some_and(|record| record.is_primary() && record.shared.history.current().epoch == term);
        let current = known.volume.as_ref().filter(|_| !is_amended);
        if !is_primary || (current.is_some() && now < known.published_at + HOSTS_INTERVAL) {
            return;
        }
        known.published_at = now;
        let hosts = self.site().and_then(Site::storage_hosts).unwrap_or_else(|error| {
            tracing::warn!(%error, "global.publish: the last known hosts of the storage nodes are sent");
            known.volume.iter().flat_map(|volume| volume.hosts.clone()).collect()
        });
        if current.is_none_or(|current| current.hosts != hosts) {
            known.volume = Some(Rc::new(PublishedVolume {
                term,
                descriptor: descriptor.to_text(),
                hosts,
            }));
            self.changes.send_replace(());
        }
    }

    /// The position above which other regions still need the log and the page versions.
    pub(crate) fn hold(&self, bytes_max: u64) -> Option<Lsn> {
        self.known.borrow().progress.hold(self.now(), bytes_max)
    }

    /// Whether an epoch that has begun as the writer may go on without a change.
    pub(crate) fn permits_writing(&self) -> bool {
        self.permission() == Permission::Write
    }

    pub(crate) fn is_switching_over(&self) -> bool {
        self.permission() == Permission::Drain
    }

    pub(crate) fn is_rpo_exceeded(&self) -> bool {
        self.known.borrow().is_rpo_exceeded
    }

    /// What the writer may report to its server, or `None` if it is fenced. The RPO does not delay a server that `is_starting`.
    pub(crate) fn acknowledge(
        &self,
        durable: Lsn,
        mut readers: ReplayProgress,
        is_starting: bool,
    ) -> Option<(Lsn, ReplayProgress)> {
        if self.permission() == Permission::Fenced {
            return None;
        }
        let known = &mut *self.known.borrow_mut();
        let Some(record) = &known.record else {
            known.is_rpo_exceeded = false;
            return Some((durable, readers));
        };
        let (now, rpo) = (
            self.now(),
            record
                .shared
                .settings
                .rpo_ms
                .filter(|_| !is_starting)
                .map(Duration::from_millis),
        );
        let is_exceeded = rpo.is_some_and(|rpo| known.progress.is_rpo_exceeded(now, rpo));
        match (std::mem::replace(&mut known.is_rpo_exceeded, is_exceeded), is_exceeded) {
            (false, true) => {
                GLOBAL_RPO_WAITS.increment();
                tracing::info!("global.rpo: commits wait, because no secondary region is within the RPO");
            }
            (true, false) => tracing::info!("global.rpo: commits continue"),
            _ => {}
        }
        readers.feedback = readers.feedback.into_iter().chain(known.progress.feedback(now)).min();
        Some((known.progress.acknowledge(now, rpo, durable), readers))
    }

    fn permission(&self) -> Permission {
        let Some(record) = self.record() else {
            return Permission::Write;
        };
        match &record.intent {
            _ if record.shared.history.current().epoch != self.term() => Permission::Fenced,
            Some(Intent::Switchover(_)) => Permission::Drain,
            _ if record.permits(&Duty::Write) || self.detaches_in_place(&record) => Permission::Write,
            _ => Permission::Fenced,
        }
    }
}

fn activity(state: State) -> &'static str {
    match state {
        State::Starting | State::Writing => "",
        State::HandingOver => "handing over to another region",
        State::Streaming => "receiving the primary region's log",
        State::Disconnected => "waiting for the primary region",
        State::Seeding => "copying the primary region's volume",
        State::CatchingUp => "catching up with the primary region",
        State::Rewinding => "setting its surplus commits aside",
    }
}
