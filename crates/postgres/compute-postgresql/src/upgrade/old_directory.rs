//! The data directory that `pg_upgrade` reads. It has the catalogs and the sequences, and empty files for all other relations.

use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::symlink;
use std::path::Path;
use std::{fs, io};

use compute::catalog::Catalog;
use compute::files::at;
use compute::volume_reader::VolumeReader;
use pg_datadir::blob::Blob;
use pg_datadir::catalogs::{self, FIRST_NORMAL_OID, LARGE_OBJECTS, PG_CLASS};
use pg_datadir::fate::{self, Fate};
use pg_datadir::import::GLOBAL_TABLESPACE;
use server_user::impersonate;
use units::{RelationKey, fork};

use super::workspace;
use crate::catalog::{init_forks, tablespaces};
use crate::config::InstanceConfig;
use crate::data_files::listing;
use crate::inheritance::Unlogged;
use crate::{export, unlogged_key};

const PAGES_AT_ONCE: u32 = 128;

/// `unlogged` is known if the instance's data directory has the rows of the unlogged relations.
pub(super) async fn write(
    config: &InstanceConfig,
    reader: &VolumeReader,
    unlogged: Option<&Unlogged>,
) -> io::Result<()> {
    let ([old, _], needed) = (workspace::directories(config), needed_files(reader).await?);
    let has_contents =
        |key: RelationKey| key.tablespace == GLOBAL_TABLESPACE || needed.contains(&(key.database, key.relation));
    export::write(reader, &old, &has_contents, &mut |_, _| ()).await?;
    impersonate(|| {
        // `pg_upgrade` cannot convert a tablespace that is inside the data directory.
        for (oid, _) in tablespaces(&reader.catalog) {
            let (inside, outside) = (
                old.join(format!("pg_tblspc/{oid}")),
                old.with_file_name(format!("tablespace-{oid}")),
            );
            fs::rename(&inside, &outside)
                .and_then(|()| symlink(&outside, &inside))
                .map_err(at(&inside))?;
        }
        unlogged.map_or(Ok(()), |unlogged| {
            link_unlogged(config, &reader.catalog, &old, (unlogged, &has_contents))
        })
    })
}

/// The database and the file number of each catalog and each sequence. Dead rows of `pg_class` may add a few more.
async fn needed_files(reader: &VolumeReader) -> io::Result<BTreeSet<(u32, u32)>> {
    let mut needed = BTreeSet::new();
    for (name, map) in reader.catalog.blobs() {
        let Some(Blob::RelationMap { tablespace, database }) = Blob::parse(name) else {
            continue;
        };
        needed.extend(catalogs::mapped_files(map).map(|class| (database, class.file)));
        let Some(pg_class) = catalogs::mapped_files(map).find(|class| class.oid == PG_CLASS) else {
            continue;
        };
        let main = RelationKey {
            tablespace,
            database,
            relation: pg_class.file,
        }
        .fork(fork::MAIN);
        let blocks = reader.catalog.forks().get(&main).copied().unwrap_or(0);
        for first in (0..blocks).step_by(PAGES_AT_ONCE as usize) {
            for page in reader
                .pages(main.page(first), PAGES_AT_ONCE.min(blocks - first))
                .await?
            {
                let system = catalogs::classes(page.bytes())
                    .filter(|class| class.oid < FIRST_NORMAL_OID && !LARGE_OBJECTS.contains(&class.oid));
                let files = system
                    .map(|class| class.file)
                    .chain(catalogs::sequence_files(page.bytes()));
                needed.extend(files.map(|file| (database, file)));
            }
        }
    }
    Ok(needed)
}

/// `pg_upgrade` reads the unlogged sequences, which therefore get decrypted copies. It links the other files into the new directory.
fn link_unlogged(
    config: &InstanceConfig,
    catalog: &Catalog,
    old: &Path,
    (unlogged, is_read): (&Unlogged, &dyn Fn(RelationKey) -> bool),
) -> io::Result<()> {
    let file = |(relation, _)| (pg_datadir::tablespaces::file(config.major, relation), relation);
    let relations = BTreeMap::from_iter(init_forks(catalog).map(file));
    let first_files = BTreeSet::from_iter(relations.keys().cloned());
    let data = config.data_directory();
    for (name, _) in listing::files(&data, config.major)? {
        if fate::of(&name, &first_files) == Fate::StaysInOrder {
            let link = old.join(&name);
            if first_files.contains(&name) {
                fs::remove_file(&link).map_err(at(&link))?;
            }
            match relations.get(&name).is_some_and(|relation| is_read(*relation)) {
                true => unlogged_key::copy(&name, (&data, unlogged.key.as_ref()), (old, None)),
                false => fs::hard_link(data.join(&name), &link),
            }
            .map_err(at(&link))?;
        }
    }
    Ok(())
}
