//! Converts a volume's system catalogs to another major version, with the stock `pg_upgrade`.
//!
//! | Module | Purpose |
//! |---|---|
//! | `workspace` | The temporary folder, and the programs that run in it. |
//! | `old_directory` | A data directory with the catalogs and the sequences, in which tables and indexes are empty files. |
//! | `checks` | What `pg_upgrade` would accept although the result would lack something. |
//! | `pg_upgrade` | `initdb` and `pg_upgrade`, and what Borealis adds to their result. |
//! | `changes` | The difference between that result and the volume. |
//!
//! Invariants:
//! - No page of a user's table, index or large object is read or written.
//! - Every program runs as the server's user, and the workspace is read and written with that user's rights.

mod changes;
mod checks;
mod old_directory;
mod pg_upgrade;
mod workspace;

use std::io;

use compute::catalog::Catalog;
use compute::database::{Conversion, Converted};
use pg_session::lineage::UPGRADED_FROM_FILE;
use pg_wal::{Major, Marks};
use units::Position;

use crate::config::InstanceConfig;
use crate::inheritance;
pub use checks::{check_server, check_settings};
use pg_upgrade::PgUpgrade;
use workspace::Workspace;
pub(crate) use workspace::clear as clear_workspace;

/// The value of the catalog with the ID of the volume that the last upgrade has replaced.
const UPGRADED_FROM: &str = "upgraded-from";

/// The file of a data directory that lets the sessions of that volume continue.
pub(crate) fn origin_file(catalog: &Catalog) -> Option<(String, Vec<u8>)> {
    Some((
        UPGRADED_FROM_FILE.to_owned(),
        catalog.blobs().get(UPGRADED_FROM)?.to_vec(),
    ))
}

pub(crate) async fn convert(config: &InstanceConfig, conversion: Conversion<'_>) -> io::Result<Converted> {
    let Conversion {
        major,
        reader,
        volume,
        fork,
    } = conversion;
    let major =
        Major::from_number(major).ok_or_else(|| io::Error::other(format!("PostgreSQL {major} is not supported")))?;
    let marks = Marks::decode(&reader.marks).map_err(io::Error::other)?;
    checks::require_no_slots(&reader.catalog)?;
    let workspace = Workspace::create(config)?;
    let unlogged = inheritance::orderly_end(
        &config.data_directory(),
        (volume, reader.last),
        &config.local_encryption,
    )?;
    old_directory::write(config, reader, unlogged.as_ref()).await?;
    tracing::info!("upgrade.exported");

    // The instance keeps its read lease and answers the agent meanwhile.
    let (own, forks_count) = (config.clone(), reader.catalog.forks().len());
    let kept = tokio::task::spawn_blocking(move || {
        PgUpgrade::new(&own, major, marks.parameters, forks_count)?.run()?;
        changes::kept_relations(&own, major)
    });
    let kept = kept.await??;
    let mut files = changes::new_files(config, &kept, &marks)?;
    files
        .blobs
        .insert(UPGRADED_FROM.to_owned(), volume.bytes().to_vec().into());
    if let Some(unlogged) = unlogged {
        let (own, end) = (config.clone(), (fork.0, Position::new(fork.1, files.marks.end)));
        tokio::task::spawn_blocking(move || changes::pass_on_unlogged(&own, major, end, unlogged)).await??;
    }
    tracing::info!(kept = kept.len(), pages = files.pages_count(), "upgrade.converted");
    Ok(Converted {
        removals: changes::removals(&reader.catalog, &kept, marks.state.next_transaction as u32),
        additions: Box::new(move |catalog| changes::additions(files, catalog, workspace)),
    })
}
