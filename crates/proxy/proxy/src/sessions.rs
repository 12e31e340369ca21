//! The table of all sessions, attached or not. They are listed, counted, cancelled and terminated through it.
//!
//! A request to cancel or terminate is only noted here. The session's own task carries it out, because only that task can be sure that
//! a backend does not serve another session by then.

use std::collections::{BTreeMap, HashMap};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use metadata_store::message::Instance;
use pg_session::Identity;
use pg_session::listing::{FIRST_NUMBER, ListedSession};
use serde::{Deserialize, Serialize};
use tokio::sync::{Notify, mpsc, watch};
use tokio::time::{Instant, timeout_at};
use wire_format::handover::{CancelKey, Server};

use crate::lock::locked;
use crate::metrics::TERMINATED;
use crate::mysql_file::MysqlFile;
use crate::shared_state_file::SharedStateFile;

/// How long a request to cancel or terminate waits for its effect. It stays in force afterwards.
const EFFECT_TIMEOUT: Duration = Duration::from_secs(3);

/// A client as `borealis clients` shows it.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct ClientSession {
    /// Names the session until the proxy restarts or the session moves to another host, and never another one.
    #[serde(default)]
    pub id: u64,
    /// Where it connects from; `None` if it has just left.
    pub address: Option<SocketAddr>,
    /// The role that it logged in as.
    pub role: String,
    /// Its database.
    pub database: String,
    /// The `application_name` that it began with.
    pub application: String,
    /// Where it has its backend, or had the last one.
    pub instance: String,
    /// Of its backend, if it has one just now. For MariaDB it is the connection ID.
    pub pid: Option<i32>,
    /// What pins it to that, if anything does.
    #[serde(rename = "tie")]
    pub pin: Option<String>,
}

/// The sessions that match all of the given conditions.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Selection {
    /// Any of these; any at all if the list is empty.
    pub ids: Vec<u64>,
    /// The name with which it has logged in.
    pub role: Option<String>,
    /// The same for its database.
    pub database: Option<String>,
}

impl Selection {
    /// Whether a session is among them.
    pub fn matches(&self, client: &ClientSession) -> bool {
        (self.ids.is_empty() || self.ids.contains(&client.id))
            && self.role.as_ref().is_none_or(|role| *role == client.role)
            && self
                .database
                .as_ref()
                .is_none_or(|database| *database == client.database)
    }
}

/// The outcome of a request to terminate sessions.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Termination {
    /// These have ended.
    pub terminated: Vec<ClientSession>,
    /// These end as soon as their backends react.
    pub pending: Vec<ClientSession>,
}

/// How a backend has a client.
pub(crate) enum Stay {
    /// It has no other one.
    Alone(SharedStateFile),
    /// A message here asks the multiplexed group to end.
    MultiplexedClient(mpsc::Sender<()>),
    /// The client is MariaDB's, and only its file says who it is.
    Mysql(MysqlFile),
}

/// What a session's task has to do.
pub(crate) enum Interrupt {
    Cancel(Receipt),
    Terminate,
}

/// The senders of a request wait until this is dropped.
pub(crate) type Receipt = watch::Sender<()>;

/// A row of the table.
pub(crate) struct Entry {
    pub(crate) client: ClientSession,
    /// See [`ListedSession::number`].
    number: i32,
    stay: Option<Stay>,
    /// Known once the session was detached. Before that only its shared state has it.
    pub(crate) identity: Option<Identity>,
    /// The port of its instance; `None` for a session of the cluster endpoint, which follows the writer.
    pub(crate) port: Option<u16>,
    /// The session is in another region, whose proxy carries out its cancel requests.
    pub(crate) is_forwarded: bool,
    cancel: Option<Receipt>,
    termination: Option<Receipt>,
    wakeup: Arc<Notify>,
}

impl Entry {
    pub(crate) fn set_backend(&mut self, pid: Option<i32>, stay: Option<Stay>) {
        (self.client.pid, self.stay) = (pid, stay);
        if self.cancel.is_some() || self.termination.is_some() {
            self.wake();
        }
    }

    /// Takes the names from a MariaDB session.
    pub(crate) fn describe(&mut self, session: &innodb_session::DetachedSession) {
        let (client, names) = (&mut self.client, session.description());
        (client.role, client.database, client.application) = (names.user, names.database, names.program);
        client.pid = Some(session.head().connection_id.cast_signed());
    }

