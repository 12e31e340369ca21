//! Redo against the pages that InnoDB would write: each of them is what the storage nodes must have made.

use std::collections::{BTreeMap, BTreeSet};

use innodb_log::PageId;
use innodb_log::page::{self, Page};
use innodb_redo::{KINDS, kinds};
use innodb_volume::Redo;

/// Of one writer epoch. Counts are of records, by their places in [`KINDS`].
#[derive(Default)]
pub(crate) struct Comparison {
    /// What has changed each page since it was compared.
    waiting: BTreeMap<PageId, [u32; KINDS.len()]>,
    /// InnoDB goes on writing pages of a tablespace until the record that deletes it is durable.
    deleted: BTreeSet<u32>,
    seen: [u64; KINDS.len()],
    compared: [u64; KINDS.len()],
    /// Those of the compared ones whose page differs.
    different: [u64; KINDS.len()],
}

impl Comparison {
    /// A record is on its way to the volume.
    pub(crate) fn note(
        &mut self,
        Redo {
            id,
            initialises,
            records,
            ..
        }: Redo<'_>,
    ) {
        let waiting = self.waiting.entry(id).or_default();
        if initialises {
            *waiting = Default::default();
        }
        for kind in kinds(records) {
            waiting[kind] += 1;
            self.seen[kind] += 1;
        }
    }

    /// A record that deletes a tablespace is on its way: the volume has no pages of that any more.
    pub(crate) fn note_deleted(&mut self, space: u32) {
        self.deleted.insert(space);
    }

    /// Compares the volume's page with InnoDB's. One that it has freed or compressed is none to compare with.
    pub(crate) fn compare(&mut self, id: PageId, mut made: Page, written: &[u8]) {
        if written.iter().all(|byte| *byte == 0) || page::is_compressed(written) || self.deleted.contains(&id.space) {
            return;
        }
        page::seal(&mut made);
        let first = (0..made.len()).find(|at| written.get(*at) != Some(&made[*at]));
        let waiting = self.waiting.remove(&id).unwrap_or_default();
        for (kind, count) in waiting.into_iter().map(u64::from).enumerate() {
            self.compared[kind] += count;
            self.different[kind] += first.map_or(0, |_| count);
        }
        if let Some(at) = first {
            let [made, written] = [&made[..], written].map(|page| page.iter().skip(at).take(16).collect::<Vec<_>>());
            let kinds: Vec<_> = KINDS.iter().zip(waiting).filter(|(_, count)| *count != 0).collect();
            tracing::error!(id.space, id.block, at, ?made, ?written, ?kinds, "compare.differ");
        }
    }

    /// Tells in the log how many records of each kind were seen and compared.
    pub(crate) fn report(&self) {
        for (at, kind) in KINDS.iter().enumerate().filter(|(at, _)| self.seen[*at] != 0) {
            let (seen, compared, different) = (self.seen[at], self.compared[at], self.different[at]);
            tracing::info!(%kind, seen, compared, different, "compare.count");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_page_that_is_not_the_volumes_differs_unless_its_tablespace_is_deleted() {
        let (mut comparison, id) = (Comparison::default(), PageId { space: 5, block: 3 });
        let (lsn, records) = (20_000, &[0x34, 5, 3, 40, 1][..]);
        for is_deleted in [false, true] {
            comparison.note(Redo {
                lsn,
                id,
                initialises: false,
                records,
            });
            if is_deleted {
                comparison.note_deleted(id.space);
            }
            comparison.compare(id, [0; page::PAGE_BYTES], &[1; page::PAGE_BYTES]);
            assert_eq!(comparison.different.iter().sum::<u64>(), 1);
        }
    }
}
