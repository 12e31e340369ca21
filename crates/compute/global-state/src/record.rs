//! One region's record of a global database, and the decisions that follow from it.
//!
//! Invariants:
//! - The results of [`Record::begin`] and [`Record::hand_over`] count only once they are stored, on condition that their epoch is
//!   still the cluster's latest. No earlier epoch can have appended above the recovered end by then, and no later one exists.
//!   This also applies to a result that leaves the record unchanged.
//! - The volume's history changes only before the first flush of an epoch, so an epoch's log belongs to one history.

use serde::{Deserialize, Serialize};
use units::{Epoch, Lsn, VolumeId};

use crate::config::REGIONS_MAX;
use crate::history::{History, Term};
use crate::members::{Member, Settings, Shared};
use crate::serialization::text;

/// A change of the primary that an operator has requested in this region.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Intent {
    /// This region stops writing, and the named one continues without loss.
    Switchover(String),
    /// This region becomes the primary with the log that it has.
    Failover,
}

/// Commits that a failover has left out, and the clone that keeps them.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Surplus {
    /// The name of the clone.
    pub cluster: String,
    /// The global database has the same log up to here.
    #[serde(with = "text")]
    pub after: Lsn,
    /// The end of the surplus log.
    #[serde(with = "text")]
    pub through: Lsn,
}

/// The receiver's request to the agent for a clone with the surplus. The volume keeps its log until that clone exists.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SurplusRequest {
    /// The volume whose log has diverged.
    #[serde(with = "text")]
    pub volume: VolumeId,
    /// See [`Surplus::after`].
    #[serde(with = "text")]
    pub after: Lsn,
    /// See [`Surplus::through`].
    #[serde(with = "text")]
    pub through: Lsn,
    /// The cluster ID of the clone. The agent records it before it creates the clone.
    pub clone_id: Option<String>,
    /// The clone has its volume, and [`Record::surplus`] names it.
    pub is_fulfilled: bool,
    /// Why the agent's last attempt has failed.
    pub problem: Option<String>,
}

/// A volume that is being seeded, and the history of its log.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct Seed {
    #[serde(with = "text")]
    volume: VolumeId,
    history: History,
}

/// The outcome of a volume recovery.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Opened {
    /// The cluster's volume.
    pub volume: VolumeId,
    /// The epoch that has recovered it.
    pub epoch: Epoch,
    /// The end of its log.
    pub end: Lsn,
    /// When the last flush was written.
    pub written_at_us: u64,
}

/// What the holder of an epoch does.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Duty {
    /// It runs the writer.
    Write,
    /// It appends the primary's log.
    Receive,
    /// It appends nothing, and calls [`Record::hand_over`] as the named region advances.
    HandOver(String),
    /// It keeps the volume as a clone, and continues with a fork at this LSN.
    Rewind(Lsn),
    /// It takes another epoch, above this one.
    SkipEpochs(Epoch),
    /// It deletes the record, and runs the writer of a standalone cluster.
    Detach,
}

/// Why a request changes nothing.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[allow(missing_docs, reason = "the messages describe the variants")]
pub enum Refusal {
    #[error("only the primary region, {0}, can do this")]
    NotPrimary(String),
    #[error("{0} is the primary region")]
    IsPrimary(String),
    #[error("the global database has no region {0}")]
    UnknownRegion(String),
    #[error("the global database already has a cluster in the region {0}")]
    RegionExists(String),
    #[error("a global database has at most {REGIONS_MAX} regions")]
    TooManyRegions,
    #[error("another switchover or failover is in progress")]
    Busy,
    #[error("the region {0} is unreachable")]
    Unreachable(String),
    #[error("the region {region} is not ready: {reason}")]
    NotReady { region: String, reason: String },
}

/// The value of `regions/clusters/KEY` in a region's metadata store.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Record {
    /// The name of this region.
    pub region: String,
    /// This cluster's key in [`Shared::members`].
    pub member: String,
    /// What the regions exchange.
    pub shared: Shared,
    /// The history to which the log of this region's volume belongs.
    pub volume_history: History,
    /// The pending request.
    pub intent: Option<Intent>,
    /// The surplus of this region's latest rewind.
    pub surplus: Option<Surplus>,
    /// Present during a rewind.
    pub surplus_request: Option<SurplusRequest>,
    /// The join restores the first volume from a backup, so the receiver does not seed one.
    #[serde(default)]
    pub awaits_backup: bool,
    seed: Option<Seed>,
}

