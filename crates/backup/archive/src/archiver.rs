//! Keeps an archive up to date, a small step at a time. Any step may fail, and is then taken again.
//!
//! Invariants:
//! - The hold is at or below what the newest manifest, and the increments under way beside, leave to be fetched.
//! - No long increment takes a step while an ordinary one is under way.
//! - If the newest state cannot be restored, the next increment is a base.

mod maintenance;
mod manifests;
mod reencryption;

use std::collections::BTreeMap;

use object_store::Store;
use timeline::Path;
use units::{Lsn, Position};

use crate::catalog::Catalog;
use crate::check::Scope;
use crate::contents;
use crate::envelope::Object;
use crate::error::ArchiveError;
use crate::format::{Increment, Manifest, ObjectName, Settings, Snapshot};
use crate::keys::Keys;
use crate::limits::{IDLE_US_MAX, Limits};
use crate::objects;
use crate::plan::Wanted;
use crate::snapshots;
use crate::source::Source;
use crate::succession::{Next, Succession};
use crate::transfer::Transfer;
use maintenance::Maintenance;
pub use reencryption::EncryptionProgress;
use reencryption::Reencryption;

/// What an archiver does. The others go on while one of them fails.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Task {
    /// Adds what is new.
    Increment,
    /// Makes long increments and further bases beside those.
    Consolidate,
    /// Removes what nothing names.
    Sweep,
    /// Runs one routine integrity check.
    Check,
    /// Runs the check that [`Archiver::request_verification`] has asked for.
    Verify,
    /// Replaces the objects that lack the active key. It is complete only after a [`Task::Sweep`].
    Reencrypt,
}

/// How far a task is after a step.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Progress {
    /// It has more to do now.
    GoesOn,
    /// It continues when a scan from [`Archiver::take_scans`] has run.
    Waits,
    /// It has nothing more to do.
    Done,
}

/// The one writer of an archive.
pub struct Archiver {
    keep_us: u64,
    limits: Limits,
    /// `None`: the store has to be read.
    catalog: Option<Catalog>,
    /// The catalog from before the store changed unexpectedly, until the store has been read again.
    previous: Option<Catalog>,
    revision: u64,
    /// The newest readable manifest. It is below the catalog's number if later ones were lost.
    stored_manifest: u64,
    first_token: Option<u64>,
    /// The number of the newest damage report.
    damage_report: u64,
    has_unwritten_damage: bool,
    increment: Option<Transfer>,
    /// In the order in which they began: their levels fall.
    consolidations: Vec<Transfer>,
    /// A manifest that may or may not be in the store.
    offered: Option<Manifest>,
    /// It has written a manifest: none of an earlier process can arrive any more.
    has_written: bool,
    /// The next increment is to have a manifest even if nothing is new.
    wants_manifest: bool,
    /// Where the floor was told to wait.
    held: Option<Position>,
    maintenance: Maintenance,
    /// The work of [`Task::Verify`].
    verification: Option<Scope>,
    /// The last time at which the archive was seen to have everything.
    quiet_us: u64,
    succession: Succession,
    /// As of the beginning of the step; `None` if the cluster is not encrypted.
    keys: Option<Keys>,
    /// The settings of the last increment. The digest of an encrypted object does not show whether they have changed.
    last_settings: Option<(ObjectName, Settings)>,
    reencryption: Reencryption,
}

impl Archiver {
    /// One that keeps every time of the last `keep_us`.
    pub fn new(keep_us: u64, limits: Limits) -> Archiver {
        Archiver {
            keep_us,
            limits,
            catalog: None,
            previous: None,
            revision: 0,
            stored_manifest: 0,
            first_token: None,
            damage_report: 0,
            has_unwritten_damage: false,
            increment: None,
            consolidations: Vec::new(),
            offered: None,
            has_written: false,
            wants_manifest: false,
            held: None,
            maintenance: Maintenance::default(),
            verification: None,
            quiet_us: 0,
            succession: Succession::default(),
            keys: None,
            last_settings: None,
            reencryption: Reencryption::default(),
        }
    }

    /// Changes how much history it keeps.
    pub fn set_keep_us(&mut self, keep_us: u64) {
        self.keep_us = keep_us;
    }

