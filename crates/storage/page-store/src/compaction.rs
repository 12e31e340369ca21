//! Memtables become layers, layers become fewer.

use std::collections::BTreeSet;
use std::sync::Arc;

use units::Position;

use crate::error::ReadError;
use crate::horizon::Horizon;
use crate::key::{Key, Version, order};
use crate::layer::writer::LayerWriter;
use crate::layer::{Layer, Scan, ScannedBlock};
use crate::materialize::Materializer;
use crate::memtable::{Memtable, VERSION_BYTES};

/// The smallest size class of layers; each is four times the one before.
const SIZE_CLASS_BYTES: u64 = 4 << 20;
/// A layer is compacted with smaller ones only once they have a quarter of its bytes together, or if it is so small anyway.
const SIZE_RATIO_MAX: u64 = 4;
const SMALL_LAYER_BYTES: u64 = 256 << 10;
/// Smaller layers are joined even if their keys do not overlap, so that the number of files stays small.
const DISJOINT_LAYER_BYTES_MIN: u64 = if cfg!(test) { 256 << 10 } else { 64 << 20 };
/// A compaction holds as many bytes of one key as so many blocks have.
const STRETCH_BLOCKS: usize = 64;
/// Shared layers are compacted when their size class has so many times the usual number.
const SHARED_PATIENCE: usize = 4;

/// Writes a memtable out, materialized; the caller syncs it. `None`: nothing of it has to stay. `pace` is called between keys.
pub(crate) fn write_memtable(
    memtable: &Memtable,
    mut materializer: Option<&mut Materializer<'_>>,
    mut writer: LayerWriter,
    pace: &dyn Fn(),
) -> Result<Option<Layer>, ReadError> {
    for (key, versions) in &memtable.versions {
        let mut versions = versions.clone();
        match &mut materializer {
            Some(materializer) => versions = materializer.materialize(key, versions, false),
            None => order(&mut versions),
        }
        push_all(&mut writer, key, &versions)?;
        pace();
    }
    writer.finish_unsynced()
}

fn push_all(writer: &mut LayerWriter, key: &Key, versions: &[Version]) -> Result<(), ReadError> {
    versions
        .iter()
        .try_for_each(|version| writer.push(key, version))
        .map_err(|error| ReadError::io("a new layer", &error))
}

/// The layers to compact next: as many of one size class as the configuration waits for. None that could not be read to its
/// end: it would keep the others from being compacted, too. To compact a layer that other segments name makes a copy of it, so `shared` ones
/// wait until there are many.
pub(crate) fn choose(
    layers: &[Arc<Layer>],
    shared: &BTreeSet<u64>,
    compaction_layers: usize,
) -> Option<Vec<Arc<Layer>>> {
    if layers.len() < compaction_layers {
        return None;
    }
    let class = |layer: &Layer| (layer.file_bytes / SIZE_CLASS_BYTES).max(1).ilog(4);
    let sound = || layers.iter().filter(|layer| layer.is_whole());
    let mut classes: Vec<u32> = sound().map(|layer| class(layer)).collect();
    classes.sort_unstable();
    classes.dedup();
    classes.into_iter().find_map(|wanted| {
        let mut same: Vec<Arc<Layer>> = sound().filter(|layer| class(layer) == wanted).cloned().collect();
        if same.len() < SHARED_PATIENCE * compaction_layers {
            same.retain(|layer| !shared.contains(&layer.number));
        }
        let bytes_max = largest_worth_compacting(same.iter().map(|layer| layer.file_bytes).collect());
        same.retain(|layer| layer.file_bytes <= bytes_max);
        (compaction_layers <= same.len() && !are_large_and_disjoint(&mut same)).then_some(same)
    })
}

/// An import or a repair divides a segment among such layers. A read searches only one of them, so joining them would gain nothing.
fn are_large_and_disjoint(layers: &mut [Arc<Layer>]) -> bool {
    layers.iter().all(|layer| DISJOINT_LAYER_BYTES_MIN <= layer.file_bytes) && {
        layers.sort_by(|one, other| one.last_key.cmp(&other.last_key));
        layers.is_sorted_by(|one, next| Some(&one.last_key) <= next.blocks.first_key())
    }
}

