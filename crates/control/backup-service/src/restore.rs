//! Restores a volume from a backup repository: a fork whose copies are filled with the objects of a plan, or with the outlines
//! of the large ones.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use archive::{
    ArchiveError, Coalescer, ObjectName, Parts, Plan, Replacements, Settings, read_each, read_outlines, read_parts,
    read_settings,
};
use compute::fork::Forking;
use control_api::error;
use daemon_clients::wait::Wait;
use encryption::DataKey;
use object_store::Store;
use tokio::sync::mpsc;
use units::{GroupId, VolumeId};
use volume::descriptor::{Seal, TimelineDescriptor};
use volume::placement::StorageNode;
use volume::retention::WINDOW_USUAL;
use volume::{SegmentKinds, VolumeDescriptor, creation, transfer};
use wire_format::versions::Outline;

use super::distribution::Distributor;
use super::{explain, sources};
use cluster_config::engines::{self, Files};
use cluster_records::engine_name::Series;
use cluster_records::layout::{Cluster, Layout};

/// How long the storage nodes may take to be heard of: they may be starting.
const NODES_LIMIT: Duration = Duration::from_secs(10);
/// An object up to this length is fetched at once: it takes no longer than its head, and small ones make one layer together.
const SMALL_OBJECT_BYTES: u64 = 1 << 20;
/// So are this many bytes of the newest increments: every read looks into every increment.
const NEWEST_BYTES_MAX: u64 = 64 << 20;

/// What a restore is made of.
pub struct VolumeRestore {
    /// Where the objects are.
    pub store: Arc<dyn Store>,
    /// Which they are.
    pub plan: Plan,
    /// Their data keys, which the new cluster must have, too.
    pub keys: Vec<DataKey>,
}

/// The outcome of [`VolumeRestore::fill`].
pub struct Filled {
    /// The size of the objects that the storage nodes fetch in the background.
    pub left_bytes: u64,
    /// A message for each storage node that missed data.
    pub warnings: Vec<String>,
}

/// What has come of an object.
enum Fetched {
    Whole(Parts),
    Head(Vec<(GroupId, Outline)>),
}

impl VolumeRestore {
    /// The engine, and its settings files of that time.
    pub fn settings(&self) -> Result<(Series, Files)> {
        let read = |name: &ObjectName| read_settings(&*self.store, name, &self.keys);
        let Settings { files } = Replacements::of(&self.plan)
            .read(&*self.store, &self.plan.settings, read)
            .map_err(explain)?;
        Ok((
            self.series()?,
            files.into_iter().map(|(name, text)| (name, text.into())).collect(),
        ))
    }

    /// The engine that wrote the backup.
    pub fn series(&self) -> Result<Series> {
        series_of(&self.plan)
    }

    /// Whether it has objects that are worth leaving in the archive.
    pub fn has_large_objects(&self) -> bool {
        !staying(&self.plan.data).is_empty()
    }