    /// Whether the repository can be restored, and has this much history or all that it keeps.
    pub fn covers(&self, now_us: u64, period_us: u64) -> bool {
        self.catalog.as_ref().is_some_and(|catalog| {
            let since_us = catalog.retained_since(now_us, period_us.min(self.keep_us), &self.limits);
            !catalog.needs_base() && catalog.spans().first().is_some_and(|span| span.from_us <= since_us)
        })
    }

    /// The archive, once it was read.
    pub fn catalog(&self) -> Option<&Catalog> {
        self.catalog.as_ref()
    }

    /// The last time at which the archive was seen to have everything.
    pub fn quiet_us(&self) -> u64 {
        self.quiet_us
    }

    /// A number that changes whenever the catalog does.
    pub fn revision(&self) -> u64 {
        self.revision
    }

    /// Bytes of a base that is under way, if one is.
    pub fn base_bytes(&self) -> Option<u64> {
        let mut transfers = self.increment.iter().chain(&self.consolidations);
        transfers.find(|one| one.after == Position::ZERO).map(Transfer::bytes)
    }

    /// The next increment is to have a manifest even if nothing is new: somebody wants the store itself to say so.
    pub fn want_manifest(&mut self) {
        self.wants_manifest = true;
    }

    /// One step of a task: about one object.
    pub fn step(&mut self, task: Task, store: &dyn Store, source: &mut dyn Source) -> Result<Progress, ArchiveError> {
        let stepped = self.settle(store, source).and_then(|()| match task {
            Task::Increment => self.step_increment(store, source),
            Task::Consolidate => self.step_beside(store, source),
            Task::Sweep => self.step_sweep(store, source),
            Task::Check => self.step_check(store, source),
            Task::Verify => self.step_verify(store, source),
            Task::Reencrypt => self.step_reencrypt(store, source),
        });
        match (&stepped, task) {
            (Err(ArchiveError::Overtaken { .. }), Task::Increment) => {
                (self.increment, self.maintenance.is_swept) = (None, false);
                self.succession.note_failure();
            }
            (Err(ArchiveError::Overtaken { through, .. }), _) => {
                self.drop_beside(|transfer| transfer.through.position.lsn <= *through);
            }
            (Err(ArchiveError::Source(_)), _) => self.drop_what_was_left(source),
            _ => {}
        }
        self.check();
        stepped
    }

    /// What was under way of a volume that a backtrack has left begins anew, if at all. If the look fails, a later one tells.
    fn drop_what_was_left(&mut self, source: &mut dyn Source) {
        let Ok(look) = source.look() else { return };
        self.succession.note_failure();
        let is_left = |transfer: &Transfer| transfer.look.volume != look.volume;
        if self.increment.take_if(|transfer| is_left(transfer)).is_some() {
            self.maintenance.is_swept = false;
        }
        self.drop_beside(is_left);
    }

    /// The next sweep removes what they have uploaded.
    fn drop_beside(&mut self, is_lost: impl Fn(&Transfer) -> bool) {
        if self.consolidations.iter().any(&is_lost) {
            self.consolidations.retain(|transfer| !is_lost(transfer));
            self.maintenance.is_swept = false;
        }
    }

    fn known(&self) -> &Catalog {
        self.catalog.as_ref().expect("every step begins by reading it")
    }

    fn next_number(&self) -> u64 {
        self.known().manifest.number + 1
    }

    /// The objects that a later manifest is to name.
    fn uploaded(&self) -> impl Iterator<Item = &ObjectName> {
        let transfers = self.increment.iter().chain(&self.consolidations);
        transfers
            .flat_map(|transfer| &transfer.data)
            .chain(self.reencryption.replacements.values())
    }

    /// Tells the floor to wait for what lies above `cut`, and for the increments under way beside.
    fn hold(&mut self, source: &mut dyn Source, path: &Path, cut: Position) -> Result<(), ArchiveError> {
        let ends = self.consolidations.iter().map(|transfer| transfer.through.position.lsn);
        let lowest = ends.fold(cut.lsn, Lsn::min);
        let hold = path.position_of(source.log_needed_from(lowest));
        if self.held != Some(hold) {
            source.hold(hold)?;
            self.held = Some(hold);
        }
        Ok(())
    }