/// The smallest class has kilobytes beside megabytes: a fork writes out every memtable, and among many segments each has a small one. To
/// compact them all would write the whole volume anew for a few seconds of log.
fn largest_worth_compacting(mut sizes: Vec<u64>) -> u64 {
    sizes.sort_unstable();
    let (mut smaller_bytes, mut largest) = (0, 0);
    for bytes in sizes {
        if bytes <= SMALL_LAYER_BYTES.max(SIZE_RATIO_MAX * smaller_bytes) {
            largest = bytes;
        }
        smaller_bytes += bytes;
    }
    largest
}

/// The layers that searches have read so often that a compaction costs less than they did: a page has its versions in one block afterwards,
/// where it had some in a block of each.
pub(crate) fn much_searched(layers: &[Arc<Layer>], shared: &BTreeSet<u64>) -> Option<Vec<Arc<Layer>>> {
    let is_due = |layer: &&Arc<Layer>| layer.is_much_searched() && layer.is_whole() && !shared.contains(&layer.number);
    let due: Vec<Arc<Layer>> = layers.iter().filter(is_due).cloned().collect();
    (1 < due.len()).then_some(due)
}

/// The layers whose old versions nobody wants any more. They need not wait for others to be compacted with.
pub(crate) fn expired(layers: &[Arc<Layer>], shared: &BTreeSet<u64>, horizon: &Horizon) -> Option<Vec<Arc<Layer>>> {
    let is_passed =
        |layer: &Layer| layer.keeps_history && layer.extent.reach(&horizon.path) <= horizon.materialization_point();
    let is_due = |layer: &&Arc<Layer>| is_passed(layer) && layer.is_whole() && !shared.contains(&layer.number);
    let due: Vec<Arc<Layer>> = layers.iter().filter(is_due).cloned().collect();
    (!due.is_empty()).then_some(due)
}

/// Compacts layers into one, materialized if there is a materializer. `None`: nothing has to stay. `pace` is called between keys. Answers
/// also how many bytes of blocks went over as they were.
///
/// Log of a load fills one range of keys after the other, so that most blocks meet nothing of other layers. What the folder leaves
/// of such a block is written out only if it is not the same: to pack takes far longer than to look. Into a settled one nobody looks.
pub(crate) fn compact(
    layers: &[Arc<Layer>],
    materializer: Option<&mut Materializer<'_>>,
    writer: LayerWriter,
    pace: &dyn Fn(),
) -> Result<(Option<Layer>, u64), ReadError> {
    let sources = layers.iter().map(Source::of).collect::<Result<Vec<_>, _>>()?;
    let mut compaction = Compaction {
        stretch_bytes: STRETCH_BLOCKS * writer.block_bytes(),
        sources,
        materializer,
        writer,
        pace,
        bytes_passed_on: 0,
    };
    while let Some(first) = compaction.first() {
        if compaction.pass_settled_block(first)? {
            continue;
        }
        match compaction.undivided_block(first) {
            Some(block) => compaction.take_block(first, &block)?,
            None => compaction.take_key(first)?,
        }
    }
    Ok((compaction.writer.finish()?, compaction.bytes_passed_on))
}

struct Source {
    scan: Scan,
    /// The next version, unless a settled block comes next.
    next: Option<(Key, Version)>,
    settled: Option<Arc<ScannedBlock>>,
    /// Whether `next` is the first version of its block.
    begins_block: bool,
}

impl Source {
    fn of(layer: &Arc<Layer>) -> Result<Source, ReadError> {
        let mut source = Source {
            scan: layer.scan(None)?,
            next: None,
            settled: None,
            begins_block: true,
        };
        source.go_on()?;
        Ok(source)
    }

    fn key(&self) -> Option<&Key> {
        let version = self.next.as_ref().map(|(key, _)| key);
        version.or_else(|| Some(&self.settled.as_ref()?.entry.first_key))
    }

    fn go_on(&mut self) -> Result<(), ReadError> {
        self.begins_block = self.scan.is_between_blocks();
        self.settled = self.scan.settled_block()?;
        if self.settled.is_none() {
            self.next = self.scan.next()?;
        }
        Ok(())
    }

