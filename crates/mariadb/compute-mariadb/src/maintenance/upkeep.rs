//! Periodic work on whichever server the instance runs: saving the list of cached pages, and applying the binlog retention period.

use std::io;
use std::path::Path;
use std::time::Duration;

use compute_innodb::maintenance::{APPLIED_OPTIONS, Session};
use server_user::impersonate;

use super::retention;

const INTERVAL: Duration = Duration::from_secs(30);
/// The list is saved once this share of the cached pages is new, so an idle server writes nothing.
const NEW_PAGES_PERCENT_MIN: u64 = 10;
/// Fewer new pages than these are quickly read again.
const NEW_PAGES_MIN: u64 = 512;
const STATUS: &str = "SHOW GLOBAL STATUS WHERE variable_name IN \
    ('Innodb_pages_read', 'Innodb_pages_created', 'Innodb_buffer_pool_pages_data', 'Innodb_buffer_pool_load_status')";
/// A reader's files do not reach the volume.
const SAVE_LIST: &str = "IF @@innodb_buffer_pool_dump_at_shutdown AND NOT @@innodb_read_only \
                         THEN SET GLOBAL innodb_buffer_pool_dump_now = ON; END IF";

/// Looks after the servers of the instance with this folder, until it is dropped.
pub(crate) async fn run(folder: &Path) -> ! {
    let mut saved_at_pages = 0;
    loop {
        tokio::time::sleep(INTERVAL).await;
        let folder = folder.to_owned();
        let done = tokio::task::spawn_blocking(move || attend(&folder, saved_at_pages)).await;
        match done.map_err(io::Error::other).flatten() {
            Ok(pages) => saved_at_pages = pages,
            Err(error) if error.kind() == io::ErrorKind::NotConnected => {}
            Err(error) => tracing::info!(%error, "server.upkeep: it is tried again later"),
        }
    }
}

/// Takes and returns the number of pages that had entered the buffer pool when its list was last saved.
fn attend(folder: &Path, mut saved_at_pages: u64) -> io::Result<u64> {
    let session = Session::of(folder);
    let rows = session.run(&[STATUS])?;
    let text = |name: &str| {
        rows.iter()
            .find_map(|row| row.strip_prefix(name))
            .unwrap_or_default()
            .trim()
    };
    let count = |name| text(name).parse::<u64>().map_err(io::Error::other);
    let entered = count("Innodb_pages_read")?.saturating_add(count("Innodb_pages_created")?);
    // The counters of a new server start at zero.
    if entered < saved_at_pages {
        saved_at_pages = 0;
    }
    let enough = NEW_PAGES_MIN.max(count("Innodb_buffer_pool_pages_data")? / 100 * NEW_PAGES_PERCENT_MIN);
    let is_preloading = text("Innodb_buffer_pool_load_status").starts_with("Load");
    if enough <= entered - saved_at_pages && !is_preloading {
        session.run(&[SAVE_LIST])?;
        saved_at_pages = entered;
    }
    let options = impersonate(|| std::fs::read_to_string(folder.join(APPLIED_OPTIONS)))?;
    session.run(&[&retention::application(
        &retention::configured_seconds(&options).to_string(),
    )])?;
    Ok(saved_at_pages)
}