    fn step_increment(&mut self, store: &dyn Store, source: &mut dyn Source) -> Result<Progress, ArchiveError> {
        if self.increment.is_none() {
            self.increment = self.begin_increment(source)?;
        }
        let number = self.next_number();
        let Some(transfer) = &mut self.increment else {
            return Ok(Progress::Done);
        };
        transfer.advance(store, source, number, &self.limits, self.keys.as_ref())?;
        let Some(transfer) = self.increment.as_ref().filter(|transfer| transfer.is_done()) else {
            return Ok(Progress::GoesOn);
        };
        let has_more = transfer.has_more(&self.limits) || self.succession.looks_back();
        let settings = source.settings()?;
        let increment = self.finish(transfer, &settings, store, source)?;
        self.last_settings = Some((increment.settings.clone(), settings));
        let (path, end) = (increment.path.clone(), increment.through.position);
        self.offer(source, Some(increment), |_| ())?;
        (self.increment, self.wants_manifest) = (None, false);
        self.commit(store, source)?;
        self.hold(source, &path, end)?;
        let has_more = has_more || self.known().needs_base();
        Ok(if has_more { Progress::GoesOn } else { Progress::Done })
    }

    fn begin_increment(&mut self, source: &mut dyn Source) -> Result<Option<Transfer>, ArchiveError> {
        if self.held.is_none() && self.known().last().is_none() {
            // Before the look that the first copy begins with.
            let look = source.look()?;
            self.hold(source, &look.path, look.path.position_of(look.durable))?;
        }
        let (seen_us, last) = (source.now_us(), self.known().last().cloned());
        let needs_base = self.known().needs_base();
        let Next { look, seam } = self.succession.next(source, last.as_ref().filter(|_| !needs_base))?;
        self.drop_beside(|transfer| transfer.look.volume != look.volume);
        let after = if needs_base {
            Position::ZERO
        } else {
            self.known().reach(&look.path)
        };
        if after != Position::ZERO {
            self.hold(source, &look.path, after)?;
        } else if self.held.is_none() {
            // Once only: the writer hears of it late, and would pass a hold that moves with every attempt.
            self.hold(source, &look.path, look.path.position_of(look.durable))?;
        }
        let is_other_volume = last.as_ref().is_some_and(|last| last.volume != look.volume);
        // The reign that has sealed a left volume wrote nothing.
        let mut starts = look.path.branches().iter().rev().map(|branch| branch.parent.lsn);
        let start = starts.find(|start| *start < look.durable || !self.succession.looks_back());
        // A secondary region's volume has log of its own below its last timeline, which stays empty while the primary is idle.
        let start = start
            .filter(|start| *start < look.durable)
            .or(seam)
            .or(start)
            .unwrap_or_default();
        if is_other_volume && look.durable <= start {
            return Err(ArchiveError::Source(
                "the writer has not begun since the backtrack".to_owned(),
            ));
        }
        // The first increment of a volume reaches that volume's own log: the times begin anew there.
        let beyond = if is_other_volume { start } else { Lsn::ZERO };
        let parallel_since_us = match &last {
            Some(last) if is_other_volume && source.is_parallel_since(last.until_us)? => Some(last.until_us),
            _ => None,
        };
        if let Some(mut transfer) = Transfer::begin(
            source,
            (look.clone(), seen_us),
            after,
            beyond,
            parallel_since_us,
            &self.limits,
        )? {
            transfer.is_at_seam = seam == Some(after.lsn);
            return Ok(Some(transfer));
        }
        if self.succession.looks_back() {
            self.succession.give_up();
            return self.begin_increment(source);
        }
        let Some(last) = last.filter(|last| last.through.position == after) else {
            return Err(ArchiveError::Source(
                "no storage node knows of a durable flush yet".to_owned(),
            ));
        };
        if look.is_quiet && look.durable == after.lsn {
            self.quiet_us = seen_us;
        }
        let is_due = self.wants_manifest || last.until_us.saturating_add(IDLE_US_MAX) < self.quiet_us;
        let is_due = is_due || !self.is_stored_as(&source.settings()?, &last.settings);
        Ok(is_due.then(|| Transfer::of(look, seen_us, after, last.through, BTreeMap::new())))
    }

    /// Whether the object has these settings, under the active key.
    fn is_stored_as(&self, settings: &Settings, object: &ObjectName) -> bool {
        match (&self.keys, &self.last_settings) {
            (None, _) => object.digest == objects::digest(&settings.encode()),
            (Some(keys), Some((name, last))) => {
                name == object && last == settings && object.key() == Some(keys.active())
            }
            (Some(_), None) => false,
        }
    }

