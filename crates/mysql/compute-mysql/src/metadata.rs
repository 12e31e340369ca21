//! The auto-increment counters and the marks of corrupt indexes, which only the log has until InnoDB's next checkpoint.
//!
//! The volume's catalog keeps the last record for each, and the next server finds those in its fresh log.
//!
//! Invariant: a record leaves the catalog only after a checkpoint beyond it, by which InnoDB has stored its value in a page.

use std::collections::BTreeMap;

use bytes::Bytes;
use compute::catalog::Catalog;
use compute_innodb::directory::METADATA_PREFIX;
use compute_innodb::flush::FlushBuilder;
use mysql_log::{Body, Record, Records, TableMetadata};

/// A table, and one of its indexes if the value is a mark of corruption.
type Key = (u64, Option<[u8; 12]>);

struct Kept {
    /// The version of the table's metadata, and its counter. The highest pair counts.
    value: (u64, u64),
    /// The end of the last mini-transaction with such a record.
    lsn: u64,
}

pub(crate) struct Metadata {
    kept: BTreeMap<Key, Kept>,
    /// The records that the catalog does not have yet.
    changed: BTreeMap<Key, Option<Vec<u8>>>,
}

/// The records of a catalog, as mini-transactions.
pub(crate) fn records(catalog: &Catalog) -> Vec<u8> {
    let own = catalog
        .blobs()
        .iter()
        .filter(|(name, _)| name.starts_with(METADATA_PREFIX));
    own.flat_map(|(_, record)| record.iter().copied()).collect()
}

fn name((table, index): Key) -> String {
    let index = String::from_iter(index.iter().flatten().map(|byte| format!("{byte:02x}")));
    format!("{METADATA_PREFIX}{table}/{index}")
}

impl Metadata {
    /// For a fresh log with these [`records`], which ends at `lsn`.
    pub(crate) fn of(records: &[u8], lsn: u64) -> Metadata {
        let mut metadata = Metadata {
            kept: BTreeMap::new(),
            changed: BTreeMap::new(),
        };
        Records::of(records)
            .flatten()
            .for_each(|record| metadata.note(&record, lsn));
        metadata
    }

    /// Takes a record of a mini-transaction that ends at `lsn`.
    pub(crate) fn note(&mut self, record: &Record<'_>, lsn: u64) {
        let Body::Table { id, version, metadata } = record.body else {
            return;
        };
        let (key, value) = match metadata {
            TableMetadata::AutoIncrement(counter) => ((id, None), (version, counter)),
            TableMetadata::CorruptIndexes(indexes) => {
                ((id, Some(indexes.first().copied().unwrap_or_default())), (version, 0))
            }
        };
        let kept = self.kept.entry(key).or_insert(Kept { value, lsn });
        kept.lsn = lsn;
        if kept.value <= value {
            kept.value = value;
            self.changed.insert(key, Some(record.alone()));
        }
    }

    pub(crate) fn note_checkpoint(&mut self, lsn: u64) {
        let stored = self.kept.iter().filter(|(_, kept)| kept.lsn <= lsn);
        self.changed.extend(stored.map(|(key, _)| (*key, None)));
        self.kept.retain(|_, kept| lsn < kept.lsn);
    }

    /// Adds the changes to the next flush.
    pub(crate) fn store(&mut self, builder: &mut FlushBuilder) {
        for (key, record) in std::mem::take(&mut self.changed) {
            builder.set_value(name(key), record.map(Bytes::from));
        }
    }
}

#[cfg(test)]
mod tests {
    use units::Lsn;

    use super::*;

    #[test]
    fn the_highest_counter_of_the_latest_version_is_kept_until_a_checkpoint_passes_it() {
        let (mut metadata, mut builder) = (
            Metadata::of(&[], 0),
            FlushBuilder::new(Default::default(), (Lsn::ZERO, 0)),
        );
        for (lsn, [table, version, counter]) in (1..).zip([[8, 0, 50], [9, 0, 70], [9, 1, 5], [9, 1, 4]]) {
            metadata.note(
                &Records::of(&[62, table, version, 2, counter]).next().unwrap().unwrap(),
                lsn,
            );
        }
        let mut after = |checkpoint| {
            metadata.note_checkpoint(checkpoint);
            metadata.store(&mut builder);
            records(&builder.catalog().read())
        };
        assert_eq!(after(0), [0xbe, 8, 0, 2, 50, 0xbe, 9, 1, 2, 5]);
        assert_eq!(after(3), [0xbe, 9, 1, 2, 5]);
        assert_eq!(after(4), [0; 0]);
    }
}
