//! The conversion of format 1, which releases up to directory format 5 wrote, into the keys of format 2.
//!
//! Format 1 has a table of numbers, one of texts and one of storage nodes. The main cluster's names have no prefix, those of
//! other clusters begin with `cluster/KEY/`, and a descriptor is one text. The conversion is a pure function; `file`
//! commits its result in one transaction.

use std::collections::BTreeMap;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::error::StoreError;
use crate::keys::{self, DescriptorId, MAIN_CLUSTER};
use crate::message::{Abandonment, DesiredNodeState, Instance};
use crate::parts::Parts;
use crate::records::{AbandonedRecord, ClusterRecord, NodeRecord, replacement_entries};
use crate::update::{decode, encode};

/// The content of a file of format 1.
#[derive(Debug)]
pub(crate) struct Format1 {
    pub(crate) numbers: BTreeMap<String, u64>,
    pub(crate) texts: BTreeMap<String, String>,
    pub(crate) storage: BTreeMap<String, String>,
}

#[derive(Deserialize)]
struct Node1 {
    zone: String,
    address: String,
    /// Draining applied to all clusters, and a replacement list to the main one.
    wish: DesiredNodeState,
}

#[derive(Deserialize)]
struct Abandoned1 {
    number: u64,
    descriptor: String,
    leaving: Abandonment,
}

#[derive(Deserialize)]
struct Discarded1 {
    number: u64,
    descriptor: String,
}

struct Conversion {
    /// What has not been converted yet.
    old: Format1,
    entries: BTreeMap<String, String>,
    descriptors_count: u64,
}

/// All keys and values of the same store in format 2. It fails rather than drop an entry that it does not know.
pub(crate) fn convert(old: Format1) -> Result<BTreeMap<String, String>, StoreError> {
    let mut conversion = Conversion {
        old,
        entries: BTreeMap::new(),
        descriptors_count: 0,
    };
    let numbers = &mut conversion.old.numbers;
    // The first release counted epochs in the main cluster's entry.
    let last_epoch = numbers.remove("epochs_given").max(numbers.get("epoch").copied());
    let last_number = numbers.remove("numbers_given");
    let clusters = numbers
        .keys()
        .filter_map(|name| name.strip_prefix("cluster/")?.strip_suffix("/exists"));
    let clusters: Vec<String> = clusters.map(str::to_owned).collect();

    conversion.convert_cluster(MAIN_CLUSTER, "")?;
    for key in clusters {
        let prefix = format!("cluster/{key}/");
        if key == MAIN_CLUSTER {
            return Err(StoreError::entry(&prefix, "this key is reserved for the main cluster"));
        }
        conversion.convert_cluster(&key, &prefix)?;
    }
    for (_, discarded) in conversion.take_all::<Discarded1>("discarded/")? {
        let id = conversion.add_descriptor(&discarded.descriptor);
        conversion.put(keys::numbered(keys::DISCARDED, discarded.number), &id);
    }
    conversion.convert_nodes()?;
    conversion.put(keys::EPOCH_COUNTER.to_owned(), &last_epoch.unwrap_or(0));
    conversion.put(keys::NUMBER_COUNTER.to_owned(), &last_number.unwrap_or(0));
    let last_descriptor = conversion.descriptors_count;
    conversion.put(keys::DESCRIPTOR_COUNTER.to_owned(), &last_descriptor);
    match conversion.old.numbers.keys().chain(conversion.old.texts.keys()).next() {
        Some(name) => Err(StoreError::entry(name, "format 1 has no such entry")),
        None => Ok(conversion.entries),
    }
}

impl Conversion {
    fn convert_cluster(&mut self, key: &str, prefix: &str) -> Result<(), StoreError> {
        let name = |field: &str| format!("{prefix}{field}");
        self.old.numbers.remove(&name("exists"));
        let writer = self.old.texts.remove(&name("writer_name"));
        let writer = writer.zip(self.old.texts.remove(&name("writer_address")));
        let mut record = ClusterRecord {
            revision: self.old.numbers.remove(&name("revision")).unwrap_or(0),
            epoch: self.old.numbers.remove(&name("epoch")).unwrap_or(0),
            writer: writer.map(|(name, address)| Instance { name, address }),
            volume: self.take_descriptor(&name("record")),
            plan: self.take_descriptor(&name("plan")),
            fork: self.take_descriptor(&name("fork")),
            fork_progress: None,
            abandoned: Vec::new(),
            backtrack: self.take_optional(&name("backtrack"))?,
            refusal: self.old.texts.remove(&name("refusal")),
            retention_seconds: self.old.numbers.remove(&name("retention_seconds")),
            backup_hold: self.take_optional(&name("backup_hold"))?,
        };
        for (_, abandoned) in self.take_all::<Abandoned1>(&name("left/"))? {
            record.abandoned.push(AbandonedRecord {
                number: abandoned.number,
                volume: self.add_descriptor(&abandoned.descriptor),
                abandonment: abandoned.leaving,
            });
        }
        for (node, state) in self.take_all(&name("wish/"))? {
            self.add_replacements(key, &node, &state);
        }
        self.put(keys::cluster_state(key), &record);
        Ok(())
    }

    fn convert_nodes(&mut self) -> Result<(), StoreError> {
        for (name, text) in std::mem::take(&mut self.old.storage) {
            let node: Node1 = decode(&name, &text)?;
            self.add_replacements(MAIN_CLUSTER, &name, &node.wish);
            let record = NodeRecord {
                zone: node.zone,
                address: node.address,
                location: None,
                is_draining: node.wish == DesiredNodeState::Drain,
            };
            self.put(keys::node(&name), &record);
        }
        Ok(())
    }

    fn put(&mut self, key: String, value: &impl Serialize) {
        self.entries.insert(key, encode(value));
    }

    fn add_replacements(&mut self, cluster: &str, node: &str, state: &DesiredNodeState) {
        if let DesiredNodeState::Replace(segments) = state {
            self.entries.extend(replacement_entries(cluster, node, segments));
        }
    }

    fn add_descriptor(&mut self, text: &str) -> DescriptorId {
        self.descriptors_count += 1;
        let id = DescriptorId(self.descriptors_count);
        let parts = Parts::split(text).0.into_iter();
        self.entries
            .extend(parts.map(|(name, text)| (id.prefix() + &name, text)));
        id
    }

    fn take_descriptor(&mut self, name: &str) -> Option<DescriptorId> {
        let text = self.old.texts.remove(name)?;
        Some(self.add_descriptor(&text))
    }

    /// Takes a JSON text that may be absent or `null`.
    fn take_optional<T: DeserializeOwned>(&mut self, name: &str) -> Result<Option<T>, StoreError> {
        self.old.texts.remove(name).map_or(Ok(None), |text| decode(name, &text))
    }

    /// Takes the JSON texts under a prefix in the order of their names, each with the rest of its name.
    fn take_all<T: DeserializeOwned>(&mut self, prefix: &str) -> Result<Vec<(String, T)>, StoreError> {
        let names = self.old.texts.keys().filter(|name| name.starts_with(prefix));
        let mut taken = Vec::new();
        for name in names.cloned().collect::<Vec<String>>() {
            let text = self.old.texts.remove(&name).expect("the name was just listed");
            taken.push((name[prefix.len()..].to_owned(), decode(&name, &text)?));
        }
        Ok(taken)
    }
}