    /// Makes the volume of the cluster that `forking` works for, and tells how many bytes of the plan are done with. With the
    /// number by which the storage nodes reach the `archive`, they fetch the large objects in the background.
    pub async fn fill(
        &self,
        (layout, forking): (&Layout, &mut Forking<'_>),
        archive: Option<u64>,
        tell: &mut dyn FnMut(u64),
    ) -> Result<Filled> {
        let mut plan = self.plan.clone();
        if let Some(archive) = archive {
            sources::require_kept(&layout.home(), archive, &*self.store, &mut plan)?;
            if !plan
                .keys()
                .into_iter()
                .flatten()
                .all(|id| self.keys.iter().any(|key| key.id() == id))
            {
                return Err(explain(ArchiveError::Reencrypted));
            }
        }
        let cut = self.plan.cut.position;
        let mut fork = forking.prepare(&self.place(layout).await?, cut).await?;
        let mut distributor = Distributor::new(layout, fork.unborn());
        let (mut objects, mut coalescer) = (self.download(plan, archive), Coalescer::default());
        let (mut bytes, mut left_bytes) = (0, 0);
        for name in &self.plan.data {
            let object = objects.recv().await.context("the download has ended")?;
            match object.map_err(explain)? {
                Fetched::Whole(Parts { parts }) => {
                    let mut due = parts.into_iter().filter_map(|part| coalescer.add(part));
                    due.try_for_each(|part| distributor.add_part(&part))?;
                }
                Fetched::Head(outlines) => {
                    for (group, outline) in outlines {
                        coalescer.pass_by(group, outline.next.is_some());
                        distributor.add_outline(group, &outline)?;
                    }
                    left_bytes += name.bytes;
                }
            }
            distributor.go_on(forking).await?;
            bytes += name.bytes;
            tell(bytes);
        }
        for part in coalescer.finish().ok_or_else(|| {
            error!(
                Corruption,
                "the backup has only a part of a protection group's page versions"
            )
        })? {
            distributor.add_part(&part)?;
            distributor.go_on(forking).await?;
        }
        let (copies, warnings) = distributor.finish(forking).await?;
        for copy in copies {
            fork.filled(
                copy.segment,
                engines::of(self.series()?.engine()).log_needed_from(cut.lsn),
            );
        }
        forking.adopt(fork, None).await?;
        Ok(Filled { left_bytes, warnings })
    }

    /// The objects in their order, read ahead by another thread until nobody takes them.
    fn download(&self, plan: Plan, archive: Option<u64>) -> mpsc::Receiver<Result<Fetched, ArchiveError>> {
        let (store, keys, (arrived, objects)) = (self.store.clone(), self.keys.clone(), mpsc::channel(8));
        std::thread::spawn(move || {
            let (staying, replacements) = (staying(&plan.data), Replacements::of(&plan));
            let mut objects = read_each(&plan.data, |name| {
                match archive.filter(|_| staying.contains(&name.text())) {
                    Some(archive) => read_outlines(&*store, name, archive, &keys).map(Fetched::Head),
                    None => replacements
                        .read(&*store, name, |name| read_parts(&*store, name, &keys))
                        .map(Fetched::Whole),
                }
            });
            objects.try_for_each(|(_, object)| arrived.blocking_send(object).ok())
        });
        objects
    }

    /// A volume like the archived one, on this directory's nodes. Its identities are those of nothing: the fork draws its own.
    async fn place(&self, layout: &Layout) -> Result<VolumeDescriptor> {
        let (shape, branches) = (&self.plan.shape, self.plan.path.branches());
        let timeline = |at: usize| TimelineDescriptor {
            epoch: branches[at].epoch,
            parent: branches[at].parent.epoch,
            branch: branches[at].parent.lsn,
            seal: branches.get(at + 1).map(|next| Seal(next.parent.lsn)),
        };
        let like = VolumeDescriptor {
            groups: Vec::new(),
            timelines: (0..branches.len()).map(timeline).collect(),
            retention_seconds: WINDOW_USUAL.as_secs(),
            group_blocks: shape.group_blocks,
            stripe_blocks: shape.stripe_blocks,
            segments: if shape.has_tails {
                SegmentKinds::FullAndTail
            } else {
                SegmentKinds::Full
            },
            ..creation::descriptor(VolumeId::from_bytes([0; 16]), shape.engine.clone(), Vec::new())
        };
        let placed = transfer::with_groups(like, shape.groups_count as usize, &nodes(layout).await?);
        Ok(placed.map_err(|why| error!(LimitExceeded, "{why}"; "`borealis storage list` shows them"))?)
    }
}

pub(crate) fn series_of(plan: &Plan) -> Result<Series> {
    let engine = &plan.shape.engine;
    Series::of_id(engine).with_context(|| {
        let (name, version) = (engine.name(), engine.major_version());
        error!(Unsupported, "the backup was made by {name} {version}"; "use the build that wrote it")
    })
}

/// The objects of a plan that are worth leaving in the archive, by their names.
fn staying(objects: &[ObjectName]) -> BTreeSet<String> {
    let mut newest_bytes = 0;
    let is_among_newest = |object: &&ObjectName| {
        newest_bytes += object.bytes;
        newest_bytes <= NEWEST_BYTES_MAX && objects[0].manifest != object.manifest
    };
    let older = objects.iter().rev().skip_while(is_among_newest);
    let large = older.filter(|object| SMALL_OBJECT_BYTES < object.bytes);
    large.map(ObjectName::text).collect()
}

/// The storage nodes, once the control process has heard of all of them, or of those that it does in time.
async fn nodes(layout: &Layout) -> Result<Vec<StorageNode>> {
    let (count, wait) = (Cluster::load(&layout.home())?.storage.len(), Wait::up_to(NODES_LIMIT));
    loop {
        let roster = layout.control().storage().await?;
        if count <= roster.nodes.len() || !wait.pause_async().await {
            return Ok(roster.nodes.iter().filter_map(compute::fleet::storage_node).collect());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_whole_copy_stays_in_the_archive_and_so_do_large_increments_before_the_newest() {
        let object = |(random, (manifest, mebibytes)): (u64, (u64, u64))| ObjectName {
            manifest,
            random,
            bytes: mebibytes << 20,
            digest: [0; 32],
            head: None,
            encrypted: None,
        };
        let sizes = [(1, 8), (1, 8), (2, 30), (3, 1), (4, 30), (5, 30), (6, 30)];
        let objects: Vec<ObjectName> = (0..).zip(sizes).map(object).collect();
        let named = |places: &[usize]| BTreeSet::from_iter(places.iter().map(|at| objects[*at].text()));
        assert_eq!(staying(&objects), named(&[0, 1, 2, 4]));
        assert_eq!(staying(&objects[..4]), named(&[0, 1]));
        assert_eq!(staying(&[]), named(&[]));
    }
}
