//! What the endpoint knows of a client that it lends.
//!
//! Its notes stand on the slate of the client's backend, too: they are all that a later proxy needs to go on with the client.

use std::collections::HashMap;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};

use control_plane::message::Instance;
use rustix::process::{Pid, Signal, kill_process_group};
use serde::{Deserialize, Serialize};
use slate::{Parcel, fields};
use tokio::sync::mpsc;
use wire_format::handover::CancelKey;

use crate::lock::locked;
use crate::seats::Class;
use crate::slate_file::SlateFile;
use crate::startup::Startup;

/// A client as `borealis clients` shows it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct LentClient {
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
    /// Of its backend, if it has one just now.
    pub pid: Option<i32>,
    /// What ties it to that, if anything does.
    pub tie: Option<String>,
}

/// How a backend has a client.
pub(crate) enum Stay {
    /// It has no other one.
    Alone(SlateFile),
    /// A message here asks the party to end. It is closed when each guest's entry tells where that is afterwards.
    Guest(mpsc::Sender<()>),
}

/// All clients that are lent, by the cancel keys that their first backends gave them.
#[derive(Default)]
pub(crate) struct Loans(Mutex<HashMap<CancelKey, (LentClient, Option<Stay>)>>);

impl Loans {
    /// Cancels the statement of the client that has this key, as PostgreSQL's postmaster does. `false`: there is no such client.
    pub(crate) async fn cancel(&self, key: CancelKey) -> io::Result<bool> {
        let party = match locked(&self.0).get(&key) {
            Some((_, Some(Stay::Guest(party)))) => Some(party.clone()),
            _ => None,
        };
        // A signal might meet another guest's statement. One that still runs at the party's end stays with the backend.
        if let Some(party) = party
            && party.send(()).await.is_ok()
        {
            party.closed().await;
        }
        // While this is locked, the backend gets no other client.
        let loans = locked(&self.0);
        if let Some((client, Some(Stay::Alone(_)))) = loans.get(&key)
            && let Some(pid) = client.pid.and_then(Pid::from_raw)
        {
            kill_process_group(pid, Signal::INT)?;
        }
        Ok(loans.contains_key(&key))
    }

    /// Whether a client has this key.
    pub(crate) fn has(&self, key: CancelKey) -> bool {
        locked(&self.0).contains_key(&key)
    }

    /// All of them, or those that have a backend of their own: only these can be tied.
    pub(crate) fn list(&self, alone_only: bool) -> Vec<LentClient> {
        let loans = locked(&self.0);
        let slates = loans.values().map(|(client, stay)| match stay {
            Some(Stay::Alone(slate)) => (client, Some(slate)),
            Some(Stay::Guest(_)) | None => (client, None),
        });
        let wanted = slates.filter(|(_, slate)| slate.is_some() || !alone_only);
        let listed = wanted.map(|(client, slate)| LentClient {
            tie: slate
                .and_then(|slate| slate.heads().ok()?.pin_reason())
                .map(str::to_owned),
            ..client.clone()
        });
        listed.collect()
    }
}

/// What the endpoint notes on a slate.
pub(crate) struct Notes {
    /// The message with which a further backend is started for the client.
    pub(crate) startup: Startup,
    key: CancelKey,
    pub(crate) is_superuser: bool,
    /// Where it has its backend, or had the last one.
    pub(crate) instance: Instance,
}

impl Notes {
    /// Of a client that began with this message, and gets this key from its first backend.
    pub(crate) fn new(startup: &Startup, key: CancelKey, is_superuser: bool, instance: Instance) -> Notes {
        Notes {
            startup: startup.returning(),
            key,
            is_superuser,
            instance,
        }
    }

    fn encode(&self) -> Vec<u8> {
        fields::join(&[
            self.startup.message(),
            &self.key.to_le_bytes(),
            &[self.is_superuser.into()],
            self.instance.name.as_bytes(),
            self.instance.address.as_bytes(),
        ])
    }

    /// As an earlier proxy has left them.
    pub(crate) fn on(slate: &SlateFile) -> io::Result<Notes> {
        Notes::decode(&slate.notes()?).ok_or_else(|| io::Error::other("its slate has no notes"))
    }

    fn decode(mut bytes: &[u8]) -> Option<Notes> {
        let [startup, key, is_superuser, name, address] = fields::take(&mut bytes)?;
        let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).ok();
        let mut startup = Startup::of(startup.to_vec())?;
        startup.is_returning = true;
        Some(Notes {
            startup,
            key: CancelKey::from_le_bytes(key.try_into().ok()?),
            is_superuser: is_superuser == [1],
            instance: Instance {
                name: text(name)?,
                address: text(address)?,
            },
        })
    }
}

/// See the module.
pub(crate) struct Loan {
    pub(crate) notes: Notes,
    /// Whose backends it can have.
    pub(crate) class: Class,
    loans: Arc<Loans>,
}

impl Loan {
    pub(crate) fn new(notes: Notes, address: Option<SocketAddr>, loans: &Arc<Loans>) -> Loan {
        let class = notes.startup.class();
        let client = LentClient {
            address,
            role: class.role.to_string(),
            database: class.database.to_string(),
            application: notes
                .startup
                .option("application_name")
                .unwrap_or_default()
                .into_owned(),
            instance: notes.instance.name.clone(),
            pid: None,
            tie: None,
        };
        locked(&loans.0).insert(notes.key, (client, None));
        Loan {
            notes,
            class,
            loans: loans.clone(),
        }
    }

    /// A backend of this instance is about to get the client.
    pub(crate) fn note_instance(&mut self, instance: Instance) {
        if self.notes.instance != instance {
            self.change(|(client, _)| client.instance.clone_from(&instance.name));
            self.notes.instance = instance;
        }
    }

    /// Puts the client on the slate of that backend.
    pub(crate) fn unpack(&self, parcel: &Parcel, slate: &SlateFile) -> io::Result<()> {
        slate.unpack(parcel, &self.notes.encode())
    }

    /// The backend with this pid has the client; `None`: it has none.
    pub(crate) fn note_backend(&self, pid: Option<i32>, stay: Option<Stay>) {
        self.change(|known| (known.0.pid, known.1) = (pid, stay));
    }

    fn change(&self, change: impl FnOnce(&mut (LentClient, Option<Stay>))) {
        if let Some(known) = locked(&self.loans.0).get_mut(&self.notes.key) {
            change(known);
        }
    }
}

impl Drop for Loan {
    fn drop(&mut self) {
        locked(&self.loans.0).remove(&self.notes.key);
    }
}