    fn finish(
        &self,
        transfer: &Transfer,
        settings: &Settings,
        store: &dyn Store,
        source: &mut dyn Source,
    ) -> Result<Increment, ArchiveError> {
        let (last, number) = (self.known().last(), self.next_number());
        // A base stands on nothing of earlier increments.
        let is_same =
            |last: &&Increment| transfer.after != Position::ZERO && self.is_stored_as(settings, &last.settings);
        let settings = match last.filter(is_same) {
            Some(last) => last.settings.clone(),
            None => contents::write_settings(store, (number, source.random()?), settings, self.keys.as_ref())?,
        };
        transfer.finish(store, source, number, (last, settings))
    }

    /// The shortest increment goes first, so that chains stay short while a base takes hours.
    fn step_beside(&mut self, store: &dyn Store, source: &mut dyn Source) -> Result<Progress, ArchiveError> {
        if self.increment.is_none() {
            self.begin_beside(source)?;
        }
        let may_go_on = |transfer: &Transfer| self.increment.is_none() || transfer.level == Increment::BASE_LEVEL;
        let Some(place) = self.consolidations.iter().rposition(may_go_on) else {
            return Ok(Progress::Done);
        };
        let number = self.next_number();
        self.consolidations[place].advance(store, source, number, &self.limits, self.keys.as_ref())?;
        if self.consolidations[place].is_done() {
            let increment = self.finish(&self.consolidations[place], &source.settings()?, store, source)?;
            self.offer(source, Some(increment), |_| ())?;
            self.consolidations.remove(place);
            self.commit(store, source)?;
        }
        Ok(Progress::GoesOn)
    }

    /// It ends where the last increment does: the floor waits there, so the later ones can stand on it.
    fn begin_beside(&mut self, source: &mut dyn Source) -> Result<(), ArchiveError> {
        let catalog = self.known();
        let since_us = catalog.retained_since(source.now_us(), self.keep_us, &self.limits);
        let under_way = self
            .consolidations
            .last()
            .map(|last| (last.level, last.through.position));
        let Some((wanted, last)) = catalog
            .wanted_beside(&self.limits, since_us, under_way)
            .zip(catalog.last())
        else {
            return Ok(());
        };
        let look = source.look()?;
        if look.volume == last.volume && !catalog.needs_base() {
            let transfer = Transfer::consolidations(source, look, wanted, last.through)?;
            self.consolidations.push(transfer);
        }
        Ok(())
    }

    /// Keeps the newest cut under a name. After an error of the store the snapshot may still come to be.
    pub fn create_snapshot(
        &mut self,
        name: &str,
        store: &dyn Store,
        source: &mut dyn Source,
    ) -> Result<Snapshot, ArchiveError> {
        self.settle(store, source)?;
        let catalog = self.known();
        snapshots::require_room(catalog, name)?;
        if catalog.needs_base() {
            return Err(catalog.first_loss());
        }
        let plan = catalog.plan(store, &Wanted::Newest)?;
        let object: ObjectName = objects::write(store, (self.next_number(), source.random()?), &plan.encode())?;
        let at_us = catalog.last().map_or(plan.cut.at_us, |last| last.until_us);
        let snapshot = Snapshot::of(name, at_us, &plan, object);
        self.offer(source, None, |manifest| manifest.snapshots.push(snapshot.clone()))?;
        self.commit(store, source).map(|()| snapshot)
    }

    /// Forgets a snapshot; the next sweep removes what only it named.
    pub fn remove_snapshot(
        &mut self,
        name: &str,
        store: &dyn Store,
        source: &mut dyn Source,
    ) -> Result<(), ArchiveError> {
        self.settle(store, source)?;
        self.known().snapshot(name)?;
        self.offer(source, None, |manifest| {
            manifest.snapshots.retain(|one| one.name != name)
        })?;
        self.commit(store, source)
    }

    /// Panics if an invariant does not hold.
    fn check(&self) {
        let Some(catalog) = &self.catalog else {
            assert!(self.offered.is_none() && self.increment.is_none() && self.consolidations.is_empty());
            return;
        };
        if let Some(manifest) = &self.offered {
            assert_eq!(manifest.number, catalog.manifest.number + 1, "manifests have no holes");
        }
        assert!(self.consolidations.is_sorted_by(|one, next| next.level < one.level));
        if let (Some(oldest), Some(held)) = (self.consolidations.first(), self.held) {
            assert!(held.lsn <= oldest.through.position.lsn, "the floor waits for it");
        }
    }
}
