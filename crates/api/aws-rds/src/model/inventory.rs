//! Reads and changes the DB clusters.
//!
//! Invariant: the records are read before the clusters' files. A task that is recorded as finished therefore shows in the files.

use std::collections::BTreeMap;
use std::sync::OnceLock;
use std::thread::Thread;
use std::time::Duration;

use anyhow::Result;
use api_service::{Host, refuse};
use cluster_records::{global, records as stored};
use daemon_clients::agent_protocol::{AgentRequest, ask};
use daemon_clients::wait::Wait;
use global_state::Record;
use metadata_store::{Entry, Transaction};

use crate::model::db_cluster::DbCluster;
use crate::model::matching;
use crate::model::names::Kind;
use crate::model::records::{CLUSTERS, ClusterRecord, InstanceRecord};
use crate::model::store::transact;

/// The name of an empty entry among the records. A change that adds a cluster or an identifier rewrites it, so two of them conflict.
const GUARD: &str = "";

/// The thread that is woken when work is queued on this host.
#[derive(Default)]
pub(crate) struct Dispatcher(pub(crate) OnceLock<Thread>);

/// All DB clusters, a single one or none, as one read has found them.
#[derive(Default)]
pub(crate) struct Inventory {
    /// In the order of their names.
    pub(crate) clusters: Vec<DbCluster>,
    /// The records of clusters that the command line has removed.
    pub(crate) obsolete: BTreeMap<String, ClusterRecord>,
    revisions: BTreeMap<String, u64>,
    has_all: bool,
}

/// The entries of the table by their names, before they are parsed.
struct Stored(BTreeMap<String, Entry>);

impl Stored {
    fn read(host: &Host) -> Result<Stored> {
        let prefix = CLUSTERS.key("");
        let entries = stored::read(&host.home.store()?, &prefix)?.into_iter();
        Ok(Stored(
            entries
                .map(|entry| (entry.key[prefix.len()..].to_owned(), entry))
                .collect(),
        ))
    }

    /// Also lets the agent update the clusters' files, which another host's task may have outdated.
    fn read_before_files(host: &Host) -> Result<Stored> {
        let stored = Stored::read(host)?;
        if stored.0.keys().any(|name| name != GUARD) && host.home.hosts_file().exists() {
            ask::<()>(&host.home, AgentRequest::Refresh)?;
        }
        Ok(stored)
    }

    fn records(&self, only: Option<&str>) -> Result<BTreeMap<String, ClusterRecord>> {
        let wanted = self
            .0
            .iter()
            .filter(|(name, _)| *name != GUARD && only.is_none_or(|only| only == *name));
        wanted
            .map(|(name, entry)| Ok((name.clone(), stored::parse(entry)?)))
            .collect()
    }

    /// The clusters whose records have this string anywhere.
    fn mentioning(&self, text: &str) -> impl Iterator<Item = &str> {
        let quoted = format!("\"{text}\"");
        self.0
            .iter()
            .filter(move |(_, entry)| entry.value.contains(&quoted))
            .map(|(name, _)| name.as_str())
    }
}

impl Inventory {
    pub(crate) fn load(host: &Host) -> Result<Inventory> {
        Inventory::combine(host, &Stored::read_before_files(host)?, None)
    }

    /// An inventory for the cluster with this identifier, ARN or resource ID. It usually has no other.
    pub(crate) fn of_cluster(host: &Host, reference: &str) -> Result<Inventory> {
        let (stored, name) = (Stored::read_before_files(host)?, Kind::Cluster.name_in(host, reference));
        let by_id = name.starts_with("cluster-").then(|| stored.mentioning(name).next());
        Inventory::likely(host, &stored, by_id.flatten().unwrap_or(name), |one| {
            one.name == name || one.record.resource_id == name
        })
    }

    /// The same for the cluster of an instance.
    pub(crate) fn of_instance(host: &Host, reference: &str) -> Result<Inventory> {
        let (stored, name) = (
            Stored::read_before_files(host)?,
            Kind::Instance.name_in(host, reference),
        );
        // An instance without a record is named like `shop-reader-1`.
        let owner = stored.mentioning(name).next().or(name.rsplitn(3, '-').nth(2));
        Inventory::likely(host, &stored, owner.unwrap_or(name), |one| {
            one.record
                .instances
                .iter()
                .any(|one| one.identifier == name || one.resource_id == name)
        })
    }

