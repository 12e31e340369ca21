//! The database sessions of the API process: their limit, their timeout, and the transactions that keep them open.
//!
//! A session works on a thread of its own, so that a statement can outlive its request.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, mpsc};
use std::time::Instant;

use anyhow::{Context, Result};
use api_service::{ApiError, refuse};
use cluster_records::identity::random_hex;
use sql_client::{Cancellation, Connection};

use crate::config::{SESSIONS_MAX, STATEMENT_TIMEOUT, TRANSACTION_IDLE_TIMEOUT, TRANSACTION_TIMEOUT};
use crate::errors;
use crate::target::{Scope, Target};

/// What happens to a statement when its request times out.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum AfterTimeout {
    Cancel,
    Continue,
}

#[derive(Default)]
pub(crate) struct Sessions {
    transactions: Mutex<BTreeMap<String, Transaction>>,
    slots: Slot,
}

/// Each session holds a clone, so the reference count is their number plus one.
type Slot = Arc<()>;

struct Transaction {
    scope: Scope,
    began_at: Instant,
    used_at: Instant,
    /// It is absent while a statement runs.
    connection: Option<Connection>,
    _slot: Slot,
}

impl Sessions {
    /// Runs `work` in a new session.
    pub(crate) fn run<T: Send + 'static>(
        &self,
        target: Target,
        after_timeout: AfterTimeout,
        work: impl FnOnce(Connection) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let (slot, cancellation) = (self.reserve()?, Cancellation::default());
        within_timeout(&cancellation.clone(), after_timeout, move || {
            let _slot = slot;
            work(target.connect(cancellation)?)
        })
    }

    /// Returns the ID of a new transaction.
    pub(crate) fn begin(&self, target: Target) -> Result<String> {
        let (id, slot, cancellation) = (random_hex(32)?, self.reserve()?, Cancellation::default());
        let transaction = within_timeout(&cancellation.clone(), AfterTimeout::Cancel, move || {
            let mut connection = target.connect(cancellation)?;
            connection.begin()?;
            let now = Instant::now();
            Ok(Transaction {
                scope: target.scope(),
                began_at: now,
                used_at: now,
                connection: Some(connection),
                _slot: slot,
            })
        })?;
        self.transactions().insert(id.clone(), transaction);
        Ok(id)
    }

    /// Runs `work` in a transaction, which is forgotten if it ends meanwhile.
    pub(crate) fn resume<T: Send + 'static>(
        self: Arc<Sessions>,
        target: &Target,
        id: &str,
        after_timeout: AfterTimeout,
        work: impl FnOnce(&mut Connection) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let (mut connection, id) = (self.take(target, id)?, id.to_owned());
        within_timeout(&connection.cancellation(), after_timeout, move || {
            let outcome = work(&mut connection);
            if !connection.is_in_transaction() {
                self.transactions().remove(&id);
            } else if let Some(transaction) = self.transactions().get_mut(&id) {
                (transaction.connection, transaction.used_at) = (Some(connection), Instant::now());
            }
            outcome
        })
    }

    /// Commits a transaction or rolls it back.
    pub(crate) fn end(
        &self,
        target: &Target,
        id: &str,
        end: fn(Connection) -> Result<(), sql_client::SqlError>,
    ) -> Result<()> {
        let connection = self.take(target, id)?;
        let transaction = self.transactions().remove(id);
        within_timeout(&connection.cancellation(), AfterTimeout::Continue, move || {
            let _transaction = transaction;
            Ok(end(connection)?)
        })
    }

    /// Closes the sessions of the transactions that are too old, or have been idle for too long.
    pub(crate) fn expire(&self, now: Instant) {
        self.transactions().retain(|_, transaction| {
            let is_active = transaction.connection.is_none() || now < transaction.used_at + TRANSACTION_IDLE_TIMEOUT;
            is_active && now < transaction.began_at + TRANSACTION_TIMEOUT
        });
    }

    fn reserve(&self) -> Result<Slot> {
        let slot = Arc::clone(&self.slots);
        if SESSIONS_MAX + 1 < Arc::strong_count(&slot) {
            refuse!(
                "ServiceUnavailableError",
                "The Data API has {SESSIONS_MAX} running requests and open transactions. Try again."
            );
        }
        Ok(slot)
    }

    fn take(&self, target: &Target, id: &str) -> Result<Connection> {
        let mut transactions = self.transactions();
        let Some(transaction) = transactions.get_mut(id) else {
            refuse!(
                "TransactionNotFoundException",
                "The transaction is not found. It has ended or expired, or it belongs to another host."
            );
        };
        if !transaction.scope.admits(&target.requested) {
            refuse!(
                "BadRequestException",
                "The transaction began with another resourceArn, secretArn or database."
            );
        }
        let busy = || ApiError::new("DatabaseErrorException", "Transaction is still running a query.");
        Ok(transaction.connection.take().ok_or_else(busy)?)
    }

    fn transactions(&self) -> MutexGuard<'_, BTreeMap<String, Transaction>> {
        self.transactions.lock().expect("no holder of the lock has panicked")
    }
}

fn within_timeout<T: Send + 'static>(
    cancellation: &Cancellation,
    after_timeout: AfterTimeout,
    work: impl FnOnce() -> Result<T> + Send + 'static,
) -> Result<T> {
    let (sender, outcome) = mpsc::channel();
    let thread = std::thread::Builder::new().name("statement".to_owned()).spawn(move || {
        // The error's text is not logged, because it can quote the user's data.
        if let Err(mpsc::SendError(late)) = sender.send(work()) {
            tracing::info!(has_succeeded = late.is_ok(), "statement.end: its request has timed out");
        }
    });
    thread.context("start a thread")?;
    if let Ok(outcome) = outcome.recv_timeout(STATEMENT_TIMEOUT) {
        return outcome.map_err(errors::of_statement);
    }
    let state = match (after_timeout == AfterTimeout::Cancel).then(|| cancellation.cancel()) {
        None => "continues".to_owned(),
        Some(Ok(())) => "is being cancelled".to_owned(),
        Some(Err(error)) => format!("could not be cancelled: {error}"),
    };
    refuse!(
        "StatementTimeoutException",
        "The request has timed out after {STATEMENT_TIMEOUT:?}. The statement {state}."
    )
}
