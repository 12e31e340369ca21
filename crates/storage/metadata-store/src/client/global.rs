//! A cluster's record as a member of a global database. The store does not interpret it.

use super::{Client, ControlError, other_answer};
use crate::keys::{self, MAIN_CLUSTER};
use crate::kv::{Entry, Outcome, Transaction};
use crate::message::{ControlAnswer, ControlRequest};
use crate::records::ClusterRecord;
use crate::update::decode;

impl Client {
    /// The key of its cluster, or `None` for the main cluster.
    pub fn cluster_key(&self) -> Option<&str> {
        self.cluster.as_deref()
    }

    /// The record, if the cluster has one.
    pub async fn global_record(&self) -> Result<Option<Entry>, ControlError> {
        self.entry(keys::global_record_key(self.key())).await
    }

    /// Replaces or deletes the record if it is still at `revision`. If `epoch` is given and is no longer the cluster's latest, the
    /// result is [`ControlError::Refused`]. After any other error the outcome is unknown.
    pub async fn swap_global_record(
        &self,
        revision: u64,
        epoch: Option<u64>,
        next: Option<String>,
    ) -> Result<Outcome, ControlError> {
        let (key, mut transaction) = (keys::global_record_key(self.key()), Transaction::default());
        transaction.expect.push((key.clone(), revision));
        if let Some(epoch) = epoch {
            transaction.expect.push(self.condition_of(epoch).await?);
        }
        match next {
            Some(text) => transaction.put.push((key, text)),
            None => transaction.delete.push(key),
        }
        match self.ask_store(&ControlRequest::Commit(transaction)).await? {
            ControlAnswer::Outcome(outcome) => Ok(outcome),
            other => Err(other_answer(&other)),
        }
    }

    /// A condition that fails once a later epoch is taken.
    async fn condition_of(&self, epoch: u64) -> Result<(String, u64), ControlError> {
        let entry = self.entry(keys::cluster_state(self.key())).await?;
        let entry = entry.ok_or_else(|| ControlError::Failed(format!("there is no cluster {:?}", self.key())))?;
        match decode::<ClusterRecord>(&entry.key, &entry.value) {
            Ok(record) if record.epoch == epoch => Ok((entry.key, entry.revision)),
            Ok(record) => Err(ControlError::Refused(record.summary())),
            Err(error) => Err(ControlError::Failed(error.to_string())),
        }
    }

    async fn entry(&self, key: String) -> Result<Option<Entry>, ControlError> {
        match self
            .ask_store(&ControlRequest::ReadPrefix { prefix: key.clone() })
            .await?
        {
            ControlAnswer::Snapshot(snapshot) => Ok(snapshot.get(&key).cloned()),
            other => Err(other_answer(&other)),
        }
    }

    async fn ask_store(&self, request: &ControlRequest) -> Result<ControlAnswer, ControlError> {
        Client::new(&self.socket).ask(request).await
    }

    fn key(&self) -> &str {
        self.cluster_key().unwrap_or(MAIN_CLUSTER)
    }
}
