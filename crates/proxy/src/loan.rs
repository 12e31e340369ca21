//! What the endpoint keeps of a client that it lends: the slate, with its own notes on it.
//!
//! The notes are all that a later proxy needs to go on with the client.

use std::collections::HashMap;
use std::fs::File;
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::fs::FileExt;
use std::sync::{Arc, Mutex};

use control_plane::message::Instance;
use rustix::fs::{MemfdFlags, memfd_create};
use slate::layout::{self, FILE_BYTES, HEADS_BYTES, ORIGIN};
use slate::{Outlook, fields};
use wire_format::handover::CancelKey;

use crate::handover::locked;
use crate::startup::Startup;

/// The backend that has a client, or had it last.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Borrower {
    pub(crate) instance: Instance,
    pub(crate) key: CancelKey,
}

/// Where the clients are, by the keys that their first backends gave them.
#[derive(Default)]
pub(crate) struct Borrowers(Mutex<HashMap<CancelKey, Borrower>>);

impl Borrowers {
    pub(crate) fn of(&self, first_key: CancelKey) -> Option<Borrower> {
        locked(&self.0).get(&first_key).cloned()
    }
}

/// See the module.
pub(crate) struct Loan {
    slate: File,
    /// How the client began.
    pub(crate) startup: Startup,
    first_key: CancelKey,
    pub(crate) borrower: Borrower,
    borrowers: Arc<Borrowers>,
}

impl Loan {
    /// For a client that is about to get its first backend.
    pub(crate) fn new(startup: Startup, borrower: Borrower, borrowers: &Arc<Borrowers>) -> io::Result<Loan> {
        let slate = File::from(memfd_create("borealis-slate", MemfdFlags::CLOEXEC)?);
        slate.set_len(FILE_BYTES as u64)?;
        let mut loan = Loan {
            slate,
            startup,
            first_key: borrower.key,
            borrower: borrower.clone(),
            borrowers: borrowers.clone(),
        };
        loan.note(borrower)?;
        Ok(loan)
    }

    /// As an earlier proxy has noted it.
    pub(crate) fn of_slate(slate: OwnedFd, borrowers: &Arc<Borrowers>) -> io::Result<Loan> {
        let (slate, mut notes) = (File::from(slate), vec![0; ORIGIN.len()]);
        slate.read_exact_at(&mut notes, ORIGIN.start as u64)?;
        let read = || {
            let [startup, first_key, name, address, key] = fields::take(&mut &notes[..])?;
            let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).ok();
            let number = |bytes: &[u8]| bytes.try_into().ok().map(CancelKey::from_le_bytes);
            let instance = Instance {
                name: text(name)?,
                address: text(address)?,
            };
            let borrower = Borrower {
                instance,
                key: number(key)?,
            };
            Some((Startup::of(startup.to_vec())?, number(first_key)?, borrower))
        };
        let (startup, first_key, borrower) = read().ok_or_else(|| io::Error::other("its slate has no notes"))?;
        locked(&borrowers.0).insert(first_key, borrower.clone());
        Ok(Loan {
            slate,
            startup,
            first_key,
            borrower,
            borrowers: borrowers.clone(),
        })
    }

    /// This backend is about to get the client.
    pub(crate) fn note(&mut self, borrower: Borrower) -> io::Result<()> {
        let notes = fields::join(&[
            self.startup.message(),
            &self.first_key.to_le_bytes(),
            borrower.instance.name.as_bytes(),
            borrower.instance.address.as_bytes(),
            &borrower.key.to_le_bytes(),
        ]);
        assert!(notes.len() <= ORIGIN.len(), "a startup message and a name are short");
        self.slate.write_all_at(&notes, ORIGIN.start as u64)?;
        locked(&self.borrowers.0).insert(self.first_key, borrower.clone());
        self.borrower = borrower;
        Ok(())
    }

    /// Exact once the backend is gone.
    pub(crate) fn outlook(&self) -> io::Result<Outlook> {
        let mut heads = [0; HEADS_BYTES];
        self.slate.read_exact_at(&mut heads, 0)?;
        Ok(layout::outlook(&heads))
    }

    pub(crate) fn slate(&self) -> BorrowedFd<'_> {
        self.slate.as_fd()
    }
}

impl Drop for Loan {
    fn drop(&mut self) {
        locked(&self.borrowers.0).remove(&self.first_key);
    }
}
