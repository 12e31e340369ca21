//! Making a new volume: six segments, and the descriptor that names them.

use units::{EngineId, Epoch, GroupId, Lsn, SegmentId, SegmentKind, VolumeId};
use wire_format::{Member, Request};

use crate::descriptor::segment_kinds::SegmentKinds;
use crate::descriptor::{DESCRIPTOR_VERSION, GroupDescriptor, MemberDescriptor, TimelineDescriptor, VolumeDescriptor};
use crate::stripes::Geometry;

/// The reign that imports the first content.
pub const IMPORT_EPOCH: Epoch = Epoch::from_raw(1);

/// The descriptor of a volume that has nothing yet but its segments. Its first timeline is the import's.
pub fn descriptor(volume: VolumeId, engine: EngineId, members: Vec<MemberDescriptor>) -> VolumeDescriptor {
    let geometry = Geometry::for_pages_of(engine.page_bytes());
    VolumeDescriptor {
        format_version: DESCRIPTOR_VERSION,
        volume,
        engine,
        timelines: vec![TimelineDescriptor {
            epoch: IMPORT_EPOCH,
            parent: Epoch::ZERO,
            branch: Lsn::ZERO,
            seal: None,
        }],
        groups: vec![GroupDescriptor {
            group: GroupId::LEAD.raw(),
            membership_version: 1,
            members,
            joining: None,
        }],
        retention_seconds: 0,
        first_start: None,
        is_unverified: false,
        group_blocks: geometry.group_blocks,
        stripe_blocks: geometry.stripe_blocks,
        segments: SegmentKinds::Full,
        unmade: Vec::new(),
    }
}

/// The same new volume with segments of these kinds.
pub fn with_segments(descriptor: VolumeDescriptor, segments: SegmentKinds) -> VolumeDescriptor {
    let mut next = VolumeDescriptor { segments, ..descriptor };
    next.groups
        .iter_mut()
        .for_each(|group| segments.assign(&mut group.members, |_| 0));
    next
}

/// The same volume, made by a later reign: an attempt to make it that broke off before has no place in its history, and what
/// that attempt wrote is invisible.
pub fn begun_anew(plan: &VolumeDescriptor, epoch: Epoch) -> VolumeDescriptor {
    let root = TimelineDescriptor {
        epoch,
        parent: Epoch::ZERO,
        branch: Lsn::ZERO,
        seal: None,
    };
    VolumeDescriptor {
        timelines: vec![root],
        ..plan.clone()
    }
}

/// The request that makes one of the segments, with the creating reign's epoch as its promise.
pub fn create_segment(
    descriptor: &VolumeDescriptor,
    segment: SegmentId,
) -> Result<Request, crate::descriptor::DescriptorError> {
    let members: Vec<Member> = descriptor.members();
    let path = descriptor.path()?;
    let kind = members.iter().find(|member| member.segment == segment);
    Ok(Request::CreateSegment {
        volume: descriptor.volume,
        engine: descriptor.engine.clone(),
        group: GroupId::LEAD,
        segment,
        kind: kind.map_or_else(SegmentKind::default, |member| member.kind),
        epoch: path.epoch(),
        path,
        members,
        copy_from: Vec::new(),
    })
}

/// The request that makes a copy of a group that has content: it copies that from the others, and has no vote before it is whole.
/// The copy that it replaces may be among those that it copies from. Pages come from full copies only.
pub fn create_copy(
    descriptor: &VolumeDescriptor,
    group: &GroupDescriptor,
    new: &MemberDescriptor,
) -> Result<Request, crate::descriptor::DescriptorError> {
    let path = descriptor.path()?;
    let members = group.all_members().iter().map(MemberDescriptor::member).collect();
    let gives = |member: &&MemberDescriptor| new.kind == SegmentKind::Tail || member.kind == SegmentKind::Full;
    Ok(Request::CreateSegment {
        volume: descriptor.volume,
        engine: descriptor.engine.clone(),
        group: GroupId::from_raw(group.group),
        segment: new.segment,
        kind: new.kind,
        epoch: path.epoch(),
        path,
        members,
        copy_from: group
            .members
            .iter()
            .filter(gives)
            .map(MemberDescriptor::member)
            .collect(),
    })
}
