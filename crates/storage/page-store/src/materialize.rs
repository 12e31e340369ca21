//! What may be dropped of one key's versions when they are written anew, and which images are added.

use units::{ForkKey, Lsn, PageKey};
use wire_format::versions::Extent;

use crate::config::StoreConfig;
use crate::error::ReadError;
use crate::horizon::Horizon;
use crate::key::{Key, Value, Version, order};
use crate::log_index::{RANGES_WITH_A_HEADER, Range};
use crate::read::{Reading, Truncations};
use crate::segment_store::SegmentStore;

/// So many times the longest chain below the materialization point lie between two images above it: in deltas, and in bytes.
const DELTAS_BETWEEN_IMAGES: usize = 8;
const BYTES_BETWEEN_IMAGES: usize = 4;

/// Materializes the versions of one key after the other, with what consecutive keys share remembered.
pub(crate) struct Materializer<'a> {
    config: &'a StoreConfig,
    reading: Reading<'a>,
    horizon: &'a Horizon,
    segment: &'a SegmentStore,
    /// Truncations of the fork whose pages are materialized.
    truncations: Option<(ForkKey, Truncations)>,
}

impl<'a> Materializer<'a> {
    /// Materializes versions of `segment` as far as `horizon` allows; `reading` goes along the horizon's path.
    pub(crate) fn new(
        config: &'a StoreConfig,
        reading: Reading<'a>,
        horizon: &'a Horizon,
        segment: &'a SegmentStore,
    ) -> Materializer<'a> {
        Materializer {
            config,
            reading,
            horizon,
            segment,
            truncations: None,
        }
    }

    /// The versions of `key` that have to stay, in order. `versions` are those at hand: other layers may hold more.
    /// `is_joined`: a compaction has brought them together from several layers, and has no later ones.
    pub(crate) fn materialize(&mut self, key: &Key, mut versions: Vec<Version>, is_joined: bool) -> Vec<Version> {
        order(&mut versions);
        let path = &self.horizon.path;
        versions.retain(|version| !self.horizon.has_abandoned(version.position));
        self.horizon.keep_wanted(&mut versions);
        let materialization_point = self.horizon.materialization_point();
        let up_to = |point: Lsn| move |version: &Version| version.position.lsn <= point && path.sees(version.position);
        let old = versions.partition_point(up_to(materialization_point));
        match key {
            Key::Page(page) if 0 < old => {
                let gone = match self.truncations_of(page.fork) {
                    Ok(truncations) => truncations.last(page.block),
                    Err(error) => {
                        tracing::debug!(segment = %self.segment.id, %page, %error, "store.fold: all versions stay");
                        return versions;
                    }
                };
                let base = versions[..old].iter().rposition(Version::is_base).unwrap_or(0);
                let truncated = versions[..old].partition_point(|version| version.position <= gone);
                versions.drain(..base.max(truncated));
                let old = old - base.max(truncated);
                self.materialize_chain(*page, &mut versions, old);
            }
            // Only the newest below the materialization point can be asked for.
            Key::Catalog(_) => drop(versions.drain(..old.saturating_sub(1))),
            // The log has the others.
            Key::FlushHeader => {
                let settled = versions.partition_point(up_to(self.horizon.gapless_point()));
                drop(versions.drain(..settled.saturating_sub(1)));
            }
            // Those of what lies above are whole: no delta above the materialization point goes.
            Key::Records(_) => drop(versions.drain(..old)),
            // The last header at or below the materialization point can be asked for. Where the next one is need not be near.
            Key::Flushes(range) => {
                let is_near = Range::of(materialization_point).0.saturating_sub(range.0) <= RANGES_WITH_A_HEADER;
                drop(versions.drain(..if is_near { old.saturating_sub(1) } else { old }));
            }
            Key::Truncation(_) | Key::DatabaseDrop { .. } => keep_reaching_lower(&mut versions, old),
            Key::Page(_) | Key::Unreadable => {}
        }
        if let Key::Page(page) = key {
            self.add_images(*page, &mut versions, is_joined);
        }
        versions
    }

    /// Whether all of a settled block of pages stays, with keys from `first` to `last` at most. `extent` has its positions.
    pub(crate) fn takes_nothing_of(&mut self, first: &Key, last: &Key, extent: &Extent) -> bool {
        let (Key::Page(first), Key::Page(last)) = (first, last) else {
            return false;
        };
        if first.fork != last.fork || self.horizon.discarded.is_some() {
            return false;
        }
        // Materializing the block's versions meets the same error, and reports it.
        let Ok(truncations) = self.truncations_of(first.fork) else {
            return false;
        };
        let gone = truncations.last(last.block);
        extent.is_all_wanted(&self.horizon.path, gone)
    }

    /// The truncations of a fork that every read sees.
    pub(crate) fn truncations_of(&mut self, fork: ForkKey) -> Result<&Truncations, ReadError> {
        if self.truncations.as_ref().is_none_or(|(of, _)| *of != fork) {
            let materialization_point = self.horizon.materialization_point();
            self.truncations = Some((
                fork,
                self.reading.truncations(self.segment, fork, materialization_point)?,
            ));
        }
        Ok(&self.truncations.as_ref().expect("it was set just now").1)
    }

    /// Above the materialization point every delta stays. Images beside them keep the chain short that a read of any moment applies.
    ///
    /// Most reads are of the present: a compaction that joins a page's versions leaves no longer a chain at their end than without a window.
    /// Not so for a page with many versions, which is in the cache, and would get an image from every compaction.
    fn add_images(&self, page: PageKey, versions: &mut Vec<Version>, is_joined: bool) {
        let path = &self.horizon.path;
        let (after, through) = (self.horizon.materialization_point(), self.horizon.gapless_point());
        let (deltas_max, bytes_max) = (
            DELTAS_BETWEEN_IMAGES * self.config.chain_deltas_max,
            BYTES_BETWEEN_IMAGES * self.config.chain_bytes_max_for(self.segment.page_bytes),
        );
        let (mut due, mut deltas, mut bytes) = (Vec::new(), 0, 0);
        let is_final = |version: &&Version| version.position.lsn <= through && path.sees(version.position);
        let mut finals = versions.iter().take_while(is_final).peekable();
        while let Some(version) = finals.next() {
            (deltas, bytes) = (deltas + 1, bytes + version.bytes());
            let is_long = match finals.peek() {
                None if is_joined && versions.len() < deltas_max => self.is_long_chain(deltas, bytes),
                _ => deltas_max <= deltas || bytes_max <= bytes,
            };
            if version.is_base() {
                due.pop_if(|last| *last == version.position);
                (deltas, bytes) = (0, 0);
            } else if after < version.position.lsn && is_long {
                due.push(version.position);
                (deltas, bytes) = (0, 0);
            }
        }
        if due.is_empty() {
            return;
        }
        match self.reading.pages_at(self.segment, page, &due) {
            Ok(pages) => {
                versions.extend(due.into_iter().zip(pages).map(|(position, page)| Version {
                    position,
                    value: Value::Image(page.into()),
                }));
                order(versions);
            }
            // A reader that asks for the page gets the same error.
            Err(error) => tracing::debug!(segment = %self.segment.id, %page, %error, "store.fold: no images are added"),
        }
    }

    fn is_long_chain(&self, deltas_count: usize, bytes: usize) -> bool {
        self.config.chain_deltas_max < deltas_count || self.config.chain_bytes_max_for(self.segment.page_bytes) < bytes
    }

    /// Makes one image of a long chain of deltas.
    fn materialize_chain(&self, page: PageKey, versions: &mut Vec<Version>, old: usize) {
        let chain = &versions[..old];
        let deltas = chain
            .iter()
            .filter(|version| matches!(version.value, Value::Delta { .. }));
        let (count, bytes) = deltas.fold((0, 0), |(count, bytes), delta| (count + 1, bytes + delta.bytes()));
        if !self.is_long_chain(count, bytes) {
            return;
        }
        let Some(newest) = chain.last().map(|version| version.position) else {
            return;
        };
        // Like any read, not from the chain at hand alone: a record that came late may lie in a memtable or another layer.
        match self.reading.page(self.segment, page, newest.lsn) {
            Ok(image) => {
                let image = Version {
                    position: newest,
                    value: Value::Image(image.into()),
                };
                versions.splice(..old, [image]);
            }
            // The deltas stay as they are: a reader that asks for the page gets the same error.
            Err(error) => tracing::debug!(segment = %self.segment.id, %page, %error, "store.fold"),
        }
    }
}

/// Of the first `old` truncations keeps those that no later one covers.
fn keep_reaching_lower(versions: &mut Vec<Version>, old: usize) {
    let mut reached = u32::MAX;
    let mut at = old;
    while 0 < at {
        at -= 1;
        match versions[at].value {
            Value::Truncation { from_block } if reached <= from_block && at + 1 < old => drop(versions.remove(at)),
            Value::Truncation { from_block } => reached = reached.min(from_block),
            _ => {}
        }
    }
}
