//! One increment on its way from the storage nodes to the store. After an error it goes on where it was.
//!
//! Invariant: no copy that gave a part had folded anything that the increment's end needs. So every version of the increment is
//! there, or an image within the increment that stands for it, whichever copies gave the parts.

use std::collections::BTreeMap;

use object_store::Store;
use units::{GroupId, Lsn, Position};
use wire_format::message::VersionCursor;

use crate::contents;
use crate::envelope::Object;
use crate::error::ArchiveError;
use crate::format::{Cut, Cuts, Increment, ObjectName, bytes_of};
use crate::keys::Keys;
use crate::limits::Limits;
use crate::objects;
use crate::parts::{Part, Parts};
use crate::source::{Look, Source};

/// An increment that is being fetched and uploaded.
pub(crate) struct Transfer {
    pub(crate) look: Look,
    /// The clock before the look.
    seen_us: u64,
    pub(crate) level: u32,
    pub(crate) after: Position,
    pub(crate) through: Cut,
    /// It begins with its volume's own log, and the increment before it ends with that of the volume before.
    pub(crate) is_at_seam: bool,
    /// Its volume is that of another writer, and takes over from the one before at this time.
    parallel_since_us: Option<u64>,
    cuts: Vec<(Lsn, u64)>,
    /// The highest floor that a copy has told.
    floor: Lsn,
    /// The groups that have more to give, each with its last batch.
    ends: BTreeMap<GroupId, Lsn>,
    /// Where the first of them goes on.
    from: VersionCursor,
    fetched: Parts,
    pub(crate) data: Vec<ObjectName>,
}

impl Transfer {
    /// For what is durable above `after`, at least up to a cut above `beyond`; `None`: there is no such cut.
    pub(crate) fn begin(
        source: &mut dyn Source,
        (look, seen_us): (Look, u64),
        after: Position,
        beyond: Lsn,
        parallel_since_us: Option<u64>,
        limits: &Limits,
    ) -> Result<Option<Transfer>, ArchiveError> {
        // A base has one cut, its end. The first flushes of a volume, its import, are no database.
        // The base of another writer's volume ends where that volume takes over, so that the next increment has the times since.
        // That is below `beyond` if the writer has restarted since.
        let ends_at_us = parallel_since_us.filter(|_| after == Position::ZERO);
        let lowest = match after == Position::ZERO {
            true if ends_at_us.is_some() => look.floor,
            true => look.floor.max(source.log_needed_from(look.durable)),
            false => look.floor,
        };
        let mut at = after.lsn.max(Lsn::from_raw(lowest.raw().saturating_sub(1)));
        let mut floor = if after.lsn < at { lowest } else { Lsn::ZERO };
        let (mut cuts, mut ends, mut open) = (Vec::new(), BTreeMap::new(), BTreeMap::new());
        while at < look.durable && (cuts.len() < limits.cuts_max || cuts.last().is_some_and(|(end, _)| *end <= beyond))
        {
            let part = source.flushes(at, look.path.position_of(look.durable))?;
            if part.through <= at {
                return Err(ArchiveError::Source(format!("group 0 tells nothing above {at}")));
            }
            (at, floor) = (part.through, floor.max(part.floor));
            for flush in part.flushes {
                let groups = flush.groups.iter().chain([&GroupId::LEAD]);
                open.extend(groups.map(|group| (*group, flush.end)));
                if flush.boundary == flush.end {
                    ends.append(&mut open);
                    // The archive has the earlier times from the other volume.
                    let taken_over_us = parallel_since_us.filter(|since_us| flush.written_at_us <= *since_us);
                    if taken_over_us.is_some() {
                        cuts.clear();
                    }
                    cuts.push((flush.end, taken_over_us.unwrap_or(flush.written_at_us)));
                }
            }
        }
        if ends_at_us.is_some() {
            cuts.truncate(1);
            if cuts.first().map(|(_, at_us)| *at_us) != ends_at_us {
                // The volume has no state of that time, so the archive gets a gap.
                return Transfer::begin(source, (look, seen_us), after, beyond, None, limits);
            }
        }
        let Some(&(end, at_us)) = cuts.last().filter(|(end, _)| beyond < *end || ends_at_us.is_some()) else {
            return Ok(None);
        };
        if after.lsn < floor || after == Position::ZERO {
            // Headers are gone that named groups.
            ends = source.ends(end)?;
        }
        let position = look.path.position_of(end);
        let mut transfer = Transfer::of(look, seen_us, after, Cut { position, at_us }, ends);
        (transfer.cuts, transfer.parallel_since_us) = (cuts, parallel_since_us);
        transfer.note_floor(source, floor)?;
        Ok(Some(transfer))
    }

