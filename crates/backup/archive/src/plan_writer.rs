//! Writes the objects of a copied or shared snapshot, which has other contents than its source and may have another key.
//!
//! An object is named after its plaintext, so a repeated attempt finds those that are there already.

use std::collections::BTreeSet;

use encryption::DataKey;
use object_store::Store;

use crate::catalog::Catalog;
use crate::contents;
use crate::envelope::Object;
use crate::error::ArchiveError;
use crate::format::{ObjectName, Plan, Settings};
use crate::keys::Keys;
use crate::limits::Limits;
use crate::objects::{self, damaged};
use crate::parts::{Part, Parts};

/// The objects of a copy have this in place of a manifest's number.
pub(crate) const COPY_NUMBER: u64 = 0;

/// See the module.
pub struct PlanWriter<'a> {
    store: &'a dyn Store,
    keys: Option<&'a Keys>,
    number: u64,
    salt: Vec<u8>,
    existing: BTreeSet<String>,
    pending: Parts,
    data: Vec<ObjectName>,
}

impl<'a> PlanWriter<'a> {
    pub(crate) fn of_copy(store: &'a dyn Store, keys: Option<&'a Keys>) -> Result<PlanWriter<'a>, ArchiveError> {
        Ok(PlanWriter {
            existing: store.list(ObjectName::FOLDER)?.into_iter().collect(),
            ..PlanWriter::new(store, keys, COPY_NUMBER, 0)
        })
    }

    /// For the plan of a share. The caller must hold a lease until the share is written. A sweep that has missed the lease leaves the
    /// objects alone too, because their number is above that of its manifest.
    pub fn of_share(store: &'a dyn Store, keys: Option<&'a Keys>, random: u64) -> Result<PlanWriter<'a>, ArchiveError> {
        Ok(PlanWriter::new(
            store,
            keys,
            Catalog::load(store)?.manifest.number + 1,
            random,
        ))
    }

    fn new(store: &'a dyn Store, keys: Option<&'a Keys>, number: u64, random: u64) -> PlanWriter<'a> {
        // Without the key, a name must not confirm a guess of the content.
        let secret = keys.iter().flat_map(|keys| keys.all[0].derive("object names"));
        PlanWriter {
            store,
            keys,
            number,
            salt: secret.chain(random.to_le_bytes()).collect(),
            existing: BTreeSet::new(),
            pending: Parts::default(),
            data: Vec::new(),
        }
    }

    /// Adds a part, whose blocks are unencrypted or have one of the `readable` keys.
    pub fn add(&mut self, part: Part, readable: &[DataKey]) -> Result<(), ArchiveError> {
        self.pending.parts.push(part);
        let bytes: usize = self.pending.parts.iter().map(|part| part.content.len()).sum();
        match bytes < Limits::default().object_bytes {
            true => Ok(()),
            false => self.write_pending(readable),
        }
    }

    /// The plan that has these parts and settings, for the same cut as `source`.
    pub fn finish(mut self, source: &Plan, settings: &Settings, readable: &[DataKey]) -> Result<Plan, ArchiveError> {
        self.write_pending(readable)?;
        let write = |numbers| contents::write_settings(self.store, numbers, settings, self.keys);
        Ok(Plan {
            settings: self.write(&settings.encode(), false, write)?,
            data: self.data,
            ..source.clone()
        })
    }

    fn write_pending(&mut self, readable: &[DataKey]) -> Result<(), ArchiveError> {
        let pending = std::mem::take(&mut self.pending);
        if pending.parts.is_empty() {
            return Ok(());
        }
        let name = self.write(&pending.encode(), true, |numbers| {
            let corrupt = |why: &str| damaged("the snapshot", why);
            let encrypt = |part: &Part| match self.keys {
                Some(keys) => contents::encrypt_blocks(part, readable, keys, corrupt),
                None => Ok(part.clone()),
            };
            let parts = pending.parts.iter().map(encrypt).collect::<Result<_, _>>()?;
            contents::write_parts(self.store, numbers, &Parts { parts }, self.keys)
        })?;
        self.data.push(name);
        Ok(())
    }

    fn write(
        &self,
        plaintext: &[u8],
        has_parts: bool,
        write: impl FnOnce((u64, u64)) -> Result<ObjectName, ArchiveError>,
    ) -> Result<ObjectName, ArchiveError> {
        let numbers = (
            self.number,
            objects::number_of(&[&self.salt[..], &objects::digest(plaintext)].concat()),
        );
        let Some(keys) = self.keys else {
            return write(numbers);
        };
        let recover = || contents::recover_reference(has_parts, (self.store, numbers, keys));
        if self.existing.contains(&ObjectName::text_of(numbers.0, numbers.1)) {
            return recover();
        }
        match write(numbers) {
            // An earlier attempt has written the object with other salts, and the listing did not have it yet.
            Err(error @ ArchiveError::Damaged { .. }) => recover().or(Err(error)),
            written => written,
        }
    }
}

impl Plan {
    /// Whether it belongs to a copy, and so has no history.
    pub fn is_of_copy(&self) -> bool {
        self.objects().all(|object| object.manifest == COPY_NUMBER)
    }
}
