//! Where the metadata store keeps the group of a cluster with several writers, and their volumes.
//!
//! To the store, each slot but the cluster's own is a cluster whose key is the owner's key, `w` and the slot's number.

use anyhow::Result;
use metadata_store::{MAIN_CLUSTER, Transaction};
pub use planner::writers::{Conflict, Group, Point, Slot};

use crate::layout::{Cluster, Layout, WriterMode};
use crate::records;

/// No cluster's own key has this letter.
const SEPARATOR: char = 'w';

/// The key of the cluster that owns the volumes under a key of the store.
pub fn owner(key: &str) -> &str {
    key.split_once(SEPARATOR).map_or(key, |(owner, _)| owner)
}

/// The cluster's layout, with the control process of one slot.
pub fn layout_of(layout: &Layout, slot: Slot) -> Layout {
    match slot {
        Slot::CLUSTER => layout.clone(),
        Slot(number) => layout.with_key(format!("{}{number}", prefix(layout))),
    }
}

/// The slots that exist besides the cluster's own, whether or not they are still needed.
pub async fn additional(layout: &Layout) -> Result<Vec<Slot>> {
    let (store, prefix) = (
        layout.store()?.raw(),
        format!("{}{}", metadata_store::writers::PREFIX, prefix(layout)),
    );
    blocking(move || {
        let number = |key: &str| key[prefix.len()..].strip_suffix("/state")?.parse().ok();
        Ok(records::read(&store, &prefix)?
            .iter()
            .filter_map(|entry| number(&entry.key).map(Slot))
            .collect())
    })
    .await
}

/// The cluster's own layout, followed by those of its other writers' volumes.
pub async fn layouts(layout: &Layout, cluster: &Cluster) -> Result<Vec<Layout>> {
    let members = group(layout, cluster)
        .await?
        .into_iter()
        .flat_map(|group| group.members.into_keys());
    let slots = [Slot::CLUSTER]
        .into_iter()
        .chain(members.filter(|slot| *slot != Slot::CLUSTER));
    Ok(slots.map(|slot| layout_of(layout, slot)).collect())
}

/// `None` if the cluster has one writer, whose volume has all commits.
pub async fn group(layout: &Layout, cluster: &Cluster) -> Result<Option<Group>> {
    Ok(match cluster.writers {
        WriterMode::Single => None,
        WriterMode::Several => Some(read(layout, cluster).await?.unwrap_or_default().0),
        WriterMode::Merging => read(layout, cluster).await?.map(|(group, _)| group),
    })
}

/// Stores a transition of the group, and returns the result. It is repeated only after another writer's transition.
pub async fn update(
    layout: &Layout,
    cluster: &Cluster,
    change: impl Fn(&mut Group) -> Result<(), Conflict>,
) -> Result<Group> {
    loop {
        let (before, revision) = read(layout, cluster).await?.unwrap_or_default();
        let (next, store) = (before.after(&change)?, layout.store()?);
        let transaction = Transaction {
            expect: vec![(key(cluster), revision)],
            put: vec![(key(cluster), serde_json::to_string(&next)?)],
            delete: Vec::new(),
        };
        if next == before
            || blocking(move || records::try_commit(&store, &transaction))
                .await?
                .is_some()
        {
            return Ok(next);
        }
    }
}

/// Deletes the group of a cluster that returns to one writer. Its own slot must be the only member.
pub async fn dissolve(layout: &Layout, cluster: &Cluster) -> Result<()> {
    let (store, key) = (layout.store()?, key(cluster));
    blocking(move || records::delete(&store, &[key])).await
}

async fn read(layout: &Layout, cluster: &Cluster) -> Result<Option<(Group, u64)>> {
    let (store, key) = (layout.store()?, key(cluster));
    blocking(move || records::get(&store, &key)).await
}

/// It is deleted with the cluster's desired state.
fn key(cluster: &Cluster) -> String {
    format!("desired/{}/writers", cluster.identity.id)
}

fn prefix(layout: &Layout) -> String {
    format!("{}{SEPARATOR}", layout.key().as_deref().unwrap_or(MAIN_CLUSTER))
}

async fn blocking<T: Send + 'static>(work: impl FnOnce() -> Result<T> + Send + 'static) -> Result<T> {
    tokio::task::spawn_blocking(work).await?
}
