//! What PostgreSQL's log does to the volume's catalog.

use std::collections::BTreeMap;

use bytes::Bytes;
use compute::catalog::Catalog;
use pg_datadir::blob::{self, Blob};
use pg_datadir::version::version_file;
use pg_wal::{Prepare, StateChange};
use units::{ForkKey, Lsn, RelationKey, fork};
use wire_format::{CatalogEntry, CatalogKey};

/// Carries out what a record does, and appends the entries that say so: one of each key, because a storage node keeps one
/// value of a key at a position. A record that extends a fork by several blocks changes its size as often.
pub(crate) fn apply_all(catalog: &mut Catalog, changes: &[StateChange<'_>], lsn: Lsn, entries: &mut Vec<CatalogEntry>) {
    let before = entries.len();
    for change in changes {
        apply(catalog, change, lsn, entries);
    }
    if before + 1 < entries.len() {
        let changed = entries.drain(before..).map(|entry| (entry.key, entry.value));
        // The last value of each.
        let changed: BTreeMap<CatalogKey, Option<Bytes>> = changed.collect();
        entries.extend(changed.into_iter().map(|(key, value)| CatalogEntry { key, lsn, value }));
    }
}

fn apply(catalog: &mut Catalog, change: &StateChange<'_>, lsn: Lsn, entries: &mut Vec<CatalogEntry>) {
    match change {
        StateChange::ForkCreated { fork } if !catalog.forks().contains_key(fork) => {
            catalog.set_fork(*fork, Some(0), lsn, entries)
        }
        StateChange::ForkExtended {
            fork,
            blocks,
            if_exists,
        } => match catalog.forks().get(fork) {
            Some(before) if *blocks <= *before => {}
            None if *if_exists || is_left_over(catalog, *fork) => {}
            _ => catalog.set_fork(*fork, Some(*blocks), lsn, entries),
        },
        StateChange::ForkTruncated { fork, blocks }
            if catalog.forks().get(fork).is_some_and(|before| blocks < before) =>
        {
            catalog.set_fork(*fork, Some(*blocks), lsn, entries);
        }
        StateChange::ForkDropped { fork } if catalog.forks().contains_key(fork) => {
            catalog.set_fork(*fork, None, lsn, entries)
        }
        StateChange::DatabaseCreated {
            major,
            tablespace,
            database,
        } => {
            let name = blob::database(*tablespace, *database);
            catalog.set_blob(name, Some(version_file(*major).into()), lsn, entries);
        }
        StateChange::DatabaseDropped { tablespace, database } => {
            let within = |key: &&ForkKey| (key.relation.tablespace, key.relation.database) == (*tablespace, *database);
            let gone: Vec<ForkKey> = catalog.forks().keys().filter(within).copied().collect();
            gone.into_iter()
                .for_each(|fork| catalog.set_fork(fork, None, lsn, entries));
            for name in [
                blob::database(*tablespace, *database),
                blob::relation_map(*tablespace, *database),
            ] {
                catalog.remove_blob(name, lsn, entries);
            }
        }
        StateChange::RelationMapUpdated {
            tablespace,
            database,
            bytes,
        } => {
            let name = blob::relation_map(*tablespace, *database);
            catalog.set_blob(name, Some(Bytes::copy_from_slice(bytes)), lsn, entries);
        }
        StateChange::Prepared { transaction, payload } => {
            let name = blob::two_phase(*transaction);
            catalog.set_blob(name, Some(Bytes::copy_from_slice(payload)), lsn, entries);
        }
        StateChange::PreparedFinished { transaction } => {
            catalog.set_blob(blob::two_phase(*transaction), None, lsn, entries);
        }
        StateChange::TablespaceCreated { tablespace, path } => {
            let name = blob::tablespace(*tablespace);
            catalog.set_blob(name, Some(Bytes::copy_from_slice(path)), lsn, entries);
        }
        StateChange::TablespaceDropped { tablespace } => {
            catalog.remove_blob(blob::tablespace(*tablespace), lsn, entries);
        }
        StateChange::OriginAdvanced {
            origin,
            remote_lsn,
            force,
        } => {
            // `replorigin_advance`.
            let name = blob::origin(*origin);
            let before = catalog.blobs().get(&name).and_then(|value| blob::position(value));
            if *force || before.is_none_or(|before| before < *remote_lsn) {
                let value = Bytes::copy_from_slice(&remote_lsn.raw().to_le_bytes());
                catalog.set_blob(name, Some(value), lsn, entries);
            }
        }
        StateChange::OriginDropped { origin } => catalog.remove_blob(blob::origin(*origin), lsn, entries),
        // Counters are marks; copied databases are refused before they are logged; the rest outlives no start.
        _ => {}
    }
}

/// Whether it is a free space map of a relation that is gone: PostgreSQL's checkpointer logs pages of maps without a lock on
/// their relations, so one may come behind the record that dropped them.
fn is_left_over(catalog: &Catalog, fork: ForkKey) -> bool {
    fork.fork == fork::FREE_SPACE && !catalog.forks().contains_key(&fork.relation.fork(fork::MAIN))
}

/// Relations that begin anew with every start, with the size of the fork they begin as.
pub(crate) fn init_forks(catalog: &Catalog) -> impl Iterator<Item = (RelationKey, u32)> + '_ {
    let forks = catalog.forks().iter().filter(|(key, _)| key.fork == fork::INIT);
    forks.map(|(key, blocks)| (key.relation, *blocks))
}