    /// For the versions between two cuts, of which these groups have some.
    pub(crate) fn of(
        look: Look,
        seen_us: u64,
        after: Position,
        through: Cut,
        mut ends: BTreeMap<GroupId, Lsn>,
    ) -> Transfer {
        ends.retain(|_, end| after.lsn < *end);
        Transfer {
            look,
            seen_us,
            level: 0,
            after,
            through,
            is_at_seam: false,
            parallel_since_us: None,
            cuts: Vec::new(),
            floor: Lsn::ZERO,
            ends,
            from: VersionCursor::default(),
            fetched: Parts::default(),
            data: Vec::new(),
        }
    }

    /// For an increment beside the others, up to where one of them ends.
    pub(crate) fn consolidations(
        source: &mut dyn Source,
        look: Look,
        (level, after): (u32, Position),
        through: Cut,
    ) -> Result<Transfer, ArchiveError> {
        let ends = source.ends(through.position.lsn)?;
        let look = Look {
            is_quiet: false,
            ..look
        };
        Ok(Transfer {
            level,
            ..Transfer::of(look, 0, after, through, ends)
        })
    }

    fn note_floor(&mut self, source: &dyn Source, floor: Lsn) -> Result<(), ArchiveError> {
        let through = self.through.position.lsn;
        if source.log_needed_from(through) < floor {
            return Err(ArchiveError::Overtaken { through, floor });
        }
        self.floor = self.floor.max(floor);
        Ok(())
    }

    /// Bytes that it has uploaded.
    pub(crate) fn bytes(&self) -> u64 {
        bytes_of(&self.data)
    }

    /// Whether it ends early, since it has no room for more cuts or is the base of a volume that takes over.
    pub(crate) fn has_more(&self, limits: &Limits) -> bool {
        limits.cuts_max <= self.cuts.len() || (self.after == Position::ZERO && self.parallel_since_us.is_some())
    }

    /// Whether all versions are in the store.
    pub(crate) fn is_done(&self) -> bool {
        self.ends.is_empty() && self.fetched.parts.is_empty()
    }

    /// Fetches and uploads one object, before the manifest of this number.
    pub(crate) fn advance(
        &mut self,
        store: &dyn Store,
        source: &mut dyn Source,
        manifest: u64,
        limits: &Limits,
        keys: Option<&Keys>,
    ) -> Result<(), ArchiveError> {
        while let Some((&group, &end)) = self.ends.first_key_value()
            && self.fetched.parts.iter().map(|part| part.content.len()).sum::<usize>() < limits.object_bytes
        {
            let versions = source.versions(group, (self.after, self.look.path.position_of(end)), &self.from)?;
            if versions.through.lsn < end {
                let through = versions.through;
                return Err(ArchiveError::Source(format!(
                    "group {group} is whole up to {through}, not {end}"
                )));
            }
            self.note_floor(source, versions.floor.lsn)?;
            let part = Part {
                group,
                from: self.from.clone(),
                next: versions.next,
                runs: versions.runs,
                content: versions.content,
            };
            let part = with_active_key(&part, keys)?;
            if part.next.is_none() {
                self.ends.remove(&group);
            }
            self.from = part.next.clone().unwrap_or_default();
            self.fetched.parts.push(part);
        }
        // The key may have changed since an earlier step has fetched a part.
        for part in &mut self.fetched.parts {
            if part
                .blocks()
                .any(|block| encryption::key_of(block) != keys.map(Keys::active))
            {
                *part = with_active_key(part, keys)?;
            }
        }
        if !self.fetched.parts.is_empty() {
            let name = (manifest, source.random()?);
            self.data.push(contents::write_parts(store, name, &self.fetched, keys)?);
            self.fetched.parts.clear();
        }
        Ok(())
    }

