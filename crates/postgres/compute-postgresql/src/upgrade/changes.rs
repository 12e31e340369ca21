//! The difference between the volume and the directory that `pg_upgrade` has made.
//!
//! Invariant: a relation keeps its pages exactly if `pg_upgrade` has linked its file, under the same number. All others are dropped.

use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::{fs, io};

use bytes::Bytes;
use compute::catalog::Catalog;
use compute::database::FirstContents;
use compute::files::{at, make, remove};
use engine::Touch;
use pg_datadir::blob::Blob;
use pg_datadir::import::{ImportedFile, classify};
use pg_datadir::{status_files, tablespaces};
use pg_wal::{DecodedRecord, Major, Marks, encode_record, resource_manager};
use server_user::impersonate;
use units::{ForkKey, Lsn, PageKey, Position, RelationKey, VolumeId, fork};

use super::workspace::{self, Workspace};
use crate::config::InstanceConfig;
use crate::data_files::{DataFiles, listing};
use crate::inheritance::{self, Unlogged};
use crate::unlogged_key;

const RELATIONS_PER_RECORD: usize = 1000;
/// `XLOG_XACT_ABORT | XLOG_XACT_HAS_INFO` and `XACT_XINFO_HAS_RELFILENODES`, in `access/xact.h`.
const ABORT_WITH_FLAGS: u8 = 0xA0;
const HAS_RELATIONS: u32 = 1 << 2;

/// The relations that keep their pages.
pub(super) fn kept_relations(config: &InstanceConfig, major: Major) -> io::Result<BTreeSet<RelationKey>> {
    let by_inode = |data: &Path, major| -> io::Result<BTreeMap<u64, RelationKey>> {
        let inode = |(name, key): (String, ForkKey)| Ok((data.join(name).metadata()?.ino(), key.relation));
        impersonate(|| relation_files(data, major)?.into_iter().map(inode).collect())
    };
    let [old, new] = workspace::directories(config);
    let (old, mut kept) = (by_inode(&old, config.major)?, by_inode(&new, major)?);
    kept.retain(|inode, _| old.contains_key(inode));
    match kept.iter().find(|(inode, relation)| old[inode] != **relation) {
        Some((inode, relation)) => Err(io::Error::other(format!(
            "pg_upgrade has moved the relation {} to {relation}",
            old[inode]
        ))),
        None => Ok(kept.into_values().collect()),
    }
}

fn relation_files(data: &Path, major: Major) -> io::Result<Vec<(String, ForkKey)>> {
    let of_relation = |(name, _): (String, u64)| match classify(&name) {
        Ok(ImportedFile::Fork { fork, .. }) => Some((name, fork)),
        _ => None,
    };
    Ok(listing::files(data, major)?
        .into_iter()
        .filter_map(of_relation)
        .collect())
}

/// The files of the new directory that the volume lacks. `old` are the volume's marks.
pub(super) fn new_files(config: &InstanceConfig, kept: &BTreeSet<RelationKey>, old: &Marks) -> io::Result<DataFiles> {
    let [_, new] = workspace::directories(config);
    let mut files = impersonate(|| DataFiles::scan(&new, &|relation| !kept.contains(&relation)))?;
    // The volume has the status of all earlier transactions.
    let mut since = files.marks;
    (since.state.oldest_transaction, since.state.oldest_multixact) =
        (old.state.next_transaction as u32, old.state.next_multixact);
    let mut ranges = status_files::needed(&since);
    ranges.push(status_files::needed_members(
        &since,
        Some(old.state.next_multixact_offset),
    ));
    let is_changed = |first: &PageKey, blocks: u32| {
        let mut runs = ranges
            .iter()
            .filter(|range| range.array == first.fork.relation)
            .flat_map(|range| range.runs());
        runs.any(|(start, count)| start < first.block + blocks && first.block < start + count)
    };
    files
        .paged
        .retain(|first, file| !first.fork.relation.is_status_array() || is_changed(first, file.blocks));
    files.blobs.retain(|name, _| !is_location(name));
    Ok(files)
}