/// The prepared transactions. Each was read once before, when its record was shipped.
pub(crate) fn prepared(catalog: &Catalog) -> impl Iterator<Item = Prepare<'_>> {
    let blobs = catalog
        .blobs()
        .iter()
        .filter(|(name, _)| matches!(Blob::parse(name), Some(Blob::TwoPhase { .. })));
    blobs.filter_map(|(name, value)| {
        Prepare::read(value)
            .inspect_err(|error| tracing::warn!(name, %error, "catalog.prepared_transaction"))
            .ok()
    })
}

/// Tablespaces that users made, with the locations that they named.
pub(crate) fn tablespaces(catalog: &Catalog) -> impl Iterator<Item = (u32, &Bytes)> + '_ {
    catalog
        .blobs()
        .iter()
        .filter_map(|(name, location)| match Blob::parse(name) {
            Some(Blob::Tablespace { tablespace }) => Some((tablespace, location)),
            _ => None,
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_map_that_was_logged_behind_the_end_of_its_relation_is_none() {
        let relation = RelationKey {
            tablespace: 1663,
            database: 5,
            relation: 16384,
        };
        let (main, map) = (relation.fork(fork::MAIN), relation.fork(fork::FREE_SPACE));
        let logged = StateChange::ForkExtended {
            fork: map,
            blocks: 3,
            if_exists: false,
        };
        let mut catalog = Catalog::default();
        let mut entries = Vec::new();
        let mut blocks_after = |change: StateChange<'_>| {
            apply_all(&mut catalog, &[change], Lsn::from_raw(100), &mut entries);
            catalog.fork(map).blocks
        };
        assert_eq!(blocks_after(StateChange::ForkCreated { fork: main }), None);
        assert_eq!(blocks_after(logged), Some(3));
        assert_eq!(blocks_after(StateChange::ForkDropped { fork: map }), None);
        assert_eq!(blocks_after(StateChange::ForkDropped { fork: main }), None);
        assert_eq!(blocks_after(logged), None);
    }

    #[test]
    fn sizes_follow_the_log() {
        let relation = RelationKey {
            tablespace: 1663,
            database: 5,
            relation: 16384,
        };
        let (main, map) = (relation.fork(fork::MAIN), relation.fork(fork::VISIBILITY));
        let mut catalog = Catalog::default();
        let mut entries = Vec::new();
        let lsn = Lsn::from_raw(100);
        let changes = [
            StateChange::ForkCreated { fork: main },
            StateChange::ForkExtended {
                fork: main,
                blocks: 7,
                if_exists: false,
            },
            StateChange::ForkExtended {
                fork: main,
                blocks: 3,
                if_exists: false,
            },
            StateChange::ForkExtended {
                fork: map,
                blocks: 1,
                if_exists: true,
            },
            StateChange::ForkCreated { fork: main },
        ];
        apply_all(&mut catalog, &changes, lsn, &mut entries);
        assert_eq!(catalog.fork(main).blocks, Some(7));
        assert_eq!(catalog.fork(map).blocks, None, "clearing bits makes no map");
        assert_eq!(catalog.blocks(), 7);
        let told: Vec<Option<&[u8]>> = entries.iter().map(|entry| entry.value.as_deref()).collect();
        assert_eq!(
            told,
            [Some(&7_u32.to_le_bytes()[..])],
            "one entry of a key at one position: the last"
        );
        let list = |database, after, count_max| {
            let listed = catalog.list(None, Some(database), after, count_max);
            listed.iter().map(|size| size.fork).collect::<Vec<_>>()
        };
        let first = RelationKey {
            tablespace: 0,
            database: 0,
            relation: 0,
        };
        assert_eq!(list(5, first.fork(0), 10), [main]);
        assert_eq!(list(5, main, 10), []);
        assert_eq!(list(5, first.fork(0), 0), []);
        assert_eq!(list(6, first.fork(0), 10), []);
        let dropped = StateChange::DatabaseDropped {
            tablespace: 1663,
            database: 5,
        };
        apply_all(&mut catalog, &[dropped], Lsn::from_raw(200), &mut entries);
        assert_eq!((catalog.fork(main).blocks, catalog.blocks()), (None, 0));
        let of_main = entries.iter().filter(|entry| entry.key == CatalogKey::ForkBlocks(main));
        let positions: Vec<u64> = of_main.map(|entry| entry.lsn.raw()).collect();
        assert_eq!(positions, [100, 200], "another record has an entry of its own");
    }
}
