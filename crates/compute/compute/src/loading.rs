//! Loads page images into a volume, as flushes that carry no records.
//!
//! Invariant: at most [`LOAD_FLUSHES_MAX`] flushes are in memory, whatever the size of the contents.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::time::Duration;

use bytes::Bytes;
use tokio::time::Instant;
use units::{GroupId, Lsn, PageKey};
use volume::stripes::Stripes;
use volume::{FlushParts, Share, Shipper};
use wire_format::{CatalogEntry, Item, SentPage};

use crate::config::LOAD_FLUSHES_MAX;
use crate::ended::Ended;
use crate::shipping::{Shipping, TICK};
use crate::system::now_us;

pub(crate) const PAGES_PER_FLUSH: usize = 128;
const CATALOG_BYTES_PER_FLUSH: usize = 1 << 20;
/// An upper estimate for a catalog entry without its value.
const KEY_BYTES: usize = 64;
/// How long the storage nodes may make no progress.
pub(crate) const STALL_LIMIT: Duration = Duration::from_secs(60);

/// What a new volume begins with.
pub struct FirstContents {
    /// The pages, which are read as they are sent. An error ends the load.
    pub pages: Box<dyn Iterator<Item = io::Result<(PageKey, SentPage)>>>,
    /// The changes of the catalog. The last entry of a key counts.
    pub catalog: Vec<CatalogEntry>,
    /// The engine's marks, as of `end`.
    pub marks: Bytes,
    /// Where the engine's log continues. Each flush takes at least one LSN below it.
    pub end: Lsn,
}

impl FirstContents {
    /// The flushes that follow `after`: the pages for their groups, and then the catalog. The last one ends at [`FirstContents::end`].
    pub fn into_flushes(self, mut after: Lsn, stripes: Stripes) -> impl Iterator<Item = io::Result<FlushParts>> {
        let mut entries = BTreeMap::new();
        entries.extend(self.catalog.into_iter().map(|entry| (entry.key, entry.value)));
        let (mut pages, mut is_done) = (self.pages.fuse(), false);
        let mut next = move || {
            if std::mem::replace(&mut is_done, true) {
                return Ok(None);
            }
            let mut end = after.advanced_by(1);
            if self.end < end {
                return Err(io::Error::other(format!(
                    "the pages do not fit below the LSN {}",
                    self.end
                )));
            }
            let mut shares = BTreeMap::<GroupId, Share>::new();
            for page in pages.by_ref().take(PAGES_PER_FLUSH) {
                let (key, page) = page?;
                shares
                    .entry(stripes.group_of(key))
                    .or_default()
                    .items
                    .push(Item::Image { end, key, page });
            }
            let (mut changes, mut bytes) = (Vec::new(), 0);
            while shares.is_empty()
                && bytes < CATALOG_BYTES_PER_FLUSH
                && let Some((key, value)) = entries.pop_first()
            {
                bytes += KEY_BYTES + value.as_ref().map_or(0, Bytes::len);
                changes.push((key, value));
            }
            is_done = shares.is_empty() && entries.is_empty();
            if is_done {
                end = self.end;
            }
            after = end;
            Ok(Some(FlushParts {
                end,
                boundary: end,
                lead: shares.remove(&GroupId::LEAD).unwrap_or_default(),
                others: shares.into_iter().collect(),
                marks: self.marks.clone(),
                catalog: changes
                    .into_iter()
                    .map(|(key, value)| CatalogEntry { key, lsn: end, value })
                    .collect(),
                written_at_us: now_us().unsigned_abs(),
                ..FlushParts::default()
            }))
        };
        std::iter::from_fn(move || next().transpose())
    }
}

/// Sends the flushes, and returns when `reached` covers them all. That is [`Shipper::durable`], or something stricter. `on_flush`
/// is called after each one. A flush that cannot be made is [`Ended::Refused`].
pub(crate) async fn ship(
    shipping: &mut Shipping,
    flushes: impl Iterator<Item = io::Result<FlushParts>>,
    reached: impl Fn(&Shipper) -> Lsn,
    on_flush: &mut dyn FnMut(),
) -> Result<(), Ended> {
    let (mut flushes, mut ticks) = (flushes.peekable(), tokio::time::interval(TICK));
    let mut moved_at = Instant::now();
    let mut in_flight = VecDeque::new();
    loop {
        let reached = reached(&shipping.shipper);
        in_flight.retain(|end| reached < *end);
        if let Some(flush) = flushes.next_if(|_| in_flight.len() < LOAD_FLUSHES_MAX && shipping.shipper.can_submit()) {
            let flush = flush.map_err(|error| Ended::Refused(error.to_string()))?;
            in_flight.push_back(flush.end);
            shipping.submit(flush)?;
            on_flush();
            // The connections send it before the next one is read.
            tokio::task::yield_now().await;
            moved_at = Instant::now();
        } else if in_flight.is_empty() && flushes.peek().is_none() {
            return Ok(());
        } else if STALL_LIMIT < moved_at.elapsed() {
            return Err(Ended::Broken(
                "a storage node takes no more pages: it is down, or its disk is full".to_owned(),
            ));
        } else {
            shipping.go_on(&mut ticks).await?;
        }
    }
}

#[cfg(test)]
mod tests {
    use units::{Page, RelationKey};
    use volume::stripes::Geometry;

    use super::*;
    use crate::catalog::Catalog;

    fn flushes(end: u64) -> (io::Result<Vec<FlushParts>>, Catalog) {
        let geometry = Geometry {
            group_blocks: 100,
            stripe_blocks: 10,
        };
        let (mut catalog, mut entries) = (Catalog::new(geometry, 3), Vec::new());
        let fork = RelationKey {
            tablespace: 1,
            database: 1,
            relation: 1,
        }
        .fork(0);
        catalog.set_fork(fork, Some(300), Lsn::ZERO, &mut entries);
        for name in ["one", "two"] {
            catalog.set_blob(
                name.to_owned(),
                Some(vec![0; CATALOG_BYTES_PER_FLUSH].into()),
                Lsn::ZERO,
                &mut entries,
            );
        }
        let contents = FirstContents {
            pages: Box::new((0..300).map(move |block| Ok((fork.page(block), Page::zeroed().into())))),
            catalog: entries,
            marks: Bytes::new(),
            end: Lsn::from_raw(end),
        };
        (
            contents
                .into_flushes(Lsn::from_raw(10), catalog.stripes.clone())
                .collect(),
            catalog,
        )
    }

    #[test]
    fn pages_go_to_their_groups_and_a_large_catalog_is_divided() {
        let (flushes, catalog) = flushes(1000);
        let flushes = flushes.expect("they fit");
        let ends = Vec::from_iter(flushes.iter().map(|flush| flush.end.raw()));
        assert_eq!((&ends[..4], ends.last()), (&[11, 12, 13, 14][..], Some(&1000)));
        assert!(1 < flushes.iter().filter(|flush| !flush.catalog.is_empty()).count());
        let (mut pages, mut received) = ([0; 3], Catalog::default());
        for flush in flushes {
            flush
                .catalog
                .iter()
                .for_each(|entry| received.take(&entry.key, entry.value.as_ref()));
            for (group, share) in flush.others.into_iter().chain([(GroupId::LEAD, flush.lead)]) {
                pages[group.raw() as usize] += share.items.len();
            }
        }
        assert_eq!(pages, [100; 3]);
        assert_eq!((received.forks(), received.blobs()), (catalog.forks(), catalog.blobs()));
    }

    #[test]
    fn no_flush_passes_the_beginning_of_the_log() {
        assert!((0..=14).all(|end| flushes(end).0.is_err()));
    }
}
