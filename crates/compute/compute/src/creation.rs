//! A new volume: six segments, and the pages of a fresh cluster as its first log.
//!
//! The plan comes first: the volume's and its segments' identities, kept in the metadata store. An attempt takes an epoch, makes
//! what is missing of the planned segments, and writes the import as the log of that epoch, from the beginning. The volume's
//! record is made last, by the holder of the epoch. An attempt that dies on the way leaves planned segments and log that the
//! next attempt's timeline does not see.
//!
//! Invariant: a storage node that holds anything of another volume is never written to. Then the metadata store was lost, and
//! the other volume may be a user's only copy.

use std::time::Duration;

use metadata_store::message::StoredVolume;
use metadata_store::{Client, ControlError};
use tokio::time::{Instant, timeout_at};
use units::{EngineId, Epoch, Lsn, PageKey, Position, SegmentId, VolumeId};
use volume::descriptor::MemberDescriptor;
use volume::growth::GroupPlacer;
use volume::placement::{StorageNode, spans_hosts};
use volume::retention::WINDOW_USUAL;
use volume::{FlushParts, Share, Shipper, ShipperLimits, VolumeDescriptor, creation};
use wire_format::{Item, Refusal, Request, Response, SentPage};

use crate::config::Instance;
use crate::copies::Copies;
use crate::database::{Database, FirstContents};
use crate::ended::{Ended, broken};
use crate::fleet::storage_node;
use crate::pages::ReadCopy;
use crate::shipping::Shipping;
use crate::status::SharedStatus;
use crate::system::{now_us, random_bytes};

/// Pages in one flush of the import.
const PAGES_PER_FLUSH: usize = 128;
/// How long the storage nodes may take to be there, and then to take any more of the import.
const NODES_LIMIT: Duration = Duration::from_secs(60);
const PAUSE: Duration = Duration::from_millis(20);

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
    create_segments(&descriptor, &copies, deadline).await?;
    told("creating the volume: importing the first pages");
    ship(&descriptor, copies, contents, status).await?;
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
async fn place_on_hosts(mut plan: VolumeDescriptor, control: &Client) -> Result<VolumeDescriptor, Ended> {
    let roster = control
        .storage()
        .await
        .map_err(|error| broken("list the storage nodes", &error))?;
    let mut nodes: Vec<StorageNode> = roster.nodes.iter().filter_map(storage_node).collect();
    if !spans_hosts(&nodes) {
        return Ok(plan);
    }
    // The import needs all six segments, so nodes that are down do not count for their zone.
    nodes.retain(|node| node.is_alive);
    plan.groups.clear();
    let identities = (0..quorum::COPIES_COUNT).map(|_| random_bytes().map(SegmentId::from_bytes));
    let mut placer = GroupPlacer::new(&plan, &nodes);
    let group = placer.place(0, identities.collect::<Result<Vec<_>, _>>()?);
    let too_few = || Ended::Broken("a zone has fewer than two running storage nodes with free space".to_owned());
    plan.groups.push(group.ok_or_else(too_few)?);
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
async fn create_segments(descriptor: &VolumeDescriptor, copies: &Copies, deadline: Instant) -> Result<(), Ended> {
    for copy in &copies.reads {
        let request =
            creation::create_segment(descriptor, copy.segment).map_err(|error| broken("the new volume", &error))?;
        match ask(copy, &request, deadline).await? {
            Response::SegmentCreated => {}
            _ => return Err(other_answer(copy)),
        }
    }
    Ok(())
}

/// The pages as flushes at the lowest LSNs, far below where the engine's log begins; the last one stands at its end and
/// carries the catalog and the marks.
async fn ship(
    descriptor: &VolumeDescriptor,
    copies: Copies,
    contents: FirstContents,
    status: &SharedStatus,
) -> Result<(), Ended> {
    let path = descriptor.path().map_err(|error| broken("the new volume", &error))?;
    let limits = ShipperLimits {
        window_bytes_max: 64,
        small_flushes_max: usize::MAX,
        full_lag_max: Duration::ZERO,
        retained_bytes_max: 256 << 20,
    };
    let shipper = Shipper::new(
        descriptor.volume,
        path,
        descriptor.members(),
        Position::ZERO,
        Lsn::ZERO,
        limits,
    );
    let mut shipping = Shipping::new(shipper, copies)?;
    let flushes = contents.pages.chunks(PAGES_PER_FLUSH).count();
    let mut parts: Vec<FlushParts> = Vec::with_capacity(flushes + 1);
    for (pages, end) in contents.pages.chunks(PAGES_PER_FLUSH).zip(1..) {
        let end = Lsn::from_raw(end);
        let image = |(key, page): &(PageKey, SentPage)| Item::Image {
            end,
            key: *key,
            page: page.clone(),
        };
        parts.push(FlushParts {
            end,
            boundary: end,
            lead: Share::of(pages.iter().map(image).collect()),
            marks: contents.marks.clone(),
            written_at_us: now_us().unsigned_abs(),
            ..FlushParts::default()
        });
    }
    parts.push(FlushParts {
        end: contents.end,
        boundary: contents.end,
        marks: contents.marks,
        catalog: contents.catalog,
        written_at_us: now_us().unsigned_abs(),
        ..FlushParts::default()
    });
    let mut ticks = tokio::time::interval(PAUSE);
    let count = parts.len();
    let mut parts = parts.into_iter().enumerate().peekable();
    let (mut complete, mut moved) = (shipping.shipper.all_complete(), Instant::now());
    // Every copy, not only four: a new volume begins with all it can have.
    while shipping.shipper.all_complete() < contents.end {
        while shipping.shipper.can_submit()
            && let Some((at, flush)) = parts.next()
        {
            status.borrow_mut().activity =
                format!("creating the volume: importing the first pages, {} %", 100 * at / count);
            shipping.submit(flush)?;
        }
        shipping.go_on(&mut ticks).await?;
        let now_complete = shipping.shipper.all_complete();
        if complete != now_complete {
            (complete, moved) = (now_complete, Instant::now());
        } else if NODES_LIMIT < moved.elapsed() {
            return Err(Ended::Broken(
                "a storage node takes nothing of the first pages".to_owned(),
            ));
        }
    }
    Ok(())
}
