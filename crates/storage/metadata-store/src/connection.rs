//! The store as other processes on the host see it: through the control process, or in the file while that is stopped.

use std::io::ErrorKind;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use encryption::{DataKey, KeyId, KeySet};
use local_requests::Limits;
use local_requests::blocking::connect;

use crate::error::StoreError;
use crate::file::{LOCK_RETRY_INTERVAL, RedbStore};
use crate::incarnation::Incarnation;
use crate::kv::{Outcome, Snapshot, Store, Transaction};
use crate::message::{ControlAnswer, ControlRequest, HostRequest, LINE_BYTES_MAX, WAIT_MAX};
use crate::report::StoreStatus;
use crate::secrets::Plaintext;
use crate::secrets::key_cache::{KeyCache, MetadataKey};

/// How long the control process may take to answer. A commit waits for a disk that the storage nodes may be keeping busy.
const TIMEOUT: Duration = Duration::from_secs(10);
/// The same for writing a whole store.
const INSTALL_TIMEOUT: Duration = Duration::from_secs(60);
/// How long a locked file is retried.
const LOCK_TIMEOUT: Duration = Duration::from_secs(2);
/// How often a waiting call checks the file while the control process is stopped.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// How often a control process that has just started is asked for a metadata key.
const KEY_RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// The metadata keys that this process has used. An ID identifies a key in any store, so all connections share them.
static KEYS: KeyCache = KeyCache::new();

/// A store that asks the control process. If nothing listens on the socket and the file exists, each call opens the file
/// instead. It never creates or migrates the file. It encrypts and decrypts the secrets if the store has a metadata key.
#[derive(Clone, Debug)]
pub struct Connection {
    socket: PathBuf,
    file: Option<PathBuf>,
    is_recent: bool,
    is_raw: bool,
}

impl Connection {
    /// Refers to the control process behind `socket`, whose store is `file`. Nothing is opened yet.
    pub fn new(socket: &Path, file: &Path) -> Connection {
        Connection {
            file: Some(file.to_owned()),
            ..Connection::without_file(socket)
        }
    }

    /// Refers only to the control process. With several hosts, only that process knows whether a file is still the store.
    pub fn without_file(socket: &Path) -> Connection {
        Connection {
            socket: socket.to_owned(),
            file: None,
            is_recent: false,
            is_raw: false,
        }
    }

    /// The same for a polling loop. Its reads cost almost nothing, but lack other hosts' commits until etcd reports them, for at most 1.5 s.
    pub fn recent(self) -> Connection {
        Connection {
            is_recent: true,
            ..self
        }
    }

    /// The same with secrets in their stored form, so that it needs no metadata key.
    pub fn raw(&self) -> Connection {
        Connection {
            is_raw: true,
            ..self.clone()
        }
    }

    /// A metadata key that this process, the control process or another host has. A raw connection does not wait for the agent.
    pub fn key(&self, id: KeyId) -> Result<DataKey, StoreError> {
        loop {
            if let Some(key) = KEYS.get(id) {
                return Ok(key);
            }
            match self.ask_host(HostRequest::Key(id), TIMEOUT) {
                Ok(ControlAnswer::Key(key)) if key.0.id() == id => KEYS.insert(&key.0),
                Ok(ControlAnswer::MissingKey { is_starting: true, .. }) if !self.is_raw => {
                    std::thread::sleep(KEY_RETRY_INTERVAL)
                }
                Ok(other) => return Err(failure(other)),
                Err(error) => return Err(StoreError::MissingKey(error.to_string())),
            }
        }
    }

    /// Gives the control process the metadata keys, or the reason why they cannot be unwrapped.
    pub fn provide_keys(&self, keys: Result<Option<&KeySet>, String>) -> Result<(), StoreError> {
        let keys = keys.map(|keys| Vec::from_iter(keys.into_iter().flat_map(KeySet::keys).cloned().map(MetadataKey)));
        keys.iter().flatten().for_each(|key| KEYS.insert(&key.0));
        match self.ask_host(HostRequest::ProvideKeys(keys), TIMEOUT)? {
            ControlAnswer::Done => Ok(()),
            other => Err(failure(other)),
        }
    }

    /// Continues to remove the values that were overwritten up to `revision` from the host's files. Returns where some remain.
    pub fn purge(&self, revision: u64) -> Result<Option<String>, StoreError> {
        match self.ask_host(HostRequest::Purge(revision), INSTALL_TIMEOUT)? {
            ControlAnswer::Purged(remainder) => Ok(remainder),
            other => Err(failure(other)),
        }
    }

    /// The place and the health of the store. The control process answers from its memory, also without a majority.
    pub fn status(&self) -> Result<StoreStatus, StoreError> {
        match self.ask_host(HostRequest::Status, TIMEOUT)? {
            ControlAnswer::Status(status) => Ok(status),
            other => Err(failure(other)),
        }
    }

    /// The latest content of the store that the host has. It needs no majority, and may lack acknowledged commits.
    pub fn export(&self) -> Result<Option<Snapshot>, StoreError> {
        match self.ask_host(HostRequest::Export, TIMEOUT)? {
            ControlAnswer::Exported(content) => Ok(content),
            other => Err(failure(other)),
        }
    }

