//! A new volume: six segments, and the pages of a fresh cluster as its first log.
//!
//! The plan comes first: the volume's and its segments' identities, kept in the metadata store. An attempt takes an epoch, makes
//! what is missing of the planned segments, and writes the import as the log of that epoch, from the beginning. The volume's
//! record is made last, by the holder of the epoch. An attempt that dies on the way leaves planned segments and log that the
//! next attempt's timeline does not see.
//!
//! Invariant: a storage node that holds anything of another volume is never written to. Then the metadata store was lost, and
//! the other volume may be a user's only copy.

mod layers;

use std::collections::BTreeMap;
use std::time::Duration;

use metadata_store::message::StoredVolume;
use metadata_store::{Client, ControlError};
use tokio::time::{Instant, timeout_at};
use units::{EngineId, Epoch, GroupId, Lsn, Position, SegmentId, VolumeId};
use volume::descriptor::MemberDescriptor;
use volume::fork::{Fork, Question, Step};
use volume::growth::{self, GroupPlacer};
use volume::placement::{StorageNode, spans_hosts};
use volume::retention::WINDOW_USUAL;
use volume::stripes::{STRIPES_BEYOND_SIZE, Stripes};
use volume::{Shipper, ShipperLimits, VolumeDescriptor, creation};
use wire_format::{Refusal, Request, Response};

use crate::catalog::Catalog;
use crate::config::Instance;
use crate::copies::Copies;
use crate::database::{Database, FirstContents};
use crate::ended::{Ended, broken};
use crate::fleet::storage_node;
use crate::fork::identities;
use crate::loading;
use crate::pages::ReadCopy;
use crate::read_links::ReadLinks;
use crate::shipping::Shipping;
use crate::status::SharedStatus;
use crate::system::random_bytes;

/// How long the storage nodes may take to answer.
const NODES_LIMIT: Duration = Duration::from_secs(60);
const PAUSE: Duration = Duration::from_millis(20);
/// Where an import's pages lie, on a timeline of their own. Its catalog follows as log.
const IMPORTED_PAGES_LSN: Lsn = Lsn::from_raw(1);

/// Makes the cluster, the segments, the first log and the descriptor, in this order. `taken` is the metadata store's entry as it
/// was when this attempt took its epoch.
pub(crate) async fn create<D: Database>(
    instance: &Instance,
    database: &D,
    control: &Client,
    status: &SharedStatus,
    taken: &StoredVolume,
) -> Result<(), Ended> {
    let told = |what: &str| {
        tracing::info!(what, epoch = taken.epoch, "volume.create");
        status.borrow_mut().activity = what.to_owned();
    };
    told("creating the volume: making an empty database");
    let contents = database.first_contents()?;
    let plan = match &taken.plan {
        Some(plan) => VolumeDescriptor::parse(plan).map_err(|error| Ended::Unusable(error.to_string()))?,
        None => place_on_hosts(new_descriptor(instance, database.engine())?, control).await?,
    };
    let descriptor = creation::begun_anew(&plan, Epoch::from_raw(taken.epoch));
    told("creating the volume: waiting for the storage nodes");
    let copies = Copies::connect(&descriptor.members(), &instance.caller);
    let deadline = Instant::now() + NODES_LIMIT;
    if !instance.expects_other_volumes {
        refuse_other_volumes(&descriptor, &copies, deadline).await?;
    }
    if taken.plan.is_none() {
        keep_plan(control, &plan).await?;
    }
    create_segments(&descriptor, &copies).await?;
    told("creating the volume: importing the first pages");
    ship(&descriptor, copies, (contents, Stripes::default())).await?;
    match control.create(taken.epoch, descriptor.to_text()).await {
        Ok(_) => {}
        Err(ControlError::Refused(_)) => {
            return Err(Ended::Broken("somebody else made the volume meanwhile".to_owned()));
        }
        Err(error) => return Err(broken("record the new volume", &error)),
    }
    told("the volume is made");
    Ok(())
}