    /// Brings the names of a MariaDB client up to date. `None`: it has not logged in, or has left.
    fn refreshed(&mut self) -> Option<&mut Entry> {
        if let Some(Stay::Mysql(file)) = &self.stay
            && let Ok(session) = file.pack()
        {
            (session.fate() != innodb_session::Fate::Over).then(|| self.describe(&session))?;
        }
        Some(self)
    }

    /// `None` unless it has a backend of its own, and is pinned to it.
    fn pin(&self) -> Option<&'static str> {
        match self.stay.as_ref()? {
            Stay::Alone(shared_state) => shared_state.heads().ok()?.pin_reason(),
            Stay::Mysql(file) => Some(file.head().ok()?.pin?.name()),
            Stay::MultiplexedClient(_) => None,
        }
    }

    /// A cancel request is taken once. A termination stays until the session has ended.
    pub(crate) fn take_interrupt(&mut self) -> Option<Interrupt> {
        let cancel = self.cancel.take().map(Interrupt::Cancel);
        self.termination.as_ref().map(|_| Interrupt::Terminate).or(cancel)
    }

    pub(crate) fn terminate(&mut self) -> watch::Receiver<()> {
        if self.termination.is_none() {
            let ClientSession { id, role, database, .. } = &self.client;
            tracing::info!(id, ?role, ?database, "proxy.terminate");
            TERMINATED.increment();
        }
        self.wake();
        self.termination.get_or_insert_default().subscribe()
    }

    fn wake(&self) {
        self.wakeup.notify_one();
        if let Some(Stay::MultiplexedClient(group)) = &self.stay {
            // The task gets its session back when the multiplexed group ends. If the channel is full or closed, it is ending already.
            let _ = group.try_send(());
        }
    }

    fn belongs_to(&self, server: Server) -> bool {
        self.port.map_or(server.is_writer, |port| port == server.port)
    }

    /// `None` if the session is another instance's, has not finished its login, or is over.
    fn identity_on(&self, server: Server) -> Option<Identity> {
        match &self.stay {
            _ if !self.belongs_to(server) => None,
            Some(Stay::Alone(shared_state)) => shared_state.heads().map_or(self.identity, |heads| heads.identity()),
            Some(Stay::MultiplexedClient(_) | Stay::Mysql(_)) | None => self.identity,
        }
    }
}

/// The port by which an instance knows itself.
pub(crate) fn port_of(instance: &Instance) -> u16 {
    let port = instance.address.rsplit(':').next();
    port.and_then(|port| port.parse().ok()).unwrap_or_default()
}

#[derive(Default)]
struct Table {
    /// By the cancel keys that their first backends gave them.
    entries: HashMap<CancelKey, Entry>,
    last_id: u64,
    last_number: Option<i32>,
}

/// See the module.
#[derive(Default)]
pub(crate) struct Sessions(Mutex<Table>);

impl Sessions {
    /// Adds a session and gives it an id. Returns what tells its task of an [`Interrupt`].
    pub(crate) fn insert(&self, key: CancelKey, client: ClientSession, port: Option<u16>) -> Arc<Notify> {
        let (mut table, wakeup) = (locked(&self.0), Arc::<Notify>::default());
        // Ids follow the clock, so that the next proxy does not repeat them.
        let now_us = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_micros() as u64;
        table.last_id = now_us.max(table.last_id + 1);
        let client = ClientSession {
            id: table.last_id,
            ..client
        };
        let number = FIRST_NUMBER | (table.last_number.map_or(now_us as i32, |last| last.wrapping_add(1)) & i32::MAX);
        table.last_number = Some(number);
        let entry = Entry {
            client,
            number,
            stay: None,
            identity: None,
            port,
            is_forwarded: false,
            cancel: None,
            termination: None,
            wakeup: wakeup.clone(),
        };
        table.entries.insert(key, entry);
        wakeup
    }

    pub(crate) fn change<R>(&self, key: CancelKey, change: impl FnOnce(&mut Entry) -> R) -> Option<R> {
        locked(&self.0).entries.get_mut(&key).map(change)
    }

    pub(crate) fn remove(&self, key: CancelKey) {
        locked(&self.0).entries.remove(&key);
    }

