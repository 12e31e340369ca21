//! Reads and changes the region's record in the metadata store.
//!
//! Every change is a compare-and-swap on a record that was just read. A change whose outcome is unknown is therefore either seen by
//! the next one, or fails because of it.

use std::rc::Rc;
use std::time::Duration;

use global_state::Record;
use metadata_store::{ControlError, Outcome};
use tokio::sync::watch;
use units::Epoch;

use super::Mesh;

/// How often a change is attempted while other processes keep changing the record or the cluster.
const ATTEMPTS_MAX: usize = 64;
const RETRY_PAUSE: Duration = Duration::from_millis(200);

impl Mesh {
    /// Rereads the record, and stores what the other regions have sent.
    pub(crate) async fn refresh(&self) -> Result<(), ControlError> {
        self.update(None, |_| ()).await
    }

    /// Changes or deletes the record. With an `epoch`, this succeeds only while that is the cluster's latest.
    pub(crate) async fn update<T>(
        &self,
        epoch: Option<Epoch>,
        mut change: impl FnMut(&mut Option<Record>) -> T,
    ) -> Result<T, ControlError> {
        let _exclusive = self.store_lock.lock().await;
        for _ in 0..ATTEMPTS_MAX {
            let Some(entry) = self.control.global_record().await? else {
                self.adopt(None);
                return Ok(change(&mut None));
            };
            let stored: Record = serde_json::from_str(&entry.value).map_err(invalid)?;
            let mut next = Some(self.merged(stored.clone()));
            let result = change(&mut next);
            next.take_if(|record| self.detaches_in_place(record));
            let is_unchanged = epoch.is_none() && next.as_ref() == Some(&stored);
            if is_unchanged || self.swap(entry.revision, epoch, &stored, next.as_ref()).await? {
                self.adopt(next.map(|record| self.merged(record)));
                return Ok(result);
            }
        }
        Err(ControlError::Failed(
            "the record of the global database keeps changing".to_owned(),
        ))
    }

    pub(super) async fn follow_store(self: Rc<Mesh>, mut revisions: watch::Receiver<Option<u64>>) {
        loop {
            tokio::select! {
                Ok(()) = revisions.changed() => {}
                () = self.unstored.notified() => {}
            }
            let mut is_logged = false;
            while let Err(error) = self.refresh().await {
                if !std::mem::replace(&mut is_logged, true) {
                    tracing::warn!(%error, "global.store: the record is synchronized when the metadata store answers");
                }
                tokio::time::sleep(RETRY_PAUSE).await;
            }
        }
    }

    /// Whether the running writer belongs to the last member, which has been removed. Its log needs no new decision.
    pub(super) fn detaches_in_place(&self, record: &Record) -> bool {
        let known = self.known.borrow();
        known.starting_points.is_some()
            && known.report.term == record.shared.history.current().epoch
            && record.shared.active_members().next().is_none()
    }

    fn merged(&self, mut record: Record) -> Record {
        if let Some(known) = self.record().filter(|known| known.member == record.member) {
            record.merge(&known.shared);
        }
        record
    }

    async fn swap(
        &self,
        revision: u64,
        epoch: Option<Epoch>,
        stored: &Record,
        next: Option<&Record>,
    ) -> Result<bool, ControlError> {
        let term = next.map(|next| next.shared.history.current());
        let new_term = term.filter(|term| *term != stored.shared.history.current());
        if let Some(term) = new_term.filter(|term| Some(term.epoch) != epoch) {
            self.control.skip_epochs(term.epoch.raw()).await?;
        }
        let text = next.map(serde_json::to_string).transpose().map_err(invalid)?;
        if self
            .control
            .swap_global_record(revision, epoch.map(Epoch::raw), text)
            .await?
            == Outcome::Refused
        {
            return Ok(false);
        }
        if let Some(term) = new_term {
            tracing::info!(term = %term.epoch, primary = term.primary, start = %term.start, "global.term");
        } else if next.is_none() {
            tracing::info!("global.detach: the cluster is standalone from now on");
        }
        Ok(true)
    }
}

fn invalid(error: serde_json::Error) -> ControlError {
    ControlError::Failed(format!("the record of the global database is invalid: {error}"))
}
