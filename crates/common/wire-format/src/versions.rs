//! How one copy of a group gives another what lies in its layers: blocks as they lie in the files, and what they are.

use bytes::Bytes;
use timeline::Path;
use units::{Lsn, Position};

use crate::codec::{CodecError, Reader, Writer};
use crate::layout;

/// Where a walk through all versions of a segment goes on.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct VersionCursor {
    /// The next key, as the page store names it; empty: the first of all.
    pub key: Bytes,
    /// Of this key only versions above this position.
    pub above: Position,
}

/// Which versions of a segment are given.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct VersionsAsked {
    /// The history that the asker goes along: only what it sees.
    pub path: Path,
    /// Only versions above this position.
    pub after: Position,
    /// Where to begin.
    pub from: VersionCursor,
    /// The first key that is not asked for; empty: none.
    pub until: Bytes,
    /// About how many bytes, as layers have them.
    pub bytes_max: u32,
    /// Up to this batch the segment holds everything, and it is durable.
    pub through: Position,
    /// Below this it may lack versions.
    pub floor: Position,
}

/// Which positions some versions have: enough to say, without looking at them, that a history sees them all.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Extent {
    /// None lies below this.
    oldest: Position,
    /// None of its reign lies above one of these: one for each reign, reigns rising. Empty: there are no versions.
    newest: Vec<Position>,
}

impl Extent {
    /// A version more.
    pub fn add(&mut self, position: Position) {
        if self.newest.is_empty() || position < self.oldest {
            self.oldest = position;
        }
        match self.newest.binary_search_by_key(&position.epoch, |newest| newest.epoch) {
            Ok(at) => self.newest[at] = self.newest[at].max(position),
            Err(at) => self.newest.insert(at, position),
        }
    }

    /// The versions of `other` as well.
    pub fn add_all(&mut self, other: &Extent) {
        if let Some(first) = other.newest.first() {
            self.add(other.oldest.min(*first));
            other.newest.iter().for_each(|newest| self.add(*newest));
        }
    }

    /// No version lies above this.
    pub fn newest(&self) -> Position {
        self.newest.last().copied().unwrap_or(Position::ZERO)
    }

    /// Where the last version ends that belongs to this history, or where the history left those above.
    pub fn reach(&self, path: &Path) -> Lsn {
        let reach = self.newest.iter().map(|newest| path.reach(*newest).lsn);
        reach.max().unwrap_or(Lsn::ZERO)
    }

    /// Whether every version lies above `after` and belongs to this history. `false` if that is not certain.
    pub fn is_all_wanted(&self, path: &Path, after: Position) -> bool {
        let above = after == Position::ZERO || after < self.oldest;
        above && self.newest.iter().all(|newest| path.sees(*newest))
    }

    fn has_rising_reigns(&self) -> bool {
        self.newest.is_sorted_by(|one, next| one.epoch < next.epoch)
    }
}

/// A block of a layer, without its bytes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct BlockName {
    /// The key of its first version, as the page store names it.
    pub first_key: Bytes,
    /// How long it is.
    pub bytes: u32,
    /// The checksum of its bytes.
    pub checksum: u32,
}

/// Blocks whose versions stand sorted by key, as in one layer.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Run {
    /// The blocks, in their order.
    pub blocks: Vec<BlockName>,
    /// No key lies behind this one.
    pub last_key: Bytes,
    /// The positions of the versions.
    pub extent: Extent,
}

impl Run {
    /// Bytes of its blocks.
    pub fn bytes(&self) -> u64 {
        self.blocks.iter().map(|block| u64::from(block.bytes)).sum()
    }
}

/// A part of a segment's versions.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Versions {
    /// Each is sorted by key; two of them may hold versions of the same one.
    pub runs: Vec<Run>,
    /// The bytes of all blocks, one run after the other.
    pub content: Bytes,
    /// Where the next part begins; `None`: this was the last one.
    pub next: Option<VersionCursor>,
    /// A batch's name: every key asked for has all its versions up to here.
    pub through: Position,
    /// Versions that only reads below this position need may be missing.
    pub floor: Position,
    /// Keys that divide all versions into parts of about the same size, for several askers. Only in the first part.
    pub splits: Vec<Bytes>,
    /// Bytes of all layers with versions above what was asked, about. Only in the first part.
    pub bytes_expected: u64,
}

impl Versions {
    /// What it says about the versions, without the versions.
    pub fn without_content(&self) -> Versions {
        Versions {
            runs: Vec::new(),
            content: Bytes::new(),
            ..self.clone()
        }
    }

    fn are_as_long_as_their_blocks(&self) -> bool {
        self.runs.iter().map(Run::bytes).sum::<u64>() == self.content.len() as u64
    }
}