    /// The same for the cluster whose master secret has this ARN.
    pub(crate) fn of_secret(host: &Host, arn: &str) -> Result<Inventory> {
        let stored = Stored::read_before_files(host)?;
        Inventory::likely(host, &stored, stored.mentioning(arn).next().unwrap_or(GUARD), |one| {
            one.record.master_secret.as_deref() == Some(arn)
        })
    }

    /// An inventory for a list, which a request may restrict to one cluster.
    pub(crate) fn of_list(host: &Host, only: Option<&str>) -> Result<Inventory> {
        only.map_or_else(
            || Inventory::load(host),
            |reference| Inventory::of_cluster(host, reference),
        )
    }

    /// Whether a cluster of this name would be in the inventory if it existed.
    pub(crate) fn covers(&self, name: &str) -> bool {
        self.has_all || self.clusters.iter().any(|one| one.name == name)
    }

    /// Loads the cluster of this name, or all clusters if that is not the wanted one.
    fn likely(host: &Host, stored: &Stored, name: &str, is_wanted: impl Fn(&DbCluster) -> bool) -> Result<Inventory> {
        let single = Inventory::combine(host, stored, Some(name))?;
        // The default identifier of an instance gets a suffix if another cluster has taken it.
        let is_unique =
            |(_, instance): (_, &InstanceRecord)| stored.mentioning(&instance.identifier).all(|owner| owner == name);
        match single.clusters.iter().any(is_wanted) && single.instances().all(is_unique) {
            true => Ok(single),
            false => Inventory::combine(host, stored, None),
        }
    }

    fn combine(host: &Host, stored: &Stored, only: Option<&str>) -> Result<Inventory> {
        let mut records = stored.records(only)?;
        let mut members = BTreeMap::new();
        for entry in stored::read(&host.home.store()?, global::PREFIX)? {
            let record: Record = stored::parse(&entry)?;
            members.extend((!record.is_removed()).then_some((entry.key, record)));
        }
        let clusters = match only {
            Some(name) => Vec::from_iter(host.home.cluster_named(name)?),
            None => host.home.clusters()?,
        };
        let existing = clusters.into_iter().filter(|(_, cluster)| cluster.exists());
        let actual: BTreeMap<_, _> = existing
            .map(|(layout, cluster)| (layout.name().to_owned(), cluster))
            .collect();
        Ok(Inventory {
            obsolete: matching::take_obsolete(&mut records, &actual),
            clusters: matching::combine(records, actual, |cluster| {
                members.remove(&global::key(cluster.layout.as_ref()?))
            }),
            revisions: stored
                .0
                .iter()
                .map(|(name, entry)| (name.clone(), entry.revision))
                .collect(),
            has_all: only.is_none(),
        })
    }

    /// The cluster with this identifier, ARN or resource ID.
    pub(crate) fn cluster(&self, host: &Host, reference: &str) -> Result<&DbCluster> {
        let name = Kind::Cluster.name_in(host, reference);
        // Names from the command line may differ only in case.
        let exact = self
            .clusters
            .iter()
            .find(|one| one.name == name || one.record.resource_id == name);
        let found = exact.or_else(|| self.clusters.iter().find(|one| one.name.eq_ignore_ascii_case(name)));
        found.ok_or_else(|| Kind::Cluster.not_found(name))
    }

    pub(crate) fn instances(&self) -> impl Iterator<Item = (&DbCluster, &InstanceRecord)> {
        self.clusters
            .iter()
            .flat_map(|cluster| cluster.record.instances.iter().map(move |instance| (cluster, instance)))
    }

    /// The instance with this identifier, ARN or resource ID.
    pub(crate) fn instance(&self, host: &Host, reference: &str) -> Result<(&DbCluster, &InstanceRecord)> {
        let name = Kind::Instance.name_in(host, reference);
        let exact = self
            .instances()
            .find(|(_, one)| one.identifier == name || one.resource_id == name);
        let found = exact.or_else(|| {
            self.instances()
                .find(|(_, one)| one.identifier.eq_ignore_ascii_case(name))
        });
        found.ok_or_else(|| Kind::Instance.not_found(name))
    }

