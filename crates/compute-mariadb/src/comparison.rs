//! Redo against the pages that InnoDB would write: each of them is what the storage nodes must have made.

use std::collections::BTreeMap;

use innodb_log::PageId;
use innodb_log::page::{self, Page};
use innodb_redo::{KINDS, VolumeRecord, kinds};

/// Of one reign. Counts are of records, by their places in [`KINDS`].
#[derive(Default)]
pub(crate) struct Comparison {
    /// What has changed each page since it was compared.
    waiting: BTreeMap<PageId, [u32; KINDS.len()]>,
    seen: [u64; KINDS.len()],
    compared: [u64; KINDS.len()],
    /// Those of the compared ones whose page differs.
    different: [u64; KINDS.len()],
}

impl Comparison {
    /// A record is on its way to the volume.
    pub(crate) fn note(&mut self, record: &VolumeRecord<'_>) {
        let VolumeRecord::Redo { id, records, .. } = record else {
            return;
        };
        let waiting = self.waiting.entry(*id).or_default();
        if matches!(record.touch(), Some(engine::Touch::Page { from_nothing: true, .. })) {
            *waiting = Default::default();
        }
        for kind in kinds(records) {
            waiting[kind] += 1;
            self.seen[kind] += 1;
        }
    }

    /// Compares the volume's page with InnoDB's. One that it has freed or compressed is none to compare with.
    pub(crate) fn compare(&mut self, id: PageId, mut made: Page, written: &[u8]) {
        if written.iter().all(|byte| *byte == 0) || page::is_compressed(written) {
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