/// Fills a volume for a cluster whose instances do not run yet, with enough groups for forks of these sizes. It stays a planned fork
/// until the caller adopts it, in the epoch of its timeline. `progress` gets the number of pages so far. An error of the contents is
/// [`Ended::Refused`].
pub async fn import(
    instance: &Instance,
    engine: EngineId,
    fork_blocks: &[u32],
    contents: impl FnOnce(&mut Catalog) -> FirstContents,
    progress: &mut dyn FnMut(u64),
) -> Result<VolumeDescriptor, Ended> {
    let (control, plan) = (&instance.control, new_descriptor(instance, engine)?);
    let blocks: u64 = fork_blocks.iter().copied().map(u64::from).sum();
    let in_whole_stripes = |blocks: &u32| u64::from(*blocks).next_multiple_of(plan.stripe_blocks.into());
    let reserved = fork_blocks.iter().map(in_whole_stripes).sum::<u64>() / STRIPES_BEYOND_SIZE;
    let groups_count = (blocks.max(reserved) / plan.group_blocks) as usize + 1;
    let deadline = Instant::now() + NODES_LIMIT;
    let plan = loop {
        // The daemons of a new directory are still starting.
        match storage_nodes(control)
            .await
            .and_then(|nodes| place(plan.clone(), nodes, groups_count))
        {
            Err(_) if Instant::now() < deadline => tokio::time::sleep(PAUSE).await,
            placed => break placed?,
        }
    };
    let unplanned = |error: ControlError| broken("plan the new volume", &error);
    let take_epoch = async || Ok::<_, Ended>(Epoch::from_raw(control.take_epoch().await.map_err(unplanned)?.epoch));
    let (cut, epoch) = (
        Position::new(take_epoch().await?, IMPORTED_PAGES_LSN),
        take_epoch().await?,
    );
    let unforked = |error: &dyn std::fmt::Display| Ended::Broken(format!("the new volume: {error}"));
    let (volume, mut identities) = identities().map_err(|error| unforked(&error))?;
    let fork = Fork::plan(
        &creation::begun_anew(&plan, cut.epoch),
        cut,
        (volume, epoch),
        &mut identities,
    );
    let (mut fork, mut links) = (
        fork.map_err(|error| unforked(&error))?,
        ReadLinks::new(&instance.caller),
    );
    control
        .plan_fork(epoch.raw(), fork.planned().to_text())
        .await
        .map_err(unplanned)?;
    take_with_all(&mut fork, Step::Create, &mut links).await?;

    let mut catalog = Catalog::new(plan.geometry(), groups_count);
    let (mut contents, mut copies) = (contents(&mut catalog), BTreeMap::<_, Vec<_>>::new());
    for (group, member) in fork.unborn() {
        copies.entry(group).or_default().push(links.copy(group, &member));
    }
    let pages = std::mem::replace(&mut contents.pages, Box::new(std::iter::empty()));
    layers::send(pages, (&catalog.stripes, copies), cut, progress).await?;
    for (_, member) in fork.unborn() {
        fork.filled(member.segment, cut.lsn);
    }
    take_with_all(&mut fork, Step::Begin, &mut links).await?;

    let descriptor = fork.finish().map_err(|error| unforked(&error))?;
    let copies = Copies::connect(&descriptor.members(), &instance.caller);
    ship(&descriptor, copies, (contents, catalog.stripes)).await?;
    Ok(descriptor)
}

/// Takes a step of an import. Unlike other forks, it leaves no segment out.
async fn take_with_all(fork: &mut Fork, step: Step, links: &mut ReadLinks) -> Result<(), Ended> {
    for Question { member, request } in fork.questions(step) {
        let copy = links.copy(GroupId::LEAD, &member);
        match ask(&copy, &request, Instant::now() + NODES_LIMIT).await? {
            response @ Response::SegmentCreated => fork.answered(&request, &response),
            _ => return Err(other_answer(&copy)),
        }
    }
    Ok(())
}

/// Before anything is made that only the plan names.
async fn keep_plan(control: &Client, plan: &VolumeDescriptor) -> Result<(), Ended> {
    let text = plan.to_text();
    match control.plan(text.clone()).await {
        Ok(volume) if volume.plan.as_ref() == Some(&text) => Ok(()),
        Ok(_) | Err(ControlError::Refused(_)) => {
            Err(Ended::Broken("somebody else has begun to make the volume".to_owned()))
        }
        Err(error) => Err(broken("keep the plan of the new volume", &error)),
    }
}

fn new_descriptor(instance: &Instance, engine: EngineId) -> Result<VolumeDescriptor, Ended> {
    let mut members = Vec::new();
    for node in &instance.storage {
        members.push(MemberDescriptor {
            segment: SegmentId::from_bytes(random_bytes()?),
            node: node.name.clone(),
            address: node.address.clone(),
            zone: node
                .zone
                .parse()
                .map_err(|error| broken("the zone of a storage node", &error))?,
            kind: units::SegmentKind::Full,
        });
    }
    let page_bytes = engine.page_bytes() as u64;
    let descriptor = creation::descriptor(VolumeId::from_bytes(random_bytes()?), engine, members);
    let descriptor = creation::with_segments(descriptor, instance.segments);
    Ok(VolumeDescriptor {
        group_blocks: instance
            .group_bytes
            .map_or(descriptor.group_blocks, |bytes| bytes / page_bytes),
        stripe_blocks: match instance.stripe_bytes {
            Some(bytes) => (bytes / page_bytes) as u32,
            None => descriptor.stripe_blocks,
        },
        retention_seconds: WINDOW_USUAL.as_secs(),
        ..descriptor
    })
}

/// On several hosts, the first group is placed like any other instead of on the configured nodes.
async fn place_on_hosts(plan: VolumeDescriptor, control: &Client) -> Result<VolumeDescriptor, Ended> {
    let nodes = storage_nodes(control).await?;
    if spans_hosts(&nodes) {
        place(plan, nodes, 1)
    } else {
        Ok(plan)
    }
}