    /// Looks into the block that comes next, settled or not.
    fn open_block(&mut self) -> Result<(), ReadError> {
        if self.settled.take().is_some() {
            self.next = self.scan.next()?;
        }
        Ok(())
    }

    /// Leaves out the settled block that comes next.
    fn skip_block(&mut self) -> Result<(), ReadError> {
        self.scan.skip_block();
        self.go_on()
    }

    /// Where its next version of `key` stands, if that is the next one.
    fn position_of(&mut self, key: &Key) -> Result<Option<Position>, ReadError> {
        if self.key() == Some(key) {
            self.open_block()?;
        }
        let next = self.next.as_ref().filter(|(found, _)| found == key);
        Ok(next.map(|(_, version)| version.position))
    }

    /// Adds its next versions of `key` to `versions`, as long as `is_wanted` says so.
    fn take(
        &mut self,
        key: &Key,
        versions: &mut Vec<Version>,
        mut is_wanted: impl FnMut(&Version) -> bool,
    ) -> Result<(), ReadError> {
        self.position_of(key)?;
        while let Some((_, version)) = self.next.take_if(|(found, version)| found == key && is_wanted(version)) {
            versions.push(version);
            self.go_on()?;
        }
        Ok(())
    }
}

fn is_same(one: Option<&Arc<ScannedBlock>>, other: Option<&Arc<ScannedBlock>>) -> bool {
    one.zip(other).is_some_and(|(one, other)| Arc::ptr_eq(one, other))
}

struct Compaction<'a, 'b> {
    sources: Vec<Source>,
    materializer: Option<&'a mut Materializer<'b>>,
    writer: LayerWriter,
    pace: &'a dyn Fn(),
    bytes_passed_on: u64,
    /// Of one key's versions in memory at once, about.
    stretch_bytes: usize,
}

impl Compaction<'_, '_> {
    /// The source with the next key, or one of them.
    fn first(&self) -> Option<usize> {
        let keys = self
            .sources
            .iter()
            .enumerate()
            .filter_map(|(at, source)| Some((source.key()?, at)));
        keys.min().map(|(_, at)| at)
    }

    /// The block that a source is at the beginning of, if no other source has anything between its first and its last key. Not a
    /// short one: blocks that are cut short here and there must not become ever more.
    fn undivided_block(&self, at: usize) -> Option<Arc<ScannedBlock>> {
        let source = &self.sources[at];
        let block = source.scan.block().filter(|_| source.begins_block)?;
        let behind = source.scan.behind(block);
        let others = self.sources.iter().enumerate().filter(|(other, _)| *other != at);
        let is_undivided = others.filter_map(|(_, other)| other.key()).all(|key| behind < key);
        (is_undivided && self.writer.is_worth_a_block(block.unpacked_bytes())).then(|| block.clone())
    }

    /// Passes a settled block on that comes next in a source, if no other source has anything of its keys. Otherwise it is opened.
    fn pass_settled_block(&mut self, at: usize) -> Result<bool, ReadError> {
        if self.sources[at].settled.is_none() {
            return Ok(false);
        }
        let undivided = self.undivided_block(at);
        let source = &mut self.sources[at];
        if let Some(block) = undivided {
            let (behind, extent) = (source.scan.behind(&block), source.scan.extent());
            let materializer = self.materializer.as_mut();
            if materializer
                .is_none_or(|materializer| materializer.takes_nothing_of(&block.entry.first_key, behind, extent))
            {
                let pushed = self.writer.push_settled(&block, behind, extent);
                pushed.map_err(|error| ReadError::io("a new layer", &error))?;
                self.bytes_passed_on += block.packed.len() as u64;
                source.skip_block()?;
                (self.pace)();
                return Ok(true);
            }
        }
        source.open_block()?;
        Ok(false)
    }

