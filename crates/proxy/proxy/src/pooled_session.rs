//! What the endpoint knows of a client that it attaches.
//!
//! Its notes are in the shared state of the client's backend, too: they are all that a later proxy needs to go on with the client.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use metadata_store::message::Instance;
use pg_session::{DetachedSession, fields};
use tokio::sync::Notify;
use wire_format::handover::CancelKey;

use crate::hosts::relay::{Relayed, Source};
use crate::rebalancing::Placement;
use crate::sessions::{ClientSession, Entry, Interrupt, Sessions, Stay, port_of};
use crate::shared_state_file::SharedStateFile;
use crate::slots::PoolKey;
use crate::startup::Startup;

/// What the endpoint notes in a shared state.
pub(crate) struct Notes {
    /// The message with which a further backend is started for the client.
    pub(crate) startup: Startup,
    pub(crate) key: CancelKey,
    pub(crate) is_superuser: bool,
    /// Where it has its backend, or had the last one.
    pub(crate) instance: Instance,
    /// Only a client of another host has one. It is not encoded.
    pub(crate) relayed: Option<Arc<Relayed>>,
}

impl Notes {
    /// Of a client that began with this message, and gets this key from its first backend.
    pub(crate) fn new(startup: &Startup, key: CancelKey, is_superuser: bool, instance: Instance) -> Notes {
        Notes {
            startup: startup.returning(),
            key,
            is_superuser,
            instance,
            relayed: startup.relayed().cloned(),
        }
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        fields::join(&[
            self.startup.message(),
            &self.key.to_le_bytes(),
            &[self.is_superuser.into()],
            self.instance.name.as_bytes(),
            self.instance.address.as_bytes(),
        ])
    }

    /// As an earlier proxy has left them.
    pub(crate) fn on(shared_state: &SharedStateFile) -> io::Result<Notes> {
        Notes::decode(&shared_state.notes()?).ok_or_else(|| io::Error::other("its shared session state has no notes"))
    }

    pub(crate) fn decode(mut bytes: &[u8]) -> Option<Notes> {
        let [startup, key, is_superuser, name, address] = fields::take(&mut bytes)?;
        let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).ok();
        let mut startup = Startup::of(startup.to_vec())?;
        startup.is_returning = true;
        Some(Notes {
            startup,
            key: CancelKey::from_le_bytes(key.try_into().ok()?),
            is_superuser: is_superuser == [1],
            relayed: None,
            instance: Instance {
                name: text(name)?,
                address: text(address)?,
            },
        })
    }
}

/// See the module.
pub(crate) struct PooledSession {
    pub(crate) notes: Notes,
    /// Whose backends it can have.
    pub(crate) pool_key: PoolKey,
    pub(crate) placement: Placement,
    sessions: Arc<Sessions>,
    wakeup: Arc<Notify>,
}

impl PooledSession {
    pub(crate) fn new(
        notes: Notes,
        address: Option<SocketAddr>,
        follows_writer: bool,
        placement: Placement,
        sessions: &Arc<Sessions>,
    ) -> PooledSession {
        let pool_key = notes.startup.pool_key();
        let client = ClientSession {
            id: 0,
            address: notes
                .relayed
                .as_ref()
                .map(|relayed| relayed.connection.client)
                .or(address),
            role: pool_key.role.to_string(),
            database: pool_key.database.to_string(),
            application: notes
                .startup
                .option("application_name")
                .unwrap_or_default()
                .into_owned(),
            instance: notes.instance.name.clone(),
            pid: None,
            pin: None,
        };
        let wakeup = sessions.insert(notes.key, client, (!follows_writer).then(|| port_of(&notes.instance)));
        PooledSession {
            notes,
            pool_key,
            placement,
            sessions: sessions.clone(),
            wakeup,
        }
    }

    /// A backend of this instance is about to get the client.
    pub(crate) fn note_instance(&mut self, instance: Instance) {
        if self.notes.instance != instance {
            self.change(|entry| {
                entry.client.instance.clone_from(&instance.name);
                entry.port = entry.port.map(|_| port_of(&instance));
            });
            self.placement.note_instance(&instance);
            self.notes.instance = instance;
        }
    }

    /// Assigns a detached session to a better instance of its endpoint, if there is one. It gets a backend there with its next request.
    pub(crate) fn rebalance(&mut self) {
        if let Some(instance) = self.placement.choose() {
            self.note_instance(instance);
        }
    }

    /// Puts the client in the shared state of that backend.
    pub(crate) fn unpack(&self, detached_session: &DetachedSession, shared_state: &SharedStateFile) -> io::Result<()> {
        shared_state.unpack(detached_session, &self.notes.encode())?;
        self.tell_relay(|| Some(Source::Attached(shared_state.clone())));
        Ok(())
    }

    /// Puts a client that has just logged in into the shared state of its first backend.
    pub(crate) fn begin(&self, shared_state: &SharedStateFile) -> io::Result<()> {
        let empty = DetachedSession::default();
        self.announce(&empty)?;
        self.unpack(&empty, shared_state)
    }

    /// Tells the relay of a client of another host that its session begins here in this state.
    pub(crate) fn announce(&self, session: &DetachedSession) -> io::Result<()> {
        let Some(relayed) = &self.notes.relayed else {
            return Ok(());
        };
        let conversation = session.heads().conversation().ok_or(io::ErrorKind::InvalidData)?;
        relayed.begin_session(self.notes.key, self.notes.encode(), conversation.received_total)
    }

    /// Tells that relay where the session's state is now.
    pub(crate) fn tell_relay(&self, source: impl FnOnce() -> Option<Source>) {
        if let Some(relayed) = &self.notes.relayed {
            relayed.set_source(source());
        }
    }

    /// The session is in another region, and is only listed and terminated here.
    pub(crate) fn note_forwarded(&self) {
        self.change(|entry| entry.is_forwarded = true);
    }

    /// The backend with this pid has the client.
    pub(crate) fn note_backend(&self, pid: Option<i32>, stay: Stay) {
        self.change(|entry| entry.set_backend(pid, Some(stay)));
    }

    /// Takes the session out of the shared state of a backend that has given it back, or has ended.
    pub(crate) fn detach(&self, shared_state: &SharedStateFile) -> io::Result<DetachedSession> {
        let detached_session = shared_state.pack()?;
        self.note_detached(&detached_session);
        Ok(detached_session)
    }

    /// The session is in this state, and has no backend.
    pub(crate) fn note_detached(&self, detached_session: &DetachedSession) {
        self.change(|entry| {
            entry.identity = detached_session.heads().identity();
            entry.set_backend(None, None);
        });
        self.tell_relay(|| Some(Source::Detached(detached_session.clone())));
    }

    /// Waits for a request to cancel or terminate. Cancel-safe.
    pub(crate) async fn interrupted(&self) -> Interrupt {
        loop {
            match self.change(Entry::take_interrupt).flatten() {
                Some(interrupt) => return interrupt,
                None => self.wakeup.notified().await,
            }
        }
    }

    fn change<R>(&self, change: impl FnOnce(&mut Entry) -> R) -> Option<R> {
        self.sessions.change(self.notes.key, change)
    }
}

impl Drop for PooledSession {
    fn drop(&mut self) {
        self.sessions.remove(self.notes.key);
        if let Some(relayed) = &self.notes.relayed {
            relayed.end_session();
        }
    }
}
