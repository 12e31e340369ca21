//! The archiver's tasks that scan the store: integrity checks, and the removal of expired objects.

use object_store::Store;
use units::Position;

use super::{Archiver, Progress};
use crate::check::{Check, Findings, Scope};
use crate::error::ArchiveError;
use crate::leases::Leased;
use crate::scan::{Pending, Scan};
use crate::source::Source;
use crate::sweep::{self, Found, Obstacle};

/// Objects that one step removes.
const REMOVALS_AT_ONCE: usize = 16;

/// The state of those tasks.
#[derive(Default)]
pub(super) struct Maintenance {
    /// Nothing has expired since the last search for garbage began.
    pub(super) is_swept: bool,
    /// Nothing calls for a routine check before its regular time.
    pub(super) is_checked: bool,
    /// Where the next routine check continues to read objects.
    pub(super) cursor: u64,
    checked_us: Option<u64>,
    /// Scans that the caller has not taken yet.
    scans: Vec<Scan>,
    sweep: Option<Pending<Found>>,
    check: Option<Pending<Findings>>,
    verification: Option<Pending<Findings>>,
    /// The last one is removed first.
    garbage: Vec<String>,
    leased: Option<Leased>,
    /// What the search that found the garbage had to keep; `None` once all of that garbage is removed.
    kept: Option<Option<Obstacle>>,
}

/// What became of the findings of a check.
#[derive(PartialEq, Eq)]
enum Outcome {
    Unchanged,
    Changed,
    /// They were discarded, and the check has to be repeated.
    Outdated,
}

impl Archiver {
    /// The scans that the caller has to run, after a step has returned [`Progress::Waits`].
    pub fn take_scans(&mut self) -> Vec<Scan> {
        std::mem::take(&mut self.maintenance.scans)
    }

    /// The lease that has postponed the last sweep, if one has.
    pub fn leased(&self) -> Option<&Leased> {
        self.maintenance.leased.as_ref()
    }

    /// When the last routine check ended.
    pub fn checked_us(&self) -> Option<u64> {
        self.maintenance.checked_us
    }

    /// Whether a routine check should begin now: the archive was just opened, or the extent of its damage is uncertain.
    pub fn wants_check(&self) -> bool {
        self.catalog.is_some() && !self.maintenance.is_checked && self.maintenance.check.is_none()
    }

    /// Gives [`super::Task::Verify`] its work, in place of any that it has.
    pub fn request_verification(&mut self, scope: Scope) {
        (self.verification, self.maintenance.verification) = (Some(scope), None);
    }

    pub(super) fn step_check(&mut self, store: &dyn Store, source: &mut dyn Source) -> Result<Progress, ArchiveError> {
        if self.maintenance.check.is_none() {
            self.maintenance.check = Some(self.begin_check(Scope::Routine));
            self.maintenance.is_checked = true;
        }
        let Some(findings) = Pending::poll(&mut self.maintenance.check)? else {
            return Ok(Progress::Waits);
        };
        let cursor = findings.check.cursor;
        if self.finish_check(findings, store, source)? == Outcome::Outdated {
            return Ok(Progress::GoesOn);
        }
        (self.maintenance.cursor, self.maintenance.checked_us) = (cursor, Some(source.now_us()));
        Ok(Progress::Done)
    }

    pub(super) fn step_verify(&mut self, store: &dyn Store, source: &mut dyn Source) -> Result<Progress, ArchiveError> {
        let Some(scope) = &self.verification else {
            return Ok(Progress::Done);
        };
        if self.maintenance.verification.is_none() {
            self.maintenance.verification = Some(self.begin_check(scope.clone()));
        }
        let Some(findings) = Pending::poll(&mut self.maintenance.verification)? else {
            return Ok(Progress::Waits);
        };
        if self.finish_check(findings, store, source)? == Outcome::Unchanged {
            self.verification = None;
            return Ok(Progress::Done);
        }
        // More may be lost, and the newest state may now depend on objects that were not examined.
        self.maintenance.is_checked = false;
        Ok(Progress::GoesOn)
    }

    fn begin_check(&mut self, scope: Scope) -> Pending<Findings> {
        let check = Check {
            scope,
            catalog: self.known().clone(),
            damage_report: self.damage_report,
            cursor: self.maintenance.cursor,
            limits: self.limits,
        };
        let (scan, pending) = Scan::new(|store| check.run(store));
        self.maintenance.scans.push(scan);
        pending
    }

