//! What the endpoint keeps of a client that it lends: the slate, with its own notes on it.
//!
//! The notes are all that a later proxy needs to go on with the client.

use std::collections::HashMap;
use std::fs::File;
use std::io;
use std::net::SocketAddr;
use std::os::fd::OwnedFd;
use std::os::unix::fs::FileExt;
use std::sync::{Arc, Mutex};

use control_plane::message::Instance;
use rustix::fs::{MemfdFlags, memfd_create};
use rustix::process::{Pid, Signal, kill_process_group};
use serde::{Deserialize, Serialize};
use slate::layout::{FILE_BYTES, HEADS_BYTES, ORIGIN};
use slate::{Heads, Outlook, fields};
use wire_format::handover::CancelKey;

use crate::lock::locked;
use crate::seats::Class;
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

/// All clients that are lent, by the cancel keys that their first backends gave them.
#[derive(Default)]
pub(crate) struct Loans(Mutex<HashMap<CancelKey, (LentClient, Arc<File>)>>);

impl Loans {
    /// Cancels the statement of the client that has this key, as PostgreSQL's postmaster does. `false`: there is no such client.
    pub(crate) fn cancel(&self, key: CancelKey) -> io::Result<bool> {
        // While this is locked, the backend gets no other client.
        let loans = locked(&self.0);
        let Some((client, _)) = loans.get(&key) else {
            return Ok(false);
        };
        client
            .pid
            .and_then(Pid::from_raw)
            .map_or(Ok(()), |pid| kill_process_group(pid, Signal::INT))?;
        Ok(true)
    }

    /// Whether a client has this key.
    pub(crate) fn has(&self, key: CancelKey) -> bool {
        locked(&self.0).contains_key(&key)
    }

    /// All of them, or those that have a backend: only these can be tied.
    pub(crate) fn list(&self, with_backend_only: bool) -> Vec<LentClient> {
        let loans = locked(&self.0);
        let wanted = loans
            .values()
            .filter(|(client, _)| client.pid.is_some() || !with_backend_only);
        let listed = wanted.map(|(client, slate)| LentClient {
            tie: match client.pid.map(|_| heads(slate).map(|heads| heads.outlook())) {
                Some(Ok(Outlook::Tied { tie, .. })) => Some(tie.name().to_owned()),
                _ => None,
            },
            ..client.clone()
        });
        listed.collect()
    }
}

/// How the client of this slate stands.
pub(crate) fn heads(slate: &File) -> io::Result<Heads> {
    let mut heads = Heads([0; HEADS_BYTES]);
    slate.read_exact_at(&mut heads.0, 0)?;
    Ok(heads)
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
    slate: Arc<File>,
    pub(crate) notes: Notes,
    /// Whose backends it can have.
    pub(crate) class: Class,
    loans: Arc<Loans>,
}

impl Loan {
    /// For a client that is about to get its first backend.
    pub(crate) fn new(notes: Notes, address: Option<SocketAddr>, loans: &Arc<Loans>) -> io::Result<Loan> {
        let slate = File::from(memfd_create("borealis-slate", MemfdFlags::CLOEXEC)?);
        slate.set_len(FILE_BYTES as u64)?;
        let loan = Loan::enrol(slate, notes, address, loans);
        loan.write_notes()?;
        Ok(loan)
    }

    /// As an earlier proxy has noted it.
    pub(crate) fn of_slate(slate: OwnedFd, address: Option<SocketAddr>, loans: &Arc<Loans>) -> io::Result<Loan> {
        let (slate, mut notes) = (File::from(slate), vec![0; ORIGIN.len()]);
        slate.read_exact_at(&mut notes, ORIGIN.start as u64)?;
        let notes = Notes::decode(&notes).ok_or_else(|| io::Error::other("its slate has no notes"))?;
        Ok(Loan::enrol(slate, notes, address, loans))
    }

    fn enrol(slate: File, notes: Notes, address: Option<SocketAddr>, loans: &Arc<Loans>) -> Loan {
        let (slate, class) = (Arc::new(slate), notes.startup.class());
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
        locked(&loans.0).insert(notes.key, (client, slate.clone()));
        Loan {
            slate,
            notes,
            class,
            loans: loans.clone(),
        }
    }

    fn write_notes(&self) -> io::Result<()> {
        let notes = self.notes.encode();
        assert!(notes.len() <= ORIGIN.len(), "a startup message and a name are short");
        self.slate.write_all_at(&notes, ORIGIN.start as u64)
    }

    /// A backend of this instance is about to get the client.
    pub(crate) fn note_instance(&mut self, instance: Instance) -> io::Result<()> {
        if self.notes.instance == instance {
            return Ok(());
        }
        self.change(|client| client.instance.clone_from(&instance.name));
        self.notes.instance = instance;
        self.write_notes()
    }

    /// This backend has the client; `None`: it has none.
    pub(crate) fn note_backend(&self, pid: Option<i32>) {
        self.change(|client| client.pid = pid);
    }

    fn change(&self, change: impl FnOnce(&mut LentClient)) {
        if let Some((client, _)) = locked(&self.loans.0).get_mut(&self.notes.key) {
            change(client);
        }
    }

    /// Exact while it has no backend.
    pub(crate) fn outlook(&self) -> io::Result<Outlook> {
        Ok(heads(&self.slate)?.outlook())
    }

    pub(crate) fn slate(&self) -> &Arc<File> {
        &self.slate
    }
}

impl Drop for Loan {
    fn drop(&mut self) {
        locked(&self.loans.0).remove(&self.notes.key);
    }
}
