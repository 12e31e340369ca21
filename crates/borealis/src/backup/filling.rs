//! A new volume out of an archive: a fork whose copies are filled with the objects of a plan, or with the outlines of the large ones.
//!
//! Invariant: a copy counts as filled only if it has taken every part of its group, in order. One that has missed a part is asked no
//! more, and copies its peers once they have begun.

use std::collections::BTreeMap;
use std::path::{Component, Path};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail, ensure};
use archive::{ArchiveError, Gathering, ObjectName, Part, Parts, Plan, Settings, read, read_each, read_outlines};
use compute::fork::Forking;
use compute::state::said;
use compute_mariadb::settings::ENVIRONMENT_FILE;
use compute_postgresql::config::CERTIFICATES_FOLDER;
use compute_postgresql::settings_files::ENVIRONMENT_SETTINGS;
use object_store::Store;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use units::{ByteCount, GroupId, SegmentId, VolumeId};
use volume::descriptor::{OpenedTimeline, Seal};
use volume::fork::FILLED_COPIES_MIN;
use volume::placement::{DISK_FREE_BYTES_MIN, StorageNode};
use volume::retention::WINDOW_USUAL;
use volume::{SegmentKinds, VolumeDescriptor, creation, growth};
use wire_format::versions::{Outline, Run};
use wire_format::{Member, Request, Response};

use super::{explain, ways};
use crate::engine_name::EngineName;
use crate::engines::{self, Files};
use crate::layout::{Cluster, Layout};

/// How long a node may take to write one part.
const ANSWER_LIMIT: Duration = Duration::from_secs(60);
/// How long the storage nodes may take to be heard of: they may be starting.
const NODES_LIMIT: Duration = Duration::from_secs(10);
const POLL: Duration = Duration::from_millis(50);
/// An object up to this length is fetched at once: it takes no longer than its head, and small ones make one layer together.
const SMALL_OBJECT_BYTES: u64 = 1 << 20;
/// What the directory has for itself: no settings file of an archive goes there.
const RESERVED: [&str; 13] = [
    "bin",
    "cluster.json",
    "clusters",
    "config",
    "control",
    "instances",
    "lib",
    "log",
    "run",
    "running",
    "secrets",
    "storage",
    CERTIFICATES_FOLDER,
];

/// What a restore is made of.
pub struct Filling {
    /// Where the objects are.
    pub store: Arc<dyn Store>,
    /// Which they are.
    pub plan: Plan,
}

/// What has come of an object.
enum Fetched {
    Whole(Parts),
    Head(Vec<(GroupId, Outline)>),
}

impl Filling {
    /// The engine, and its settings files of that time.
    pub fn settings(&self) -> Result<(EngineName, Files)> {
        let Settings { files } = read(&*self.store, &self.plan.settings).map_err(explain)?;
        let mut kept = BTreeMap::new();
        for (name, text) in files {
            match is_free(&name) {
                true => drop(kept.insert(name, text.into())),
                false => {
                    eprintln!("warning: the settings file {name:?} is left out: Borealis has that place for itself")
                }
            }
        }
        Ok((self.engine()?, kept.into_iter().collect()))
    }

    fn engine(&self) -> Result<EngineName> {
        let engine = &self.plan.shape.engine;
        EngineName::of(engine).with_context(|| {
            let (name, version) = (engine.name(), engine.major_version());
            format!("the backup is one of {name} {version}\nhint:  use the build that wrote it")
        })
    }

    /// Whether it has objects that are worth leaving in the archive.
    pub fn has_large_objects(&self) -> bool {
        self.plan.data.iter().any(is_large)
    }

