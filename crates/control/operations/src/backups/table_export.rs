//! Writes the tables of a snapshot to a store. They are read from a temporary cluster, so the writer has no work.

use anyhow::Result;
use backup_service::explain;
use backup_service::restore::VolumeRestore;
use cluster_records::engine_name::{EngineFacts, Feature};
use cluster_records::layout::Cluster;
use control_api::backups::{ExportFormat, ExportSnapshot, ExportedTable, SnapshotExported};
use control_api::{Plan, require, word};
use daemon_clients::keys;
use export::{Extraction, Table};
use object_store::Store;
use units::ByteCount;

use super::psql::Psql;
use super::repository::{Repository, create_destination};
use super::temporary_cluster::with_restored;
use crate::context::{Change, Context};

impl Change for ExportSnapshot {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        let (name, url, format) = (&self.name, check(context, self)?.location, word(&self.format));
        Ok(Plan::new(format!(
            "restore the snapshot {name} as a temporary cluster, and write its tables to {url} as {format}"
        )))
    }

    fn apply(self, context: &Context<'_>) -> Result<SnapshotExported> {
        create_destination(context, &self.url, &self.store)?;
        let destination = check(context, &self)?;
        let tables = with_restored(context, &self, |restored| {
            if keys::master_key(&restored.layout()?)?.is_some() {
                context.warn("the snapshot is encrypted, but the exported files are not");
            }
            let psql = Psql(restored);
            let export = |table| export_table(context, &psql, table, self.format, &*destination.store);
            select_tables(&psql, &self)?.into_iter().map(export).collect()
        })?;
        Ok(SnapshotExported {
            name: self.name,
            url: destination.location.to_string(),
            format: self.format,
            tables,
        })
    }
}

/// Checks what is known without a restore, and returns the destination.
fn check(context: &Context<'_>, request: &ExportSnapshot) -> Result<Repository> {
    if request.from.is_none() {
        Cluster::load(&context.layout()?)?
            .engine
            .require(Feature::SnapshotExport)?;
    }
    let source = Repository::source(context, request.from.as_deref())?;
    let (plan, store) = (
        source.snapshot_plan(&source.catalog()?, &request.name)?,
        source.store.into(),
    );
    VolumeRestore {
        store,
        plan,
        keys: Vec::new(),
    }
    .series()?
    .engine()
    .require(Feature::SnapshotExport)?;
    let destination = Repository::open(context, Some(&request.url), &request.store)?;
    destination
        .store
        .list("postgres")
        .map_err(|error| explain(error.into()))?;
    Ok(destination)
}

fn select_tables(psql: &Psql<'_>, request: &ExportSnapshot) -> Result<Vec<Table>> {
    const HINT: &str = "spell names as the catalog does, without quotes";
    let mut databases = export::databases(psql)?;
    for wanted in &request.databases {
        require!(databases.contains(wanted), NotFound, "the snapshot has no database {wanted}"; "{HINT}");
    }
    databases.retain(|database| request.databases.is_empty() || request.databases.contains(database));
    let mut tables = Vec::new();
    for database in &databases {
        tables.extend(export::tables(psql, database)?);
    }
    for wanted in &request.tables {
        let exists = tables.iter().any(|table| table.is_called(wanted));
        require!(exists, NotFound, "the snapshot has no table {wanted}"; "{HINT}");
    }
    tables.retain(|table| request.tables.is_empty() || request.tables.iter().any(|wanted| table.is_called(wanted)));
    for scope in &request.only {
        require!(tables.iter().any(|table| is_within(table, scope)), NotFound, "the snapshot has no table in {scope}"; "{HINT}");
    }
    tables.retain(|table| request.only.is_empty() || request.only.iter().any(|scope| is_within(table, scope)));
    Ok(tables)
}

fn is_within(table: &Table, scope: &str) -> bool {
    let path = [&*table.database, &table.schema, &table.name];
    (1..=path.len()).any(|length| path[..length].join(".") == scope)
}

fn export_table(
    context: &Context<'_>,
    psql: &Psql<'_>,
    table: Table,
    format: ExportFormat,
    store: &dyn Store,
) -> Result<ExportedTable> {
    let extraction = match format {
        ExportFormat::Csv => Extraction::csv(&table),
        ExportFormat::Parquet => Extraction::parquet(psql, &table)?,
    };
    extraction.warnings.iter().for_each(|warning| context.warn(warning));
    let (mut number, mut bytes) = (0, 0);
    let mut put = |file: Vec<u8>| {
        (number, bytes) = (number + 1, bytes + file.len() as u64);
        let name = table.file_name(number, &word(&format));
        let is_written = archive::is_made(store, &name, &file.into()).map_err(explain)?;
        require!(is_written, AlreadyExists, "the store already has a different {name}"; "name an empty prefix or folder");
        Ok(())
    };
    let last = psql.stream(&table.database, &extraction.statement, |rows| {
        extraction.split(rows, &mut put)
    })?;
    put(last)?;
    let Table {
        database, schema, name, ..
    } = table;
    context.note(format!(
        "exported {schema}.{name} of the database {database}: {}",
        ByteCount(bytes)
    ));
    Ok(ExportedTable {
        database,
        schema,
        name,
        bytes,
    })
}
