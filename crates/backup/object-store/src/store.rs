//! What is asked of a store, and what can go wrong.

use std::ops::Range;

use bytes::Bytes;

/// No object is longer: a reader takes no more into memory.
pub const OBJECT_BYTES_MAX: u64 = 1 << 30;

/// Immutable objects by their names. A name is a folder, a slash, and letters, digits, dots, dashes and underscores.
pub trait Store: Send + Sync {
    /// An object; `None`: there is none of that name.
    fn get(&self, name: &str) -> Result<Option<Bytes>, StoreError>;

    /// These bytes of an object, or fewer if it ends before. The range is not empty.
    fn get_range(&self, name: &str, range: Range<u64>) -> Result<Option<Bytes>, StoreError> {
        Ok(self.get(name)?.map(|object| part_of(&object, range)))
    }

    /// Makes an object unless there is one. After an error it may be there, or come later.
    fn create(&self, name: &str, content: &Bytes) -> Result<Creation, StoreError>;

    /// The names in a folder, with the folder. Some stores name a new object only after a while.
    fn list(&self, folder: &str) -> Result<Vec<String>, StoreError>;

    /// Removes an object, if it is there.
    fn remove(&self, name: &str) -> Result<(), StoreError>;

    /// A URL that gives the object to anybody, for so many seconds; `None`: this store has none.
    fn link(&self, _name: &str, _seconds: u64) -> Option<String> {
        None
    }

    /// The folders at its top level, each of which may be a store. A store that cannot be searched has none.
    fn folders(&self) -> Result<Vec<String>, StoreError> {
        Ok(Vec::new())
    }

    /// Whether each request takes a round trip, so that it pays to read objects together that may not be needed.
    fn is_remote(&self) -> bool {
        false
    }
}

/// What an object has of these bytes.
pub(crate) fn part_of(object: &Bytes, range: Range<u64>) -> Bytes {
    let [start, end] = [range.start, range.end].map(|at| at.min(object.len() as u64) as usize);
    object.slice(start..end)
}

/// What became of an object that was to be made.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Creation {
    /// It is there now.
    Made,
    /// There was one already, perhaps of an earlier attempt whose answer was lost.
    Exists,
}

/// Who has to act.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Trouble {
    /// The store is unreachable, or another server responds in its place.
    Away,
    /// It responds, but is throttling requests or failing temporarily.
    Busy,
    /// It does not permit this.
    Denied,
    /// The bucket or the folder is not there.
    NoPlace,
    /// It has no room.
    Full,
    /// How to reach it is not said, or wrongly.
    Access,
}

/// Why a store did not do what it was asked.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{what}")]
pub struct StoreError {
    /// Of which kind.
    pub trouble: Trouble,
    /// What was asked, and what came of it.
    pub what: String,
    /// Advice for this particular cause, which replaces the general advice for `trouble`.
    hint: Option<&'static str>,
}

impl StoreError {
    /// One of this kind.
    pub fn new(trouble: Trouble, what: impl Into<String>) -> StoreError {
        let what = what.into();
        StoreError {
            trouble,
            what,
            hint: None,
        }
    }

    /// An invalid or incomplete configuration.
    pub(crate) fn invalid(what: impl Into<String>) -> StoreError {
        StoreError::new(Trouble::Access, what)
    }

    pub(crate) fn with_hint(mut self, hint: &'static str) -> StoreError {
        self.hint = Some(hint);
        self
    }

    /// Names the operation that failed.
    pub(crate) fn during(mut self, operation: &str) -> StoreError {
        self.what = format!("{operation}: {}", self.what);
        self
    }

    /// Whether the same request may succeed later without an operator's help.
    pub fn is_transient(&self) -> bool {
        matches!(self.trouble, Trouble::Away | Trouble::Busy)
    }

    /// What to do about it.
    pub fn hint(&self) -> &'static str {
        self.hint.unwrap_or(match self.trouble {
            Trouble::Busy => "the store is overloaded or failing: check its health and its request limits",
            Trouble::Away => "check that the store is running, and that this host reaches it and trusts its certificate",
            Trouble::Denied => {
                "check the credentials or the link, this host's clock, and the rights to read, write, list and delete there"
            }
            Trouble::NoPlace => "create the bucket or mount the folder, or correct the URL",
            Trouble::Full => "free space in the store",
            Trouble::Access => "`borealis backup to --help` explains how a store is reached",
        })
    }
}