    /// Whether a client has this key.
    pub(crate) fn has(&self, key: CancelKey) -> bool {
        locked(&self.0).entries.contains_key(&key)
    }

    /// Cancels the request of the session with this key, and returns when that cannot hit a later one. `false`: the session is not here.
    pub(crate) async fn cancel(&self, key: CancelKey) -> bool {
        let request = |entry: &mut Entry| {
            entry.wake();
            (!entry.is_forwarded).then(|| entry.cancel.get_or_insert_default().subscribe())
        };
        let Some(done) = self.change(key, request).flatten() else {
            return false;
        };
        is_done_by(Instant::now() + EFFECT_TIMEOUT, done).await;
        true
    }

    /// Ends the local copy of a session whose tunnel has failed, without waiting. `false`: there is none.
    pub(crate) fn abandon(&self, key: CancelKey) -> bool {
        let end = |entry: &mut Entry| {
            entry.termination.get_or_insert_default();
            entry.wake();
        };
        self.change(key, end).is_some()
    }

    /// Terminates these sessions, and waits for their end.
    pub(crate) async fn terminate(&self, selection: &Selection) -> Termination {
        let asked: Vec<_> = (locked(&self.0).entries.values_mut())
            .filter_map(Entry::refreshed)
            .filter(|entry| selection.matches(&entry.client))
            .map(|entry| (entry.client.clone(), entry.terminate()))
            .collect();
        let (deadline, mut outcome) = (Instant::now() + EFFECT_TIMEOUT, Termination::default());
        for (client, done) in asked {
            match is_done_by(deadline, done).await {
                true => outcome.terminated.push(client),
                false => outcome.pending.push(client),
            }
        }
        outcome
    }

    /// Terminates an instance's sessions in the database with this OID, without waiting.
    pub(crate) fn terminate_database(&self, server: Server, database: u32) {
        for entry in locked(&self.0).entries.values_mut() {
            if entry
                .identity_on(server)
                .is_some_and(|identity| identity.database == database)
            {
                entry.terminate();
            }
        }
    }

    /// The answer to [`Call::Sessions`](wire_format::handover::Call::Sessions).
    pub(crate) fn counts(&self, server: Server) -> Vec<u8> {
        let mut counts = BTreeMap::<Identity, u32>::new();
        for identity in locked(&self.0)
            .entries
            .values()
            .filter_map(|entry| entry.identity_on(server))
        {
            *counts.entry(identity).or_default() += 1;
        }
        let words = counts
            .into_iter()
            .flat_map(|(identity, count)| [identity.role, identity.database, count]);
        words.flat_map(u32::to_le_bytes).collect()
    }

    /// The answer to [`Call::Activity`](wire_format::handover::Call::Activity).
    pub(crate) fn activity(&self, server: Server) -> Vec<u8> {
        let table = locked(&self.0);
        let sessions = table.entries.iter().filter_map(|(key, entry)| {
            Some(ListedSession {
                identity: entry.identity_on(server)?,
                key: *key,
                number: entry.number,
                backend: entry.client.pid.filter(|_| matches!(entry.stay, Some(Stay::Alone(_)))),
                address: entry.client.address,
                application: entry.client.application.clone(),
            })
        });
        sessions.flat_map(|session| session.encode()).collect()
    }

    /// How many of an instance's sessions meet a condition.
    pub(crate) fn count(&self, server: Server, condition: impl Fn(&ClientSession) -> bool) -> usize {
        let counts = |entry: &&Entry| entry.belongs_to(server) && condition(&entry.client);
        locked(&self.0).entries.values().filter(counts).count()
    }

    /// All of them.
    pub(crate) fn list(&self) -> Vec<ClientSession> {
        let shown = |entry: &mut Entry| ClientSession {
            pin: entry.pin().map(str::to_owned),
            ..entry.client.clone()
        };
        locked(&self.0)
            .entries
            .values_mut()
            .filter_map(Entry::refreshed)
            .map(shown)
            .collect()
    }

    /// The reason of each pinned session.
    pub(crate) fn pins(&self) -> Vec<&'static str> {
        locked(&self.0).entries.values().filter_map(Entry::pin).collect()
    }
}

/// Whether a request's [`Receipt`] is dropped in time.
async fn is_done_by(deadline: Instant, mut receipt: watch::Receiver<()>) -> bool {
    timeout_at(deadline, receipt.changed()).await.is_ok()
}
