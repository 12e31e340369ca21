//! Scanning the catalog as of a read point.

use std::collections::BTreeMap;
use std::sync::PoisonError;

use units::Position;
use wire_format::{CatalogEntry, CatalogKey};

use crate::error::ReadError;
use crate::key::{Key, Value, Version, order};
use crate::layer::{BlockCache, each_layer};
use crate::search::{Depth, Search, View};
use crate::segment_store::SegmentStore;

/// Distinct keys taken from each source at once.
const KEYS_AT_ONCE: usize = 4096;
/// Versions of one key that are read in a row. The size of a growing table has millions in a long window: they are searched.
const VERSIONS_SCANNED_MAX: usize = 256;
/// Bytes of one answer, about, and of what is taken from each source at once: an answer has to fit into a frame, however
/// long values are.
pub(crate) const BYTES_MAX: usize = 8 << 20;
/// Bytes that an entry takes besides its value, at most.
const ENTRY_BYTES: usize = CatalogKey::NAME_BYTES_MAX + 24;

/// At most `most` entries with a value, in key order after `after`, until they come to [`BYTES_MAX`]. None: the end.
pub(crate) fn scan(
    segment: &SegmentStore,
    view: View<'_>,
    after: Option<&CatalogKey>,
    most: usize,
    cache: &BlockCache,
) -> Result<Vec<CatalogEntry>, ReadError> {
    let mut found = Vec::new();
    let mut after = after.cloned();
    let mut bytes = 0;
    while found.len() < most && bytes < BYTES_MAX {
        let (part, last) = part(segment, view, after.as_ref(), cache)?;
        for (key, mut versions) in part {
            versions.retain(|version| view.sees(version.position));
            order(&mut versions);
            let newest = versions.pop();
            if let Some(Version {
                position,
                value: Value::Entry(Some(value)),
            }) = newest
                && found.len() < most
                && bytes < BYTES_MAX
            {
                bytes += ENTRY_BYTES + value.len();
                found.push(CatalogEntry {
                    key,
                    lsn: position.lsn,
                    value: Some(value),
                });
            }
        }
        match last {
            Some(last) => after = Some(last),
            None => break,
        }
    }
    segment.check_not_materialized(view.read_point)?;
    Ok(found)
}

/// What was taken from one source.
#[derive(Default)]
struct Taken {
    distinct: usize,
    bytes: usize,
    last: Option<CatalogKey>,
}

type Part = BTreeMap<CatalogKey, Vec<Version>>;

/// Versions of a run of keys, among them the newest that the view sees of each; and the last key of the run unless it reaches the end.
fn part(
    segment: &SegmentStore,
    view: View<'_>,
    after: Option<&CatalogKey>,
    cache: &BlockCache,
) -> Result<(Part, Option<CatalogKey>), ReadError> {
    let mut keys = Part::new();
    let mut last: Option<CatalogKey> = None;
    let from = match after {
        Some(after) => Key::Catalog(after.clone()),
        None => Key::Catalog(CatalogKey::FIRST),
    };
    let mut cut_at = |key: &CatalogKey| {
        if last.as_ref().is_none_or(|last| key < last) {
            last = Some(key.clone());
        }
    };
    let mut take = |taken: &mut Taken, key: CatalogKey, version: Version| {
        if after.is_some_and(|after| key <= *after) {
            return true;
        }
        if taken.last.as_ref() != Some(&key) {
            if let Some(last) = &taken.last
                && (taken.distinct == KEYS_AT_ONCE || BYTES_MAX <= taken.bytes)
            {
                cut_at(last);
                return false;
            }
            taken.distinct += 1;
            taken.last = Some(key.clone());
        }
        taken.bytes += ENTRY_BYTES + version.bytes();
        keys.entry(key).or_default().push(version);
        true
    };
    {
        let memtables = segment.memtables.read().unwrap_or_else(PoisonError::into_inner);
        for memtable in memtables.both() {
            let mut taken = Taken::default();
            'memtable: for (key, versions) in memtable.versions.range(from.clone()..Key::FlushHeader) {
                for version in versions {
                    if let Key::Catalog(key) = key
                        && !take(&mut taken, key.clone(), version.clone())
                    {
                        break 'memtable;
                    }
                }
            }
        }
    }
    let mut searched = Vec::new();
    each_layer(segment.layers().iter(), |layer| {
        let (mut taken, mut in_a_row) = (Taken::default(), (None, 0));
        let mut scan = layer.scan(Some(&from))?;
        while let Some((Key::Catalog(key), version)) = scan.next()? {
            if in_a_row.0.as_ref() != Some(&key) {
                in_a_row = (Some(key.clone()), 0);
            }
            in_a_row.1 += 1;
            if in_a_row.1 == VERSIONS_SCANNED_MAX {
                scan.skip_blocks_of(&Key::Catalog(key.clone()))?;
                searched.push((key.clone(), layer.clone()));
            }
            if !take(&mut taken, key, version) {
                break;
            }
        }
        Ok(())
    })?;
    for (key, layer) in searched {
        let Some(versions) = keys.get_mut(&key) else { continue };
        let mut search = Search {
            key: &Key::Catalog(key),
            after: Position::ZERO,
            view: Some(view),
            depth: Depth::Newest,
            found: Vec::new(),
            blocks_count: 0,
            is_readers: false,
        };
        layer.search(&mut search, cache)?;
        versions.append(&mut search.found);
    }
    if let Some(last) = &last {
        keys.retain(|key, _| key <= last);
    }
    Ok((keys, last))
}