    /// Replaces the store with a new one on this host. All hosts that hear of it abandon the earlier one.
    pub fn install(&self, incarnation: Incarnation, entries: Vec<(String, String)>) -> Result<(), StoreError> {
        match self.ask_host(HostRequest::Install { incarnation, entries }, INSTALL_TIMEOUT)? {
            ControlAnswer::Done => Ok(()),
            other => Err(failure(other)),
        }
    }

    fn with_plaintext<T>(&self, work: impl FnOnce(Plaintext<'_>) -> T) -> T {
        work(Plaintext {
            stored: &self.raw(),
            find_key: &|id| self.key(id),
        })
    }

    fn ask_host(&self, request: HostRequest, timeout: Duration) -> Result<ControlAnswer, StoreError> {
        let answer = connect(&self.socket, TIMEOUT)
            .and_then(|stream| exchange(stream, ControlRequest::Host(request), false, timeout));
        answer.map_err(|error| self.unreachable(error))
    }

    /// Sends the request, or runs `in_file` if nothing listens. A request that was sent is never repeated.
    fn call(
        &self,
        request: &ControlRequest,
        timeout: Duration,
        in_file: impl Fn(&Path) -> Result<ControlAnswer, StoreError>,
    ) -> Result<ControlAnswer, StoreError> {
        let began = Instant::now();
        loop {
            let error = match connect(&self.socket, TIMEOUT) {
                Ok(stream) => {
                    return exchange(stream, request.clone(), self.is_recent, timeout)
                        .map_err(|error| self.unreachable(error));
                }
                Err(error) => error,
            };
            let is_stopped = matches!(error.kind(), ErrorKind::NotFound | ErrorKind::ConnectionRefused);
            // If it is unknown whether the file exists, opening it reports why.
            let is_usable = |file: &&Path| is_stopped && !matches!(file.try_exists(), Ok(false));
            let Some(file) = self.file.as_deref().filter(is_usable) else {
                return Err(self.unreachable(error));
            };
            match in_file(file) {
                // The lock's holder is another caller, or a control process that will listen in a moment.
                Err(StoreError::Locked(_)) if began.elapsed() < LOCK_TIMEOUT => std::thread::sleep(LOCK_RETRY_INTERVAL),
                outcome => return outcome,
            }
        }
    }

    fn unreachable(&self, error: std::io::Error) -> StoreError {
        StoreError::Unreachable {
            socket: self.socket.clone(),
            error,
        }
    }
}

impl Store for Connection {
    fn read(&self, prefix: &str) -> Result<Snapshot, StoreError> {
        if !self.is_raw {
            return self.with_plaintext(|store| store.read(prefix));
        }
        let request = ControlRequest::ReadPrefix {
            prefix: prefix.to_owned(),
        };
        let in_file = |file: &Path| RedbStore::read_existing(file, prefix).map(ControlAnswer::Snapshot);
        match self.call(&request, TIMEOUT, in_file)? {
            ControlAnswer::Snapshot(snapshot) => Ok(snapshot),
            other => Err(failure(other)),
        }
    }

    fn commit(&self, transaction: &Transaction) -> Result<Outcome, StoreError> {
        if !self.is_raw {
            return self.with_plaintext(|store| store.commit(transaction));
        }
        transaction.validate()?;
        let in_file = |file: &Path| {
            RedbStore::open_existing(file)?
                .commit(transaction)
                .map(ControlAnswer::Outcome)
        };
        match self.call(&ControlRequest::Commit(transaction.clone()), TIMEOUT, in_file)? {
            ControlAnswer::Outcome(outcome) => Ok(outcome),
            other => Err(failure(other)),
        }
    }

    fn wait(&self, prefix: &str, after: u64, timeout: Duration) -> Result<bool, StoreError> {
        let began = Instant::now();
        loop {
            let slice = timeout.saturating_sub(began.elapsed()).min(WAIT_MAX);
            let request = ControlRequest::Wait {
                prefix: prefix.to_owned(),
                after,
                timeout: slice,
            };
            let in_file = |file: &Path| {
                // The file is closed before the pause, so that others can change it.
                let is_changed = RedbStore::open_existing(file)?.wait(prefix, after, Duration::ZERO)?;
                if !is_changed {
                    std::thread::sleep(slice.min(POLL_INTERVAL));
                }
                Ok(ControlAnswer::Changed(is_changed))
            };
            match self.call(&request, slice + TIMEOUT, in_file)? {
                ControlAnswer::Changed(false) if began.elapsed() < timeout => {}
                ControlAnswer::Changed(is_changed) => return Ok(is_changed),
                other => return Err(failure(other)),
            }
        }
    }
}

fn exchange(
    stream: UnixStream,
    request: ControlRequest,
    is_recent: bool,
    timeout: Duration,
) -> std::io::Result<ControlAnswer> {
    local_requests::blocking::Connection::new(stream, Limits::new(LINE_BYTES_MAX, timeout))
        .ask(&request.with_consistency(is_recent))
}

/// The error for an answer of the wrong kind. It omits the answer's content, which may include secrets.
fn failure(answer: ControlAnswer) -> StoreError {
    match answer {
        ControlAnswer::Failed(why) => StoreError::Failed(why),
        ControlAnswer::Unavailable(why) => StoreError::Unavailable(why),
        ControlAnswer::MissingKey { why, .. } => StoreError::MissingKey(why),
        _ => StoreError::Failed("its answer does not match the request".to_owned()),
    }
}