    /// Makes the volume of the cluster that `forking` works for, and tells how many bytes of the plan are done with. With the number by
    /// which the storage nodes reach the `archive`, they fetch the large objects by themselves. Answers how many bytes those are.
    pub async fn fill(
        &self,
        (layout, forking): (&Layout, &mut Forking<'_>),
        archive: Option<u64>,
        tell: &mut dyn FnMut(u64),
    ) -> Result<u64> {
        if let Some(archive) = archive {
            ways::require_kept(&layout.home(), archive, &*self.store, &self.plan)?;
        }
        let cut = self.plan.cut.position;
        let mut fork = forking.prepare(&self.place(layout).await?, cut).await?;
        let mut copies: BTreeMap<GroupId, Vec<Member>> = BTreeMap::new();
        for (group, copy) in fork.unborn() {
            copies.entry(group).or_default().push(copy);
        }
        let (mut objects, mut gathering) = (self.download(archive), Gathering::default());
        let (mut bytes, mut left_bytes, mut lacking) = (0, 0, BTreeMap::new());
        for name in &self.plan.data {
            let object = objects.recv().await.context("the download has ended")?;
            match object.map_err(explain)? {
                Fetched::Whole(Parts { parts }) => {
                    for part in parts.into_iter().filter_map(|part| gathering.add(part)) {
                        give_part(forking, &mut copies, &part).await?;
                    }
                }
                Fetched::Head(outlines) => {
                    for (group, outline) in outlines {
                        gathering.pass_by(group, outline.next.is_some());
                        for copy in copies.get(&group).into_iter().flatten() {
                            *lacking.entry(copy.node.clone()).or_default() +=
                                outline.runs.iter().map(Run::bytes).sum::<u64>();
                        }
                        let outline = Box::new(outline);
                        let request = |segment| Request::OutlineSegment {
                            segment,
                            outline: outline.clone(),
                        };
                        give(forking, &mut copies, group, request).await?;
                    }
                    left_bytes += name.bytes;
                }
            }
            require_room(layout, &copies, &lacking).await?;
            bytes += name.bytes;
            tell(bytes);
        }
        for part in gathering
            .finish()
            .context("the backup ends amid the versions of a group")?
        {
            give_part(forking, &mut copies, &part).await?;
        }
        for copy in copies.values().flatten() {
            fork.filled(copy.segment, engines::of(self.engine()?).log_needed_from(cut.lsn));
        }
        forking.adopt(fork, None).await?;
        Ok(left_bytes)
    }

    /// The objects in their order, read ahead by another thread until nobody takes them.
    fn download(&self, archive: Option<u64>) -> mpsc::Receiver<Result<Fetched, ArchiveError>> {
        let (store, names, (arrived, objects)) = (self.store.clone(), self.plan.data.clone(), mpsc::channel(8));
        std::thread::spawn(move || {
            let mut objects = read_each(&names, |name| match archive.filter(|_| is_large(name)) {
                Some(archive) => read_outlines(&*store, name, archive).map(Fetched::Head),
                None => read(&*store, name).map(Fetched::Whole),
            });
            objects.try_for_each(|(_, object)| arrived.blocking_send(object).ok())
        });
        objects
    }

    /// A volume like the archived one, on this directory's nodes. Its identities are those of nothing: the fork draws its own.
    async fn place(&self, layout: &Layout) -> Result<VolumeDescriptor> {
        let (shape, branches) = (&self.plan.shape, self.plan.path.branches());
        let timeline = |at: usize| OpenedTimeline {
            epoch: branches[at].epoch,
            parent: branches[at].parent.epoch,
            branch: branches[at].parent.lsn,
            seal: branches.get(at + 1).map(|next| Seal(next.parent.lsn)),
        };
        let mut like = VolumeDescriptor {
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
        let living = nodes(layout).await?;
        // Where a zone is away, its nodes get their copies later.
        let all: Vec<StorageNode> = living
            .iter()
            .map(|node| StorageNode {
                is_alive: true,
                ..node.clone()
            })
            .collect();
        for number in 0..shape.groups_count {
            let on = |nodes| growth::next_group(&like, nodes, None, || [SegmentId::from_bytes([0; 16]); _]);
            let mut group = on(&living).or_else(|| on(&all)).ok_or_else(|| {
                anyhow!("a zone has fewer than two storage nodes with room\nhint:  `borealis storage list` shows them")
            })?;
            group.group = number;
            like.groups.truncate(number as usize);
            like.groups.push(group);
        }
        Ok(like)
    }
}

fn is_large(object: &ObjectName) -> bool {
    SMALL_OBJECT_BYTES < object.bytes
}

/// Whether a settings file may have this name in a cluster's directory.
fn is_free(name: &str) -> bool {
    let mut parts = Path::new(name).components();
    let is_plain = parts.clone().all(|part| matches!(part, Component::Normal(_)));
    let is_own = parts
        .next()
        .is_some_and(|first| !RESERVED.iter().any(|name| first.as_os_str() == *name));
    is_plain && (is_own || [ENVIRONMENT_SETTINGS, ENVIRONMENT_FILE].contains(&name))
}

/// The storage nodes, once the control process has heard of all of them, or of those that it does in time.
async fn nodes(layout: &Layout) -> Result<Vec<StorageNode>> {
    let (count, began) = (Cluster::load(&layout.home())?.storage.len(), Instant::now());
    loop {
        let roster = layout.control().storage().await?;
        if count <= roster.nodes.len() || NODES_LIMIT < began.elapsed() {
            return Ok(roster.nodes.iter().filter_map(compute::fleet::storage_node).collect());
        }
        tokio::time::sleep(POLL).await;
    }
}

/// A restore ends before it fills a disk: other clusters commit there. Each node is still to fetch what it is `lacking`.
async fn require_room(
    layout: &Layout,
    copies: &BTreeMap<GroupId, Vec<Member>>,
    lacking: &BTreeMap<String, u64>,
) -> Result<()> {
    for node in layout.control().storage().await?.nodes {
        let free = node.disk_total_bytes.saturating_sub(node.disk_used_bytes);
        let is_filled = copies.values().flatten().any(|copy| copy.node == node.name);
        let needed = DISK_FREE_BYTES_MIN + lacking.get(&node.name).unwrap_or(&0);
        if is_filled && 0 < node.disk_total_bytes && free < needed {
            let (name, free, needed) = (node.name, ByteCount(free), ByteCount(needed));
            bail!(
                "{name} has only {free} left, and needs at least {needed}\nhint:  make room, or restore on another host with `borealis up --restore`"
            );
        }
    }
    Ok(())
}

async fn give_part(forking: &mut Forking<'_>, copies: &mut BTreeMap<GroupId, Vec<Member>>, part: &Part) -> Result<()> {
    let request = |segment| Request::FillSegment {
        segment,
        from: part.from.clone(),
        versions: part.versions().into(),
    };
    give(forking, copies, part.group, request).await
}

/// Asks all copies of a group at once to take a part. Those that do not leave `copies`.
async fn give(
    forking: &mut Forking<'_>,
    copies: &mut BTreeMap<GroupId, Vec<Member>>,
    group: GroupId,
    request: impl Fn(SegmentId) -> Request,
) -> Result<()> {
    let copies = copies
        .get_mut(&group)
        .context("the backup names a group that it does not have")?;
    let mut giving = JoinSet::new();
    for copy in copies.drain(..) {
        let request = request(copy.segment);
        let link = forking.link(&copy);
        giving.spawn_local(async move { (tokio::time::timeout(ANSWER_LIMIT, link.call(request)).await, copy) });
    }
    let mut refusals = Vec::new();
    for (answer, copy) in giving.join_all().await {
        match answer {
            Ok(Ok(Response::SegmentFilled)) => copies.push(copy),
            Ok(Ok(other)) => refusals.push(format!("{}: {}", copy.node, said(other))),
            Ok(Err(_)) | Err(_) => refusals.push(format!("{} does not answer", copy.node)),
        }
    }
    let why = refusals.join("; ");
    ensure!(
        FILLED_COPIES_MIN <= copies.len(),
        "too few copies of group {group} take the data ({why})"
    );
    if !refusals.is_empty() {
        eprintln!("warning: {why}; it gets group {group} from the others later");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_files_stay_in_the_directory_and_out_of_what_it_has_for_itself() {
        assert!(
            ["postgresql.conf", "conf.d/memory.conf", ENVIRONMENT_SETTINGS]
                .into_iter()
                .all(is_free)
        );
        for name in [
            "",
            "/etc/x",
            "../x",
            "conf.d/../../x",
            "./cluster.json",
            "secrets/password",
            "tls/ca.key",
            "config/proxy.json",
        ] {
            assert!(!is_free(name), "{name}");
        }
    }
}
