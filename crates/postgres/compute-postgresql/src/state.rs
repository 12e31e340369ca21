//! PostgreSQL's state as of one position of the volume: control file, databases, transaction status.

use std::collections::{BTreeMap, BTreeSet};

use compute::catalog::Catalog;
use compute::state::{StateReader, Unreachable};
use pg_datadir::blob::Blob;
use pg_datadir::status_files::{self, StatusRange};
use pg_datadir::tablespaces::needs_file;
use pg_datadir::{BootstrapInputs, ControlFile, blob};
use pg_wal::Marks;
use units::{Page, PageKey, RelationKey, fork};

use crate::catalog::{init_forks, prepared, tablespaces};

/// Why the state could not be read.
#[derive(Debug, thiserror::Error)]
pub enum StateError {
    /// No copy could answer.
    #[error(transparent)]
    Unreachable(#[from] Unreachable),
    /// The volume does not have what it must have.
    #[error("the volume has no usable {0}")]
    Missing(&'static str),
    /// The control file is not one.
    #[error(transparent)]
    Control(#[from] pg_datadir::ControlFileError),
}

/// Everything that a bootstrap data directory is made from, but for the log's last page.
pub(crate) async fn bootstrap_inputs(
    reader: &StateReader,
    catalog: &Catalog,
    marks: Marks,
    time: i64,
) -> Result<BootstrapInputs, StateError> {
    let control = catalog
        .blobs()
        .get(blob::CONTROL_FILE)
        .ok_or(StateError::Missing("control file"))?;
    let control = ControlFile::parse(control)?;
    let mut inputs = BootstrapInputs {
        last_page: Vec::new(),
        control,
        databases: Vec::new(),
        relation_maps: Vec::new(),
        prepared: Vec::new(),
        tablespaces: tablespaces(catalog).map(|(tablespace, _)| tablespace).collect(),
        with_files: BTreeSet::new(),
        origins: BTreeMap::new(),
        status_pages: BTreeMap::new(),
        init_forks: Vec::new(),
        time,
        marks,
    };
    inputs
        .with_files
        .extend(prepared(catalog).flat_map(|prepare| prepare.relations()));
    for (name, value) in catalog.blobs() {
        match Blob::parse(name) {
            Some(Blob::Database { tablespace, database }) => inputs.databases.push((tablespace, database)),
            Some(Blob::RelationMap { tablespace, database }) => {
                inputs.relation_maps.push((tablespace, database, value.to_vec()));
            }
            Some(Blob::TwoPhase { transaction }) => {
                inputs.prepared.push((transaction, value.to_vec()));
            }
            Some(Blob::Origin { origin }) => {
                let position = blob::position(value).ok_or(StateError::Missing("position of a replication origin"))?;
                inputs.origins.insert(origin, position);
            }
            Some(Blob::ControlFile | Blob::ImportedLogEnd | Blob::Tablespace { .. }) | None => {}
        }
    }
    let defaults = BTreeSet::from_iter(inputs.databases.iter().copied());
    let relations = catalog.forks().keys().map(|fork| fork.relation);
    inputs
        .with_files
        .extend(relations.filter(|relation| needs_file(*relation, &defaults)));
    for range in status_files::needed(&inputs.marks) {
        status(reader, &range, &mut inputs.status_pages).await?;
    }
    let oldest = pg_wal::multixact_offset_page(inputs.marks.state.oldest_multixact);
    let oldest = inputs.status_pages.get(&oldest);
    let oldest = oldest.and_then(|page| status_files::oldest_offset(&inputs.marks, page));
    let members = status_files::needed_members(&inputs.marks, oldest);
    status(reader, &members, &mut inputs.status_pages).await?;
    let init: Vec<(RelationKey, u32)> = init_forks(catalog).collect();
    for (relation, blocks) in init {
        let pages = pages(reader, relation.fork(fork::INIT).page(0), blocks).await?;
        inputs.init_forks.push((relation, pages));
    }
    Ok(inputs)
}

async fn status(
    reader: &StateReader,
    range: &StatusRange,
    into: &mut BTreeMap<PageKey, Page>,
) -> Result<(), StateError> {
    for (first, count) in range.runs() {
        let first = range.array.fork(fork::MAIN).page(first);
        let pages = pages(reader, first, count).await?;
        into.extend((first.block..).map(|block| first.fork.page(block)).zip(pages));
    }
    Ok(())
}

async fn pages(reader: &StateReader, first: PageKey, count: u32) -> Result<Vec<Page>, StateError> {
    let pages = reader.pages(first, count).await?;
    let pages: Option<Vec<Page>> = pages.iter().map(|page| Page::from_bytes(page.bytes())).collect();
    pages.ok_or(StateError::Missing("pages of PostgreSQL's size"))
}
