//! What the proxy knows about the other regions of a global database.
//!
//! Hosts and instances of another region are named `REGION/NAME`, so they never collide with those of this one.

use std::collections::BTreeMap;

use global_state::Record;
use global_state::report::View;
use metadata_store::message::Instance;

/// The last known state of the global database of which this cluster is a member.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Regions {
    /// Whether this cluster has readers, available or not.
    pub has_readers: bool,
    record: Record,
    holders: BTreeMap<String, EpochHolder>,
}

/// A region's writer or receiver.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
struct EpochHolder {
    instance: String,
    host: String,
    cluster_key: Option<String>,
}

/// The region of a host or an instance, or `None` if that is this one.
pub(crate) fn foreign_region(name: &str) -> Option<&str> {
    name.split_once('/').map(|(region, _)| region)
}

/// The name by which its own region knows a host or an instance.
pub(crate) fn name_within_region(name: &str) -> &str {
    name.split_once('/').map_or(name, |(_, name)| name)
}

impl Regions {
    /// Adds the record in this host's file, which may be older, to what is known. `None`: the cluster is no longer a member.
    pub fn with_record(known: Option<Regions>, record: Record) -> Option<Regions> {
        let regions = match known.filter(|known| known.record.member == record.member) {
            Some(mut known) => {
                known.record.merge(&record.shared);
                known
            }
            None => Regions {
                has_readers: true,
                record,
                holders: BTreeMap::new(),
            },
        };
        (!regions.record.is_removed()).then_some(regions)
    }

    /// Adds what the holder of this region's epoch knows. A region that it has not heard keeps its last known writer.
    pub fn note_view(&mut self, view: View) {
        if view.record.member != self.record.member {
            return;
        }
        self.record.merge(&view.record.shared);
        for (region, seen) in view.regions {
            let Some(report) = seen.report else { continue };
            let holder = EpochHolder {
                instance: report.instance,
                host: report.host,
                cluster_key: report.cluster_key,
            };
            self.holders.insert(region, holder);
        }
        self.holders.retain(|region, _| self.record.shared.has_region(region));
    }

    /// Whether another region has the writer.
    pub fn is_secondary(&self) -> bool {
        !self.record.is_primary()
    }

    /// The key under which a host of another region knows this cluster. `None`: that region has not been heard.
    pub fn cluster_key_at(&self, host: &str) -> Option<&Option<String>> {
        Some(&self.holders.get(foreign_region(host)?)?.cluster_key)
    }

    /// The writer of another region, with its host as its address. Until that region is heard, both name only the region.
    pub(crate) fn foreign_writer(&self) -> Option<Instance> {
        let primary = self.record.shared.primary();
        let holder = self.holders.get(primary).cloned().unwrap_or_default();
        self.is_secondary().then(|| Instance {
            name: format!("{primary}/{}", holder.instance),
            address: format!("{primary}/{}", holder.host),
        })
    }

    /// Whether a host belongs to another member of the global database.
    pub(crate) fn includes(&self, host: &str) -> bool {
        foreign_region(host).is_some_and(|region| self.record.shared.has_region(region))
    }

    /// It changes with each failover, and with no switchover.
    pub(crate) fn failover_epoch(&self) -> u64 {
        self.record.shared.history.current().failover_epoch.raw()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    /// The record of `eu` after these regions have been the primary.
    fn record(primaries: &[&str]) -> Record {
        let term = |(epoch, primary)| {
            json!({
                "epoch": epoch, "failover_epoch": 0, "primary": primary, "start": "0/0", "start_written_at_us": 0,
            })
        };
        let shared = json!({
            "id": "shop",
            "history": Vec::from_iter(primaries.iter().enumerate().map(term)),
            "members": { "1": { "region": "us", "cluster": "main" }, "2": { "region": "eu", "cluster": "main" } },
            "settings": {},
        });
        Record::new("eu".to_owned(), "2".to_owned(), from_value(shared).unwrap())
    }

    fn view(primaries: &[&str], hears_us: bool) -> View {
        let report = hears_us.then(|| json!({ "instance": "instance-1", "host": "host-2", "cluster_key": "7" }));
        let regions = json!({ "us": { "report": report } });
        from_value(json!({ "record": record(primaries), "regions": regions, "is_rpo_exceeded": false })).unwrap()
    }

    #[test]
    fn neither_a_restarted_receiver_nor_an_old_file_undoes_what_is_known() {
        let mut regions = Regions::with_record(None, record(&["us"])).unwrap();
        assert_eq!(regions.foreign_writer().unwrap().name, "us/");
        assert_eq!(regions.cluster_key_at("us/"), None);

        regions.note_view(view(&["us"], true));
        regions.note_view(view(&["us"], false));
        assert_eq!(regions.foreign_writer().unwrap().address, "us/host-2");
        assert_eq!(regions.cluster_key_at("us/host-1"), Some(&Some("7".to_owned())));

        regions.note_view(view(&["us", "eu"], true));
        let regions = Regions::with_record(Some(regions), record(&["us"])).unwrap();
        assert_eq!(regions.foreign_writer(), None);
    }

    #[test]
    fn only_members_are_included() {
        let without = |region, mut record: Record| {
            let known = Regions::with_record(None, record.clone()).unwrap();
            assert!(known.includes("us/host-1") && !known.includes("ap/host-1") && !known.includes("host-1"));
            record.remove(region).unwrap();
            Regions::with_record(Some(known), record)
        };
        assert!(!without("us", record(&["eu"])).unwrap().includes("us/host-1"));
        assert_eq!(without("eu", record(&["us"])), None);
    }
}
