//! Renders the regions and the global databases of the metadata store into this host's files.

use std::fs::File;
use std::time::Duration;

use anyhow::{Context, Result};
use global_state::Record;
use metadata_store::{Connection, Store};

use crate::layout::{Layout, write_atomically};
use crate::regions::{self, OWN, PEERS, Regions};
use crate::{files, global, records};

const PREFIX: &str = "regions/";
/// Has the store's revision at the last change of the rendered files.
const REVISION_FILE: &str = "control/regions-revision";
/// The longest wait for a change. A cluster's folder can reach this host after its record.
const INTERVAL: Duration = Duration::from_secs(1);
/// The same for hosts that are not a region.
const IDLE_INTERVAL: Duration = Duration::from_secs(30);

/// Renders the store's present state, and returns when that may have changed.
pub fn follow_store(home: &Layout) -> Result<()> {
    let store = Connection::without_file(&home.control_socket());
    let revision = render(home, &store)?;
    let timeout = if regions::file(home).exists() {
        INTERVAL
    } else {
        IDLE_INTERVAL
    };
    store.wait(PREFIX, revision, timeout).map_err(records::explain)?;
    Ok(())
}

/// Writes `regions.json` and each `global.json`, and returns a revision that they include.
pub fn render(home: &Layout, store: &dyn Store) -> Result<u64> {
    // Without the lock, a slower caller could replace the files with an earlier state.
    let lock = File::create(home.directory().join("run/regions.lock")).context("open the lock of regions.json")?;
    lock.lock()?;
    let stored = store.read(global::PREFIX).map_err(records::explain)?;
    let Some(regions) = Regions::read(store)? else {
        return Ok(stored.revision);
    };
    let mut is_changed = !Regions::load(home).is_ok_and(|rendered| rendered.as_ref() == Some(&regions));
    if is_changed {
        regions.store(home)?;
    }
    for (layout, _) in home.clusters()? {
        let record = stored
            .get(&global::key(&layout))
            .map(records::parse::<Record>)
            .transpose()?;
        is_changed |= !global::load(&layout).is_ok_and(|rendered| rendered == record);
        global::render(&layout, record.as_ref())?;
    }
    if is_changed {
        write_atomically(
            &home.directory().join(REVISION_FILE),
            stored.revision.to_string().as_bytes(),
        )?;
    }
    Ok(stored.revision)
}

/// Replaces the records in an older copy of the store with this host's files. Otherwise a recovery of the store could undo a
/// switchover or a removal.
pub fn restore(home: &Layout, copy: &dyn Store, copy_revision: u64) -> Result<()> {
    let revision = files::load_json::<u64>(&home.directory().join(REVISION_FILE))?;
    let Some(regions) = Regions::load(home)?.filter(|_| Some(copy_revision) < revision) else {
        return Ok(());
    };
    let peers = records::read(copy, PEERS)?.into_iter().map(|entry| entry.key);
    records::delete(copy, &Vec::from_iter(peers.chain([OWN.to_owned()])))?;
    records::transact(copy, |transaction| regions.create(copy, transaction))?;
    for (layout, _) in home.clusters()? {
        global::update(copy, &layout, |record| {
            global::load(&layout).map(|rendered| *record = rendered)
        })?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use global_state::{History, Shared};
    use metadata_store::MemoryStore;

    use super::*;
    use crate::regions::Own;

    #[test]
    fn a_recovery_takes_the_files_only_if_they_are_newer_than_its_copy() -> Result<()> {
        let home = Layout::new(std::env::temp_dir().join(format!("borealis-regions-{}", std::process::id())));
        std::fs::create_dir_all(home.directory().join("run"))?;
        std::fs::create_dir_all(home.directory().join("control"))?;
        let cluster = serde_json::json!({"format_version": 6, "cluster": "", "identity": {"id": "m"}, "port": 1,
            "storage": [], "instances": [], "stopped": []});
        std::fs::write(home.cluster_file(), cluster.to_string())?;
        let (lost, copy, name) = (MemoryStore::default(), MemoryStore::default(), || "us".to_owned());
        let shared = Shared {
            id: name(),
            history: History::new(name()),
            members: Default::default(),
            settings: Default::default(),
        };
        let record = Record::new(name(), name(), shared);
        records::transact(&lost, |transaction| {
            Own { name: name(), index: 3 }.create(&lost, transaction)
        })?;
        for wanted in [Some(record), None] {
            let before = global::update(&lost, &home, |stored| Ok(std::mem::replace(stored, wanted.clone())))?;
            let revision = render(&home, &lost)?;
            restore(&home, &copy, revision)?;
            assert_eq!(global::read(&copy, &home)?, before);
            restore(&home, &copy, revision - 1)?;
            assert_eq!(global::read(&copy, &home)?, wanted);
            assert_eq!(Regions::read(&copy)?, Regions::read(&lost)?);
        }
        Ok(std::fs::remove_dir_all(home.directory())?)
    }
}