/// Where bytes lie in an archive.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Origin {
    /// By this number a storage node finds the way to the archive's store.
    pub archive: u64,
    /// The first number in the object's name.
    pub list: u64,
    /// The second.
    pub random: u64,
    /// Where they begin in the object.
    pub offset: u64,
}

/// A part of a pass whose blocks stay in an archive until the segment's node has fetched them.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Outline {
    /// Where it begins.
    pub from: VersionCursor,
    /// Where the next part does; `None`: this is the last one.
    pub next: Option<VersionCursor>,
    /// What the blocks are.
    pub runs: Vec<Run>,
    /// Where their bytes are, one run after the other.
    pub origin: Origin,
}

layout! { struct Origin { archive, list, random, offset } }
layout! { struct Outline { from, next, runs, origin } }
layout! { struct VersionCursor { key with copied, above } }
layout! { struct Extent { oldest, newest } if Extent::has_rising_reigns }
layout! { struct BlockName { first_key, bytes, checksum } }
layout! { struct Run { blocks, last_key, extent } }
layout! {
    struct Versions { runs, content with attached, next, through, floor, splits with copied_list, bytes_expected }
    if Versions::are_as_long_as_their_blocks
}

/// The blocks are the frame's attachment. Their names have their checksums.
mod attached {
    use super::{Bytes, CodecError, Reader, Writer};

    pub(super) fn write(content: &Bytes, out: &mut Writer) {
        out.attach(content.clone());
    }

    pub(super) fn read(input: &mut Reader, _: &'static str) -> Result<Bytes, CodecError> {
        Ok(input.take_attachment())
    }
}

/// A copy keeps the keys of each of its parts until it ends. As slices, they would keep megabytes of blocks in memory for each.
mod copied {
    use super::{Bytes, CodecError, Reader, Writer};

    pub(super) fn write(key: &Bytes, out: &mut Writer) {
        out.bytes(key);
    }

    pub(super) fn read(input: &mut Reader, of: &'static str) -> Result<Bytes, CodecError> {
        input.bytes(of).map(|key| Bytes::copy_from_slice(&key))
    }
}

mod copied_list {
    use super::{Bytes, CodecError, Reader, Writer, copied};

    pub(super) fn write(keys: &[Bytes], out: &mut Writer) {
        out.list(keys, copied::write);
    }

    pub(super) fn read(input: &mut Reader, of: &'static str) -> Result<Vec<Bytes>, CodecError> {
        input.list(of, |input| copied::read(input, of))
    }
}

#[cfg(test)]
mod tests {
    use timeline::Branch;
    use units::{Epoch, Lsn};

    use super::*;
    use crate::Element;

    fn position(epoch: u64, lsn: u64) -> Position {
        Position::new(Epoch::from_raw(epoch), Lsn::from_raw(lsn))
    }

    fn extent(positions: &[Position]) -> Extent {
        let mut extent = Extent::default();
        positions.iter().for_each(|position| extent.add(*position));
        extent
    }

    #[test]
    fn what_is_kept_of_an_answer_does_not_keep_its_frame() {
        let key = Bytes::from_static(b"key");
        let sent = Versions {
            runs: Vec::new(),
            content: Bytes::new(),
            next: Some(VersionCursor {
                key: key.clone(),
                above: Position::ZERO,
            }),
            through: Position::ZERO,
            floor: Position::ZERO,
            splits: vec![key],
            bytes_expected: 0,
        };
        let mut out = Writer::with_capacity(64);
        sent.write(&mut out);
        let frame = Bytes::copy_from_slice(&out.finish());
        let received = Versions::read(&mut Reader::new(frame.clone()), "versions").expect("it reads back");
        assert!(received == sent && frame.is_unique());
    }

    #[test]
    fn an_extent_is_wanted_only_if_every_version_is() {
        let branches = [(1, 0, 0), (3, 1, 100)].map(|(epoch, parent, lsn)| Branch {
            epoch: Epoch::from_raw(epoch),
            parent: position(parent, lsn),
        });
        let path = Path::new(branches.to_vec()).expect("a path");
        let seen = [position(3, 120), position(1, 100), position(1, 50), position(3, 110)];
        assert!(extent(&seen).is_all_wanted(&path, Position::ZERO));
        assert!(extent(&seen).is_all_wanted(&path, position(1, 49)));
        assert!(!extent(&seen).is_all_wanted(&path, position(1, 50)));
        for unseen in [position(1, 101), position(2, 60), position(4, 1)] {
            let mut with = extent(&seen);
            with.add_all(&extent(&[unseen]));
            assert!(!with.is_all_wanted(&path, Position::ZERO), "{unseen}");
        }
        assert_eq!(extent(&seen).newest(), position(3, 120));
        let mut both = extent(&seen[..2]);
        both.add_all(&extent(&seen[2..]));
        both.add_all(&Extent::default());
        assert_eq!(both, extent(&seen));
    }
}
