//! The writer's logical replication slots in the volume's catalog. [`pg_slots::store`] has the rules.

use std::fs;
use std::rc::Rc;

use compute::catalog::{Catalog, SharedCatalog};
use compute::files::{at, make};
use compute::pages::PageSource;
use compute::slots::SlotStatus;
use compute::task::Task;
use compute::{Ended, broken};
use pg_slots::store::{self, Slot, Writes};
use pg_slots::{Change, Invalidation, Mapping, WAL_SOCKET};
use pg_wal::{DecodedRecord, Marks, resource_manager};
use server_user::impersonate;
use units::{Lsn, VolumeId};
use wire_format::{CatalogEntry, CatalogKey, CodecError};

use crate::config::InstanceConfig;
use crate::last_page::LogFacts;
use crate::settings::is_logical;
use crate::stored_wal;

const INVALID_HINT: &str =
    "drop it with pg_drop_replication_slot(); its consumer needs a new slot and a fresh copy of the data";
/// `XLOG_HEAP_OPMASK`. The operation of `XLOG_HEAP2_REWRITE` is zero.
const HEAP_OPERATION: u8 = 0x70;

/// What a new writer takes its slots from.
pub(crate) struct Takeover<'a> {
    pub(crate) config: &'a InstanceConfig,
    pub(crate) volume: VolumeId,
    /// As of the server's start.
    pub(crate) marks: &'a Marks,
    pub(crate) facts: LogFacts,
    pub(crate) catalog: &'a SharedCatalog,
    pub(crate) source: Rc<PageSource>,
}

/// Keeps the catalog in step with the slots of one server.
pub(crate) struct Slots {
    volume: VolumeId,
    /// These are in the catalog already, and reach the volume with the next record. The next start would repeat them.
    unshipped: Writes,
    /// What the operator has to know about the invalid ones.
    pub(crate) notices: Vec<String>,
    _serving_wal: Task,
}

impl Takeover<'_> {
    /// Writes the slots into the data directory, with their snapshots and mappings in the folder `logical`, and serves their WAL.
    pub(crate) fn begin(self, logical: &str) -> Result<Slots, Ended> {
        let failed = |error: &dyn std::fmt::Display| broken("the replication slots", error);
        let catalog = &mut *self.catalog.write();
        let unshipped = store::recover(catalog.blobs(), self.volume, is_logical(&self.marks.parameters));
        let unshipped = write(catalog, unshipped.map_err(|error| failed(&error))?);
        let data = self.config.data_directory();
        for (name, bytes) in store::files(catalog.blobs(), self.facts.major, logical).map_err(|error| failed(&error))? {
            let path = data.join(name);
            impersonate(|| {
                make(path.parent().unwrap_or(&data)).and_then(|()| fs::write(&path, bytes).map_err(at(&path)))
            })
            .map_err(|error| failed(&error))?;
        }
        let socket = self.config.broker_socket().with_file_name(WAL_SOCKET);
        let oldest = store::needed_from(catalog.blobs()).unwrap_or(self.marks.end);
        let notice = |slot: &SlotStatus| Some(format!("{}\nhint:  {INVALID_HINT}", slot.invalidation()?));
        Ok(Slots {
            notices: status(catalog, self.volume).iter().filter_map(notice).collect(),
            volume: self.volume,
            unshipped,
            _serving_wal: stored_wal::serve(&socket, self.source, self.facts, oldest)
                .map_err(|error| failed(&error))?,
        })
    }
}

impl Slots {
    /// Applies a record that ends at `lsn`, and appends at most one entry for each key.
    #[inline]
    pub(crate) fn follow(
        &mut self,
        record: &DecodedRecord<'_>,
        lsn: Lsn,
        catalog: &mut Catalog,
        entries: &mut Vec<CatalogEntry>,
    ) -> Result<(), CodecError> {
        let writes = match record.header.resource_manager {
            resource_manager::LOGICAL_MESSAGE => match Change::decode(record.data)? {
                Some(change) => store::apply(catalog.blobs(), self.volume, lsn, change)?,
                None => Writes::new(),
            },
            resource_manager::HEAP2 if record.header.info & HEAP_OPERATION == 0 => store::add_mapping(
                catalog.blobs(),
                &Mapping::decode(record.header.transaction, record.data)?,
            ),
            // A busy server logs one of these at least every 15 s.
            resource_manager::STANDBY => store::prune(catalog.blobs()),
            _ if self.unshipped.is_empty() => return Ok(()),
            _ => Writes::new(),
        };
        self.unshipped.extend(write(catalog, writes));
        entries.extend(std::mem::take(&mut self.unshipped).into_iter().map(|(name, value)| {
            let key = CatalogKey::Blob(name);
            CatalogEntry { key, lsn, value }
        }));
        Ok(())
    }
}

/// Changes the catalog in memory, and returns the writes that had an effect.
fn write(catalog: &mut Catalog, mut writes: Writes) -> Writes {
    writes.retain(|name, value| catalog.blobs().get(name) != value.as_ref());
    for (name, value) in writes.clone() {
        catalog.set_blob(name, value, Lsn::ZERO, &mut Vec::new());
    }
    writes
}

/// A secondary region neither shows the primary's valid slots nor retains WAL for them.
pub(crate) fn status(catalog: &Catalog, volume: VolumeId) -> Vec<SlotStatus> {
    let describe = |slot: Slot| SlotStatus {
        name: slot.state.name().into_owned(),
        plugin: slot.state.plugin().into_owned(),
        is_active: slot.is_active,
        needed_from: slot.needed_from().map(Lsn::raw),
        confirmed: slot.state.confirmed_lsn().raw(),
        retained_bytes_max: slot.retained_bytes_max,
        invalid_because: slot.invalidation.map(|cause| cause.reason().to_owned()),
        is_inherited: slot.volume != volume || slot.invalidation == Some(Invalidation::OtherVolume),
    };
    let is_shown = |slot: &Slot| slot.volume == volume || slot.invalidation.is_some();
    store::slots(catalog.blobs()).filter(is_shown).map(describe).collect()
}

/// Whether PostgreSQL gets any slot at its next start.
pub(crate) fn exist(catalog: &Catalog) -> bool {
    store::slots(catalog.blobs()).any(|slot| slot.state.is_persistent())
}