impl Record {
    /// The record of a new member, which `shared` lists.
    pub fn new(region: String, member: String, shared: Shared) -> Record {
        Record {
            region,
            member,
            volume_history: shared.history.clone(),
            shared,
            intent: None,
            surplus: None,
            surplus_request: None,
            awaits_backup: false,
            seed: None,
        }
    }

    /// Whether this region is the primary, as far as it knows.
    pub fn is_primary(&self) -> bool {
        self.shared.history.current().belongs_to(&self.region, &self.member)
    }

    /// Whether this cluster has been removed from the global database.
    pub fn is_removed(&self) -> bool {
        let member = self.shared.members.get(&self.member);
        member.is_some_and(|member| member.is_removed)
    }

    /// Takes in what another member knows. A new term cancels the pending request, which was made without knowledge of it.
    pub fn merge(&mut self, other: &Shared) {
        let rank = self.shared.history.rank();
        self.shared.merge(other);
        let has_lost_target = matches!(&self.intent, Some(Intent::Switchover(to)) if !self.shared.has_region(to));
        if rank < self.shared.history.rank() || has_lost_target {
            self.intent = None;
        }
    }

    /// Decides what an epoch does. The record must have been read after the epoch was taken.
    pub fn begin(&mut self, opened: Opened) -> Duty {
        if let Some(seed) = self.seed.take_if(|seed| seed.volume == opened.volume) {
            self.volume_history = seed.history;
        }
        if self.is_removed() {
            return Duty::Detach;
        }
        if opened.end == Lsn::ZERO {
            // A failover to a volume that has not been seeded would empty every region.
            self.intent.take_if(|intent| *intent == Intent::Failover);
        }
        let latest = self.shared.history.current().epoch;
        let latest = latest.max(self.volume_history.current().epoch);
        if (self.intent.is_some() || self.must_fail_over()) && opened.epoch <= latest {
            return Duty::SkipEpochs(latest);
        }
        if self.must_fail_over() {
            self.begin_term(self.region.clone(), opened.epoch, opened);
        }
        let common_end = self.volume_history.common_end(&self.shared.history);
        // A recovered metadata store may have forgotten that this region has begun its own term.
        let is_own_log = self.is_primary() && self.shared.history.contains(self.volume_history.current().epoch);
        if common_end < opened.end && !is_own_log {
            return Duty::Rewind(common_end);
        }
        self.surplus_request = None;
        self.volume_history = self.shared.history.clone();
        self.steady_duty()
    }

    /// Whether an epoch that writes, receives or hands over may continue to do so.
    pub fn permits(&self, duty: &Duty) -> bool {
        !self.is_removed()
            && !self.must_fail_over()
            && self.volume_history.rank() == self.shared.history.rank()
            && *duty == self.steady_duty()
    }

    /// Completes a switchover if the volume of the region `to` has all the log, durably and in the current `term`.
    /// Returns whether it has. Once that is stored, the switchover can no longer be cancelled.
    pub fn hand_over(&mut self, opened: Opened, to: &str, term: Epoch, durable: Lsn) -> bool {
        let current = self.shared.history.current();
        let is_due = self.permits(&Duty::HandOver(to.to_owned()))
            && current.epoch < opened.epoch
            && (term, durable) == (current.epoch, opened.end);
        if is_due {
            self.begin_term(to.to_owned(), current.failover_epoch, opened);
        }
        is_due
    }

    /// Notes the history of a new volume. It must be stored before that volume becomes the cluster's.
    pub fn plan_seed(&mut self, volume: VolumeId, history: History) {
        self.seed = Some(Seed { volume, history });
    }

    /// Asks the agent for a clone of the volume's log, unless that log was requested before.
    pub fn request_surplus(&mut self, volume: VolumeId, after: Lsn, through: Lsn) {
        self.surplus_request
            .take_if(|request| (request.volume, request.through) != (volume, through));
        self.surplus_request.get_or_insert(SurplusRequest {
            volume,
            after,
            through,
            clone_id: None,
            is_fulfilled: false,
            problem: None,
        });
    }