    /// The increment, once all versions are in the store. `before` is the last one that went on with the history.
    pub(crate) fn finish(
        &self,
        store: &dyn Store,
        source: &mut dyn Source,
        manifest: u64,
        (before, settings): (Option<&Increment>, ObjectName),
    ) -> Result<Increment, ArchiveError> {
        assert!(self.is_done(), "a manifest names only what is there");
        let (
            Transfer {
                look, after, through, ..
            },
            end,
        ) = (self, self.through.position.lsn);
        let is_exact = self.floor <= after.lsn && *after != Position::ZERO && self.level == 0;
        let is_kept = |(cut, _): &(Lsn, u64)| match *after == Position::ZERO {
            true => *cut == end,
            false => is_exact || self.floor <= source.log_needed_from(*cut),
        };
        let cuts: Vec<(Lsn, u64)> = self.cuts.iter().copied().filter(is_kept).collect();
        let times = || cuts.iter().map(|(_, at_us)| *at_us).chain([through.at_us]);
        // What the volume before this one wrote last may not have been fetched: times are missing up to this one's own log.
        let is_same_volume = before.is_none_or(|before| before.volume == look.volume);
        let is_own = |cut: &&(Lsn, u64)| is_same_volume || look.path.position_of(cut.0).epoch == through.position.epoch;
        let follows = is_exact && is_same_volume && before.is_some_and(|before| before.through.position == *after);
        let takes_over = cuts
            .first()
            .is_some_and(|(_, at_us)| Some(*at_us) == self.parallel_since_us);
        let has_all = look.is_quiet && look.durable == end;
        let mut increment = Increment {
            number: manifest,
            level: self.level,
            volume: look.volume,
            shape: look.shape.clone(),
            path: look.path.clone(),
            after: *after,
            through: *through,
            lowest: match is_exact {
                true => Lsn::ZERO,
                false => cuts.first().map_or(end, |(cut, _)| *cut),
            },
            earliest_us: times().min().unwrap_or(through.at_us),
            begins_us: match before.filter(|_| takes_over || (is_exact && self.is_at_seam)) {
                Some(before) => Some(before.until_us),
                None => cuts.iter().find(is_own).map(|(_, at_us)| *at_us).filter(|_| !follows),
            },
            until_us: times().chain(has_all.then_some(self.seen_us)).max().unwrap_or(0),
            cuts: None,
            settings,
            data: self.data.clone(),
        };
        if 1 < cuts.len() {
            let name = (manifest, source.random()?);
            increment.cuts = Some(objects::write(store, name, &Cuts(cuts).encode())?);
        }
        Ok(increment)
    }
}

/// A storage node may learn of a key before or after the archiver does. No block is stored whose key the manifest lacks.
fn with_active_key(part: &Part, keys: Option<&Keys>) -> Result<Part, ArchiveError> {
    let corrupt = |why: &str| ArchiveError::Source(format!("protection group {} sent corrupt data: {why}", part.group));
    match (keys, part.blocks().find_map(encryption::key_of)) {
        (Some(keys), _) => contents::encrypt_blocks(part, &keys.all, keys, corrupt),
        (None, Some(key)) => Err(ArchiveError::MissingKey(key)),
        (None, None) => Ok(part.clone()),
    }
}