async fn storage_nodes(control: &Client) -> Result<Vec<StorageNode>, Ended> {
    let roster = control
        .storage()
        .await
        .map_err(|error| broken("list the storage nodes", &error))?;
    Ok(roster.nodes.iter().filter_map(storage_node).collect())
}

fn place(
    mut plan: VolumeDescriptor,
    mut nodes: Vec<StorageNode>,
    groups_count: usize,
) -> Result<VolumeDescriptor, Ended> {
    // The import needs all six segments, so nodes that are down do not count for their zone.
    nodes.retain(|node| node.is_alive);
    plan.groups.clear();
    let mut placer = GroupPlacer::new(&plan, &nodes);
    for number in (0..).take(groups_count) {
        let identities = (0..quorum::COPIES_COUNT).map(|_| random_bytes().map(SegmentId::from_bytes));
        let group = placer.place(number, identities.collect::<Result<Vec<_>, _>>()?);
        let too_few = || Ended::Broken("a zone has fewer than two running storage nodes with free space".to_owned());
        plan.groups.push(group.ok_or_else(too_few)?);
    }
    plan.segments = placer.kinds();
    Ok(plan)
}

/// One question to one copy, as soon as it is connected.
async fn ask(copy: &ReadCopy, request: &Request, deadline: Instant) -> Result<Response, Ended> {
    loop {
        match timeout_at(deadline, copy.link.call(request.clone())).await {
            // In a directory with encryption, a node has to learn of the new volume and its keys first.
            Ok(Ok(Response::Refused(Refusal::Stopped { .. }))) if Instant::now() + 2 * PAUSE < deadline => {
                tokio::time::sleep(PAUSE).await
            }
            Ok(Ok(Response::Refused(refusal))) => return Err(broken(&copy.node, &refusal)),
            Ok(Ok(response)) => return Ok(response),
            Ok(Err(error)) if deadline < Instant::now() => return Err(broken(&copy.node, &error)),
            Ok(Err(_)) => tokio::time::sleep(PAUSE).await,
            Err(_) => return Err(broken(&copy.node, &"no answer in time")),
        }
    }
}

fn other_answer(copy: &ReadCopy) -> Ended {
    Ended::Broken(format!("{}: an answer to another question", copy.node))
}

/// No volume is made where there is one.
async fn refuse_other_volumes(descriptor: &VolumeDescriptor, copies: &Copies, deadline: Instant) -> Result<(), Ended> {
    for copy in &copies.reads {
        let Response::Status(status) = ask(copy, &Request::Status, deadline).await? else {
            return Err(other_answer(copy));
        };
        let other = status
            .segments
            .iter()
            .find(|segment| segment.volume != descriptor.volume);
        if let Some(other) = other {
            return Err(Ended::Unusable(format!(
                "{} holds volume {}, but the metadata store knows nothing of it: the store (control/metadata.redb) was lost or \
                 replaced and has to be put back; no new volume is made over the old one",
                copy.node, other.volume
            )));
        }
    }
    Ok(())
}

/// Makes those of the planned segments that an earlier attempt has not made.
async fn create_segments(descriptor: &VolumeDescriptor, copies: &Copies) -> Result<(), Ended> {
    let path = descriptor.path().map_err(|error| broken("the new volume", &error))?;
    let mut links = copies.read_links.clone();
    for group in &descriptor.groups {
        for member in &group.members {
            let copy = links.copy(GroupId::from_raw(group.group), &member.member());
            let request = growth::create_segment(descriptor, &path, group, member.segment);
            if ask(&copy, &request, Instant::now() + NODES_LIMIT).await? != Response::SegmentCreated {
                return Err(other_answer(&copy));
            }
        }
    }
    Ok(())
}

/// Sends the contents to group 0, at the lowest LSNs of the last timeline, below where the engine's log begins.
async fn ship(
    descriptor: &VolumeDescriptor,
    copies: Copies,
    (contents, stripes): (FirstContents, Stripes),
) -> Result<(), Ended> {
    let path = descriptor.path().map_err(|error| broken("the new volume", &error))?;
    let limits = ShipperLimits {
        window_bytes_max: u64::MAX,
        small_flushes_max: usize::MAX,
        full_lag_max: Duration::ZERO,
        retained_bytes_max: 96 << 20,
    };
    let start = path.start();
    let shipper = Shipper::new(descriptor.volume, path, descriptor.members(), start, start.lsn, limits);
    // The load waits for all six segments, so the slowest of their nodes sets its pace.
    let reached = |shipper: &Shipper| shipper.all_complete().min(shipper.durable());
    let flushes = contents.into_flushes(start.lsn, stripes);
    loading::ship(&mut Shipping::new(shipper, copies)?, flushes, reached, &mut || ()).await
}