    /// Records a request. Repeating it, also after its completion, changes nothing.
    pub fn request(&mut self, intent: Intent) -> Result<(), Refusal> {
        if self.intent.as_ref().is_some_and(|pending| *pending != intent) {
            return Err(Refusal::Busy);
        }
        match &intent {
            Intent::Switchover(to) if to == self.shared.primary() => return Ok(()),
            Intent::Switchover(to) => self.require_region(to).and(self.require_primary())?,
            Intent::Failover if self.is_primary() => return Ok(()),
            Intent::Failover => {}
        }
        self.intent = Some(intent);
        Ok(())
    }

    /// Cancels a pending switchover, and returns whether there was one.
    pub fn cancel_switchover(&mut self) -> bool {
        let is_switchover = |intent: &mut Intent| matches!(intent, Intent::Switchover(_));
        self.intent.take_if(is_switchover).is_some()
    }

    /// Admits a member. Repeating it changes nothing.
    pub fn admit(&mut self, id: String, member: Member) -> Result<(), Refusal> {
        self.require_primary()?;
        if self.shared.members.contains_key(&id) {
            return Ok(());
        }
        if self.shared.has_region(&member.region) {
            return Err(Refusal::RegionExists(member.region));
        }
        if REGIONS_MAX <= self.shared.active_members().count() {
            return Err(Refusal::TooManyRegions);
        }
        self.shared.members.insert(id, member);
        Ok(())
    }

    /// Removes a region's cluster. The primary removes any secondary, a secondary only itself, and the primary goes last.
    pub fn remove(&mut self, region: &str) -> Result<(), Refusal> {
        self.require_region(region)?;
        if region != self.region {
            self.require_primary()?;
        } else if self.is_primary() && 1 < self.shared.active_members().count() {
            return Err(Refusal::IsPrimary(region.to_owned()));
        }
        if self.intent.is_some() {
            return Err(Refusal::Busy);
        }
        for member in self.shared.members.values_mut() {
            member.is_removed |= member.region == region;
        }
        Ok(())
    }

    /// Changes the settings.
    pub fn configure(&mut self, change: impl FnOnce(&mut Settings)) -> Result<(), Refusal> {
        self.require_primary()?;
        change(&mut self.shared.settings);
        self.shared.settings.version = self.shared.settings.version.saturating_add(1);
        Ok(())
    }

    fn must_fail_over(&self) -> bool {
        self.intent == Some(Intent::Failover) || self.succeeds_removed_primary()
    }

    /// A removal can race with the switchover or failover that makes the same region the primary. The primary that it has
    /// replaced then takes over again. If that has been removed too, an operator has to accept the loss of a failover.
    fn succeeds_removed_primary(&self) -> bool {
        let best = &self.shared.history;
        let mut replaced = best.previous().into_iter().chain([self.volume_history.current()]);
        self.shared.is_vacant(best.current()) && replaced.any(|term| term.belongs_to(&self.region, &self.member))
    }

    fn steady_duty(&self) -> Duty {
        match &self.intent {
            Some(Intent::Switchover(to)) => Duty::HandOver(to.clone()),
            _ if self.is_primary() => Duty::Write,
            _ => Duty::Receive,
        }
    }

    fn begin_term(&mut self, primary: String, failover_epoch: Epoch, opened: Opened) {
        let own = (primary == self.region).then_some(&self.member);
        let member = own.or(self.shared.member_of(&primary)).cloned();
        self.volume_history = self.volume_history.extended(Term {
            epoch: opened.epoch,
            failover_epoch,
            primary,
            member,
            start: opened.end,
            start_written_at_us: opened.written_at_us,
        });
        assert!(
            self.shared.history.rank() < self.volume_history.rank(),
            "a new term outranks the known ones"
        );
        self.shared.history = self.volume_history.clone();
        self.intent = None;
    }

    fn require_primary(&self) -> Result<(), Refusal> {
        if self.is_removed() {
            return Err(Refusal::UnknownRegion(self.region.clone()));
        }
        let refusal = || Refusal::NotPrimary(self.shared.primary().to_owned());
        self.is_primary().then_some(()).ok_or_else(refusal)
    }

    fn require_region(&self, region: &str) -> Result<(), Refusal> {
        let refusal = || Refusal::UnknownRegion(region.to_owned());
        self.shared.has_region(region).then_some(()).ok_or_else(refusal)
    }
}