    /// Adds a new or changed cluster to a transaction, which fails if the record has changed since the read.
    pub(crate) fn put(&self, transaction: &mut Transaction, cluster: &DbCluster) -> Result<()> {
        let before = self.clusters.iter().find(|one| one.name == cluster.name);
        let own = matching::identifiers(&cluster.record);
        if before.is_none_or(|before| matching::identifiers(&before.record) != own) {
            let known = before
                .map(|before| matching::identifiers(&before.record))
                .unwrap_or_default();
            anyhow::ensure!(
                self.has_all || own.iter().all(|identifier| known.contains(identifier)),
                "a new identifier needs the inventory of all clusters"
            );
            let others = self.clusters.iter().filter(|one| one.name != cluster.name);
            let mut taken = Vec::from_iter(others.flat_map(|one| matching::identifiers(&one.record)));
            for identifier in own {
                if taken.contains(&identifier) {
                    refuse!("DBInstanceAlreadyExists", "DB instance {identifier} already exists.");
                }
                taken.push(identifier);
            }
            let key = self.expect(transaction, GUARD);
            transaction.put.push((key, "{}".to_owned()));
        }
        let key = self.expect(transaction, &cluster.name);
        transaction.put.push((key, serde_json::to_string(&cluster.record)?));
        Ok(())
    }

    /// The same for the deletion of a record.
    pub(crate) fn delete(&self, transaction: &mut Transaction, name: &str) {
        let key = self.expect(transaction, name);
        transaction.delete.push(key);
    }

    /// Deletes the master secret of a removed cluster of this name, before its record is deleted or overwritten.
    pub(crate) fn delete_obsolete_secret(&self, host: &Host, name: &str) -> Result<()> {
        let secret = self.obsolete.get(name).and_then(|record| record.master_secret.as_ref());
        secret.map_or(Ok(()), |arn| aws_secrets::delete_managed(host, arn))
    }

    fn expect(&self, transaction: &mut Transaction, name: &str) -> String {
        transaction
            .expect
            .push((CLUSTERS.key(name), self.revisions.get(name).copied().unwrap_or(0)));
        CLUSTERS.key(name)
    }
}

/// The cluster with this identifier, ARN or resource ID.
pub(crate) fn find(host: &Host, reference: &str) -> Result<DbCluster> {
    Inventory::of_cluster(host, reference)?
        .cluster(host, reference)
        .cloned()
}

/// Changes a cluster's record atomically, and returns the changed cluster. `change` may be called several times.
pub(crate) fn update(
    host: &Host,
    reference: &str,
    mut change: impl FnMut(&mut DbCluster) -> Result<()>,
) -> Result<DbCluster> {
    commit_to(
        host,
        || Inventory::of_cluster(host, reference),
        |inventory, _| {
            let mut cluster = inventory.cluster(host, reference)?.clone();
            change(&mut cluster).map(|()| cluster)
        },
    )
}

/// Stores the new or changed cluster that `prepare` returns, together with what it adds to the transaction.
pub(crate) fn commit(
    host: &Host,
    prepare: impl FnMut(&Inventory, &mut Transaction) -> Result<DbCluster>,
) -> Result<DbCluster> {
    commit_to(host, || Inventory::load(host), prepare)
}

/// The same with the inventory that `load` returns, which must have all clusters if an identifier is added.
pub(crate) fn commit_to(
    host: &Host,
    load: impl Fn() -> Result<Inventory>,
    mut prepare: impl FnMut(&Inventory, &mut Transaction) -> Result<DbCluster>,
) -> Result<DbCluster> {
    let committed = transact(host, |transaction| {
        let inventory = load()?;
        let cluster = prepare(&inventory, transaction)?;
        inventory.delete_obsolete_secret(host, &cluster.name)?;
        inventory.put(transaction, &cluster).map(|()| cluster)
    });
    // A commit whose outcome is unknown may have queued work, too.
    wake_dispatcher(host);
    committed
}

/// The names of the clusters whose queues are not empty.
pub(crate) fn with_work(host: &Host) -> Result<Vec<String>> {
    let records = Stored::read(host)?.records(None)?.into_iter();
    Ok(records
        .filter(|(_, record)| !record.queue.is_empty())
        .map(|(name, _)| name)
        .collect())
}

/// Returns the cluster when it meets the condition, when its queue is empty, or after the timeout.
pub(crate) fn wait(
    host: &Host,
    mut cluster: DbCluster,
    timeout: Duration,
    condition: impl Fn(&DbCluster) -> bool,
) -> Result<DbCluster> {
    let wait = Wait::up_to(timeout);
    while !condition(&cluster) && !cluster.record.queue.is_empty() && wait.pause() {
        cluster = find(host, &cluster.record.resource_id)?;
    }
    Ok(cluster)
}

pub(crate) fn wake_dispatcher(host: &Host) {
    if let Some(thread) = host.state::<Dispatcher>().0.get() {
        thread.unpark();
    }
}