/// The volume keeps the locations that users have named for tablespaces.
fn is_location(blob: &str) -> bool {
    matches!(Blob::parse(blob), Some(Blob::Tablespace { .. }))
}

/// Leaves the rows of the unlogged relations to the first writer of the fork that has this `end`.
pub(super) fn pass_on_unlogged(
    config: &InstanceConfig,
    major: Major,
    end: (VolumeId, Position),
    unlogged: Unlogged,
) -> io::Result<()> {
    let ([_, new], upgraded) = (
        workspace::directories(config),
        config.instance_directory().join(inheritance::UPGRADED),
    );
    let (init, mut others): (Vec<_>, Vec<_>) = impersonate(|| relation_files(&new, major))?
        .into_iter()
        .partition(|(_, key)| key.fork == fork::INIT);
    let first_files = BTreeSet::from_iter(init.iter().map(|(_, key)| tablespaces::file(major, key.relation)));
    others.retain(|(_, key)| first_files.contains(&tablespaces::file(major, key.relation)));
    remove(&upgraded)?;
    impersonate(|| {
        make(&upgraded)?;
        others.iter().try_for_each(|(name, _)| {
            let link = upgraded.join(name);
            make(link.parent().unwrap_or(&upgraded))?;
            // An original has further links in the instance's data directory and in the old one. The others are unencrypted.
            let passed_on = fs::metadata(new.join(name)).and_then(|file| match file.nlink() {
                3.. => fs::hard_link(new.join(name), &link),
                _ => unlogged_key::copy(name, (&new, None), (&upgraded, unlogged.key.as_ref())),
            });
            passed_on.map_err(at(&link))
        })
    })?;
    Ok(inheritance::complete_upgraded(config, end, unlogged, &first_files)?)
}

/// Abort records that drop the relations which are not `kept`. They are in the format of PostgreSQL 15, which every volume takes.
/// `transaction` is the old version's next one, so the new directory replaces the page with its status.
pub(super) fn removals(catalog: &Catalog, kept: &BTreeSet<RelationKey>, transaction: u32) -> Vec<(Bytes, Vec<Touch>)> {
    let relations = catalog.forks().keys().map(|key| key.relation);
    let mut dropped =
        Vec::from_iter(relations.filter(|relation| !relation.is_status_array() && !kept.contains(relation)));
    dropped.dedup();
    let abort = |relations: &[RelationKey]| {
        // `xl_xact_abort` without a time, `xl_xact_xinfo` and `xl_xact_relfilenodes`.
        let mut words = vec![0, 0, HAS_RELATIONS, relations.len() as u32];
        words.extend(
            relations
                .iter()
                .flat_map(|key| [key.tablespace, key.database, key.relation]),
        );
        let (data, mut touches) = (Vec::from_iter(words.into_iter().flat_map(u32::to_le_bytes)), Vec::new());
        let record = encode_record(
            resource_manager::TRANSACTION,
            ABORT_WITH_FLAGS,
            transaction,
            Lsn::ZERO,
            &data,
        );
        let decoded = DecodedRecord::decode(&record).expect("it was just encoded");
        pg_wal::touches(&decoded, &mut touches).expect("it is a whole abort record");
        (record.into(), touches)
    };
    dropped.chunks(RELATIONS_PER_RECORD).map(abort).collect()
}

/// Replaces the catalog's values, and adds the new forks. The workspace stays until their pages have been sent.
pub(super) fn additions(files: DataFiles, catalog: &mut Catalog, workspace: Workspace) -> FirstContents {
    let mut entries = Vec::new();
    for name in Vec::from_iter(catalog.blobs().keys().filter(|name| !is_location(name)).cloned()) {
        catalog.remove_blob(name, files.marks.end, &mut entries);
    }
    let contents = files.into_contents(catalog);
    entries.extend(contents.catalog);
    let pages = contents.pages.inspect(move |_| {
        let _owned = &workspace;
    });
    FirstContents {
        pages: Box::new(pages),
        catalog: entries,
        ..contents
    }
}
