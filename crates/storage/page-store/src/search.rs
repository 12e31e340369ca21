//! The search for the versions of one key, from the newest places to the oldest.

use timeline::Path;
use units::{Lsn, Position};

use crate::key::{Key, Version};

/// A history up to a read point.
#[derive(Clone, Copy, Debug)]
pub(crate) struct View<'a> {
    pub(crate) path: &'a Path,
    pub(crate) read_point: Lsn,
}

impl View<'_> {
    pub(crate) fn sees(self, position: Position) -> bool {
        position.lsn <= self.read_point && self.path.sees(position)
    }
}

/// How far back a search goes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Depth {
    /// To the oldest version.
    All,
    /// To the newest version that a page can be made from. The search may find older ones, but reads no block for them.
    Base,
    /// To the newest version, in the same way.
    Newest,
}

/// What a search asks for, and what it has found.
pub(crate) struct Search<'a> {
    pub(crate) key: &'a Key,
    /// Versions at or below this are of no use. It rises with each base.
    pub(crate) after: Position,
    /// `None`: versions of every history.
    pub(crate) view: Option<View<'a>>,
    pub(crate) depth: Depth,
    /// In the order in which they lie in each place.
    pub(crate) found: Vec<Version>,
    /// The blocks of layers that it has looked into.
    pub(crate) blocks_count: u64,
    /// A reader waits for it, and not background work.
    pub(crate) is_readers: bool,
}

impl Search<'_> {
    /// Keeps a version of the key, if it is of use.
    pub(crate) fn offer(&mut self, version: &Version) {
        if self.wants(version.position) {
            self.keep(version.clone());
        }
    }

    /// The same, without a clone.
    pub(crate) fn offer_owned(&mut self, version: Version) {
        if self.wants(version.position) {
            self.keep(version);
        }
    }

    fn wants(&self, position: Position) -> bool {
        self.after < position && self.view.is_none_or(|view| view.sees(position))
    }

    fn keep(&mut self, version: Version) {
        if self.depth == Depth::Base && version.is_base() {
            self.after = version.position;
            // Within a window a page has hundreds of versions before its newest image.
            self.found.retain(|found| version.position <= found.position);
        }
        self.found.push(version);
    }
}