    /// Takes all keys of a block that no other source has anything of.
    fn take_block(&mut self, at: usize, block: &Arc<ScannedBlock>) -> Result<(), ReadError> {
        let mut kept = Vec::new();
        let mut is_same_block = true;
        while let Some(key) = self.sources[at].key().cloned()
            && is_same(Some(block), self.sources[at].scan.block())
        {
            if block.next_key.as_ref() == Some(&key) {
                // It goes on in the next block, and perhaps in thousands.
                is_same_block = false;
                break;
            }
            let mut versions = Vec::new();
            self.sources[at].take(&key, &mut versions, |_| true)?;
            let materialized = self.materialize(&key, versions.clone(), false);
            is_same_block &= materialized == versions;
            kept.push((key, materialized));
            (self.pace)();
        }
        if kept.is_empty() {
            return self.take_key(at);
        }
        if is_same_block {
            let pushed = self.writer.push_block(block, &kept);
            self.bytes_passed_on += block.packed.len() as u64;
            return pushed.map_err(|error| ReadError::io("a new layer", &error));
        }
        kept.iter()
            .try_for_each(|(key, versions)| push_all(&mut self.writer, key, versions))
    }

    /// Takes the next key from all sources that have it; `at` is one of them.
    fn take_key(&mut self, at: usize) -> Result<(), ReadError> {
        let Some(key) = self.sources[at].key().cloned() else {
            return Ok(());
        };
        let mut sources_count = 0;
        for source in &mut self.sources {
            sources_count += usize::from(source.position_of(&key)?.is_some());
        }
        loop {
            let (versions, goes_on) = self.take_stretch(&key)?;
            let versions = self.materialize(&key, versions, 1 < sources_count && !goes_on);
            push_all(&mut self.writer, &key, &versions)?;
            (self.pace)();
            if !goes_on {
                return Ok(());
            }
        }
    }

    /// The next versions of a key, of all sources, up to some position; and whether there are more. A page that changes all the time
    /// has more versions in a long window than fit into memory.
    fn take_stretch(&mut self, key: &Key) -> Result<(Vec<Version>, bool), ReadError> {
        let (mut versions, mut bytes) = (Vec::<Version>::new(), 0);
        loop {
            let (mut lowest, mut second) = (None::<(Position, usize)>, None::<Position>);
            for (at, source) in self.sources.iter_mut().enumerate() {
                let Some(position) = source.position_of(key)? else {
                    continue;
                };
                if lowest.is_none_or(|(lowest, _)| position < lowest) {
                    second = lowest.replace((position, at)).map(|(before, _)| before);
                } else if second.is_none_or(|second| position < second) {
                    second = Some(position);
                }
            }
            let Some((position, at)) = lowest else {
                return Ok((versions, false));
            };
            if self.stretch_bytes <= bytes && versions.last().is_some_and(|last| last.position < position) {
                return Ok((versions, true));
            }
            let stretch_bytes = self.stretch_bytes;
            self.sources[at].take(key, &mut versions, |version| {
                let is_lowest = second.is_none_or(|second| version.position < second);
                let is_taken = version.position == position || (is_lowest && bytes < stretch_bytes);
                bytes += usize::from(is_taken) * (VERSION_BYTES + version.bytes());
                is_taken
            })?;
        }
    }

    fn materialize(&mut self, key: &Key, mut versions: Vec<Version>, is_joined: bool) -> Vec<Version> {
        match &mut self.materializer {
            Some(materializer) => materializer.materialize(key, versions, is_joined),
            None => {
                order(&mut versions);
                versions
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::largest_worth_compacting;

    #[test]
    fn a_large_layer_waits_until_the_smaller_ones_are_worth_its_merge() {
        let largest =
            |kibibytes: &[u64]| largest_worth_compacting(kibibytes.iter().map(|size| size << 10).collect()) >> 10;
        assert_eq!(largest(&[1, 256, 1, 1]), 256);
        assert_eq!(largest(&[4, 11_000, 4, 5]), 5);
        assert_eq!(largest(&[900, 11_000, 900, 900]), 900);
        assert_eq!(largest(&[900, 11_000, 900, 950]), 11_000);
        assert_eq!(largest(&[4, 3000, 4, 12_000]), 12_000, "beside one that is large, too");
        assert_eq!(largest(&[9000; 4]), 9000);
    }
}