    fn finish_check(
        &mut self,
        findings: Findings,
        store: &dyn Store,
        source: &mut dyn Source,
    ) -> Result<Outcome, ArchiveError> {
        let catalog = self.catalog.as_mut().expect("every step begins by reading it");
        let checked = &findings.check.catalog.manifest;
        if checked.number == catalog.manifest.number
            && (findings.has_later_manifest || findings.stored.manifest.token != checked.token)
        {
            self.close();
            return self.settle(store, source).map(|()| Outcome::Outdated);
        }
        if findings.check.damage_report != self.damage_report || checked.checkpoint != catalog.manifest.checkpoint {
            return Ok(Outcome::Outdated);
        }
        let has_new_snapshot = catalog
            .manifest
            .snapshots
            .iter()
            .any(|one| !checked.snapshots.contains(one));
        let (damage, unreachable, increments_count) = (
            catalog.damage.clone(),
            catalog.unreachable.clone(),
            catalog.increments().len(),
        );
        self.has_unwritten_damage = findings.stored.damage != damage;
        findings.apply(catalog);
        let since_us = source.now_us().saturating_sub(self.keep_us);
        catalog
            .damage
            .rollback
            .take_if(|rollback| rollback.noticed_us < since_us);
        self.has_unwritten_damage |= catalog.damage != damage;
        let has_more_increments = increments_count < catalog.increments().len();
        let has_changed = has_more_increments || catalog.damage != damage || catalog.unreachable != unreachable;
        if has_changed {
            // The check has examined neither of these.
            self.maintenance.is_checked &= !has_more_increments && !has_new_snapshot;
            self.note_changed_damage();
        }
        self.write_damage_report(store, source)?;
        Ok(if has_changed {
            Outcome::Changed
        } else {
            Outcome::Unchanged
        })
    }

    /// Abandons the work that relied on the earlier state of the store.
    pub(super) fn note_changed_damage(&mut self) {
        self.revision += 1;
        (self.maintenance.sweep, self.maintenance.is_swept) = (None, false);
        self.maintenance.garbage.clear();
        self.maintenance.kept = None;
        if self.known().needs_base() {
            self.increment.take_if(|transfer| transfer.after != Position::ZERO);
            self.consolidations.clear();
        }
    }

    pub(super) fn step_sweep(&mut self, store: &dyn Store, source: &mut dyn Source) -> Result<Progress, ArchiveError> {
        // A manifest that an earlier process has offered may name objects that look like garbage.
        if !self.maintenance.is_swept && self.maintenance.sweep.is_none() && self.has_written {
            self.begin_sweep(source.now_us());
        }
        let (number, state) = (self.known().manifest.number, &mut self.maintenance);
        if state.sweep.is_some() {
            match Pending::poll(&mut state.sweep).inspect_err(|_| state.is_swept = false)? {
                None => return Ok(Progress::Waits),
                Some(Found::Lease(leased)) => {
                    (state.leased, state.is_swept) = (Some(leased), false);
                    return Ok(Progress::Done);
                }
                // An archiver that was suspended knows nothing of what later manifests name.
                Some(Found::Garbage { newest_manifest, .. }) if number < newest_manifest => {
                    return Err(self.reopen(store, source));
                }
                Some(Found::Garbage { names, kept, .. }) => {
                    (state.garbage, state.kept, state.leased) = (names, Some(kept), None)
                }
            }
        }
        for _ in 0..REMOVALS_AT_ONCE {
            let Some(name) = state.garbage.last() else { break };
            store.remove(name)?;
            state.garbage.pop();
        }
        let is_done = state.garbage.is_empty() && (state.is_swept || !self.has_written);
        if let Some(kept) = state.kept.take_if(|_| state.garbage.is_empty()) {
            self.finish_sweep(kept, store, source)?;
        }
        Ok(if is_done { Progress::Done } else { Progress::GoesOn })
    }

    /// The garbage of the last search is removed first, so that slow listings cannot starve the removal.
    fn begin_sweep(&mut self, now_us: u64) {
        if !self.maintenance.garbage.is_empty() {
            return;
        }
        self.reencryption.is_last_sweep = self.awaits_last_sweep();
        let under_way: Vec<_> = self.uploaded().cloned().collect();
        let catalog = self.known().clone();
        let (scan, pending) = Scan::new(move |store| sweep::look(store, &catalog, &under_way, now_us));
        self.maintenance.scans.push(scan);
        (self.maintenance.sweep, self.maintenance.is_swept) = (Some(pending), true);
    }
}
