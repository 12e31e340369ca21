//! The volume's descriptor: the one entry it has in the metadata store.
//!
//! Changed only by compare-and-swap on its revision, by the holder of the taken epoch. It is small JSON text, so that a
//! person can read it in an emergency; ids and LSNs are strings as everywhere else.

pub(crate) mod first_start;
pub(crate) mod segment_kinds;

use quorum::{COPIES_COUNT, FULL_COPIES_MIN, Membership};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use timeline::{Branch, InvalidPath, Path};
use units::{EngineId, Epoch, GroupId, Lsn, Position, SegmentId, SegmentKind, VolumeId, Zone};
use wire_format::Member;

use crate::descriptor::first_start::FirstStart;
use crate::descriptor::segment_kinds::SegmentKinds;
use crate::stripes::Geometry;

/// Version of the descriptor.
pub const DESCRIPTOR_VERSION: u32 = 2;

/// Text that is no volume's descriptor.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DescriptorError {
    /// It cannot be understood.
    #[error("the volume's descriptor cannot be understood: {0}")]
    Malformed(String),
    /// It is of another build.
    #[error("the volume's descriptor has format version {found}, this build reads versions up to {DESCRIPTOR_VERSION}")]
    Version {
        /// The descriptor's.
        found: u32,
    },
    /// A list of copies makes no quorums.
    #[error(
        "{group} has a list of {full} full copies and {tails} tails: a list has six copies, and at least three of them are full"
    )]
    Copies {
        /// The group.
        group: GroupId,
        /// Copies with pages.
        full: usize,
        /// Copies without.
        tails: usize,
    },
    /// Its timelines contradict each other.
    #[error("the volume's timelines are no tree: {0}")]
    Timelines(#[from] InvalidPath),
}

pub(crate) mod text {
    use std::fmt::Display;
    use std::str::FromStr;

    use serde::{Deserialize, Deserializer, Serializer};

    pub(crate) fn serialize<T: Display, S: Serializer>(value: &T, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(value)
    }

    pub(crate) fn deserialize<'a, T: FromStr<Err: Display>, D: Deserializer<'a>>(input: D) -> Result<T, D::Error> {
        String::deserialize(input)?.parse().map_err(serde::de::Error::custom)
    }
}

mod number {
    use serde::{Deserialize, Deserializer, Serializer};
    use units::Epoch;

    pub(super) fn serialize<S: Serializer>(value: &Epoch, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_u64(value.raw())
    }

    pub(super) fn deserialize<'a, D: Deserializer<'a>>(input: D) -> Result<Epoch, D::Error> {
        u64::deserialize(input).map(Epoch::from_raw)
    }
}

mod engine {
    use serde::{Deserialize, Deserializer, Serialize, Serializer};
    use units::EngineId;

    #[derive(Serialize, Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Fields {
        name: String,
        major_version: u32,
        page_bytes: u32,
    }

    pub(super) fn serialize<S: Serializer>(engine: &EngineId, serializer: S) -> Result<S::Ok, S::Error> {
        let fields = Fields {
            name: engine.name().to_owned(),
            major_version: engine.major_version(),
            page_bytes: engine.page_bytes() as u32,
        };
        fields.serialize(serializer)
    }

    pub(super) fn deserialize<'a, D: Deserializer<'a>>(input: D) -> Result<EngineId, D::Error> {
        let fields = Fields::deserialize(input)?;
        let engine = EngineId::new(&fields.name, fields.major_version, fields.page_bytes);
        engine.ok_or_else(|| serde::de::Error::custom("no engine has such a name or such pages"))
    }
}

/// A timeline that was opened.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TimelineDescriptor {
    /// Its reign.
    #[serde(with = "number")]
    pub epoch: Epoch,
    /// The reign it branched from; 0 for the first.
    #[serde(with = "number")]
    pub parent: Epoch,
    /// Where it branched.
    #[serde(with = "text")]
    pub branch: Lsn,
    /// Its recovered end, once a successor was opened.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub seal: Option<Seal>,
}

/// The recovered end of a timeline.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Seal(#[serde(with = "text")] pub Lsn);

/// A copy, as the descriptor names it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct MemberDescriptor {
    /// Its identity.
    #[serde(with = "text")]
    pub segment: SegmentId,
    /// The node that holds it.
    pub node: String,
    /// Where that node listens.
    pub address: String,
    /// The failure domain it stands in.
    #[serde(with = "text")]
    pub zone: Zone,
    /// What it keeps: log and pages, or log only.
    #[serde(with = "text", default, skip_serializing_if = "is_full")]
    pub kind: SegmentKind,
}

fn is_full(kind: &SegmentKind) -> bool {
    *kind == SegmentKind::Full
}

impl MemberDescriptor {
    /// As messages name it.
    pub fn member(&self) -> Member {
        Member {
            segment: self.segment,
            node: self.node.clone(),
            address: self.address.clone(),
            zone: self.zone,
            kind: self.kind,
        }
    }
}

/// A protection group and its copies.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct GroupDescriptor {
    /// Its number.
    pub group: u32,
    /// Raised by every change of its members.
    pub membership_version: u64,
    /// The six.
    pub members: Vec<MemberDescriptor>,
    /// The list that is to follow, while a member is replaced.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub joining: Option<Vec<MemberDescriptor>>,
}

impl GroupDescriptor {
    /// The end of its last durable batch at or below some cut, if those that `tell` of theirs are a read quorum: one of them has it.
    pub fn last_batch(&self, mut tell: impl FnMut(&MemberDescriptor) -> Option<Lsn>) -> Option<Lsn> {
        let told = self
            .all_members()
            .into_iter()
            .filter_map(|copy| Some((copy.segment, tell(&copy)?)));
        let (copies, ends): (_, Vec<Lsn>) = told.unzip();
        ends.into_iter().max().filter(|_| self.membership().fenced(&copies))
    }

    /// Which copies count: both lists while a member is replaced.
    pub fn membership(&self) -> Membership {
        let segments = |list: &[MemberDescriptor]| list.iter().map(|member| member.segment).collect();
        let membership = match &self.joining {
            Some(joining) => Membership::joint(segments(&self.members), segments(joining)),
            None => Membership::new(segments(&self.members)),
        };
        let all = self.members.iter().chain(self.joining.iter().flatten());
        let tails = all.filter(|member| member.kind == SegmentKind::Tail);
        membership.with_tails(tails.map(|member| member.segment))
    }

    /// Whether the sets of copies that count can be made of its lists.
    fn check(&self) -> Result<(), DescriptorError> {
        let lists = std::iter::once(&self.members).chain(&self.joining);
        for list in lists {
            let tails = list.iter().filter(|member| member.kind == SegmentKind::Tail).count();
            let full = list.len() - tails;
            let is_sound = tails == 0 || (list.len() == COPIES_COUNT && FULL_COPIES_MIN <= full);
            if !is_sound {
                let group = GroupId::from_raw(self.group);
                return Err(DescriptorError::Copies { group, full, tails });
            }
        }
        Ok(())
    }

    /// Every copy that has a part in it, of either list, each once: those that a writer and an opener connect to.
    pub fn all_members(&self) -> Vec<MemberDescriptor> {
        let joining = self.joining.iter().flatten();
        let new = joining.filter(|member| self.members.iter().all(|known| known.segment != member.segment));
        self.members.iter().chain(new).cloned().collect()
    }

    /// The copy that is being replaced.
    pub fn leaving(&self) -> Option<&MemberDescriptor> {
        let next = self.joining.as_ref()?;
        self.members
            .iter()
            .find(|member| next.iter().all(|other| other.segment != member.segment))
    }

    /// The next version, in which both lists count: `joining` is to take the place of `leaving`.
    pub fn joint(&self, leaving: SegmentId, joining: MemberDescriptor) -> GroupDescriptor {
        let place = |member: &MemberDescriptor| match member.segment == leaving {
            true => joining.clone(),
            false => member.clone(),
        };
        GroupDescriptor {
            membership_version: self.membership_version + 1,
            joining: Some(self.members.iter().map(place).collect()),
            ..self.clone()
        }
    }

    /// The next version, in which only `members` count.
    pub fn with_one_list(&self, members: Vec<MemberDescriptor>) -> GroupDescriptor {
        GroupDescriptor {
            group: self.group,
            membership_version: self.membership_version + 1,
            members,
            joining: None,
        }
    }
}

/// Everything that the metadata store knows of a volume.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct VolumeDescriptor {
    /// [`DESCRIPTOR_VERSION`].
    pub format_version: u32,
    /// Its identity.
    #[serde(with = "text")]
    pub volume: VolumeId,
    /// Whose log it keeps.
    #[serde(with = "engine")]
    pub engine: EngineId,
    /// Every timeline that was opened, oldest first.
    pub timelines: Vec<TimelineDescriptor>,
    /// Its protection groups, group 0 first.
    pub groups: Vec<GroupDescriptor>,
    /// For how long old versions of pages, and the log, are kept: see [`crate::retention`].
    #[serde(default)]
    pub retention_seconds: u64,
    /// Pages of one group, about.
    #[serde(default = "group_blocks")]
    pub group_blocks: u64,
    /// Pages of one stripe.
    #[serde(default = "stripe_blocks")]
    pub stripe_blocks: u32,
    /// Which kinds of segments its groups have.
    #[serde(default, skip_serializing_if = "SegmentKinds::is_full")]
    pub segments: SegmentKinds,
    /// Copies of a fork whose nodes were away when it was made. Where they are missing, the holder replaces them without waiting.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unmade: Vec<Unmade>,
    /// Present while this is a fork on which no server has completed a start.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub first_start: Option<FirstStart>,
    /// The metadata store was recovered, and the segments could not confirm this descriptor. Unlisted segments may be newer than
    /// the listed ones, so none is removed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_unverified: bool,
}

/// A copy that may never have been made.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Unmade(#[serde(with = "text")] pub SegmentId);

/// Version 1 names no engine, and has three fields that nothing ever read. The next opening's swap stores the result, whole or not
/// at all.
fn migrate_from_version_1(fields: &mut Map<String, Value>) -> serde_json::Result<()> {
    fields.retain(|name, _| !["floor", "log_floor", "pins"].contains(&name.as_str()));
    let engine = engine::serialize(&EngineId::POSTGRESQL_15, serde_json::value::Serializer)?;
    fields.insert("engine".to_owned(), engine);
    fields.insert("format_version".to_owned(), DESCRIPTOR_VERSION.into());
    Ok(())
}

fn group_blocks() -> u64 {
    Geometry::DEFAULT.group_blocks
}

fn stripe_blocks() -> u32 {
    Geometry::DEFAULT.stripe_blocks
}

impl VolumeDescriptor {
    /// The descriptor in `text`.
    pub fn parse(text: &str) -> Result<VolumeDescriptor, DescriptorError> {
        let malformed = |error: serde_json::Error| DescriptorError::Malformed(error.to_string());
        let mut fields: Map<String, Value> = serde_json::from_str(text).map_err(malformed)?;
        let version = fields.get("format_version").unwrap_or(&Value::Null);
        match u32::deserialize(version).map_err(malformed)? {
            1 => migrate_from_version_1(&mut fields).map_err(malformed)?,
            DESCRIPTOR_VERSION => {}
            found => return Err(DescriptorError::Version { found }),
        }
        let descriptor: VolumeDescriptor = serde_json::from_value(fields.into()).map_err(malformed)?;
        if descriptor.groups.is_empty() {
            return Err(DescriptorError::Malformed("it names no protection group".to_owned()));
        }
        if descriptor.stripe_blocks == 0 {
            return Err(DescriptorError::Malformed("its stripes have no pages".to_owned()));
        }
        descriptor.groups.iter().try_for_each(GroupDescriptor::check)?;
        descriptor.path()?;
        Ok(descriptor)
    }

    /// Its text.
    pub fn to_text(&self) -> String {
        serde_json::to_string_pretty(self).expect("a record has only strings, numbers and lists")
    }

    /// How it is divided into groups and stripes.
    pub fn geometry(&self) -> Geometry {
        Geometry {
            group_blocks: self.group_blocks,
            stripe_blocks: self.stripe_blocks,
        }
    }

    /// The last opened timeline.
    pub fn last(&self) -> Option<&TimelineDescriptor> {
        self.timelines.last()
    }

    /// The path from the root to the last opened timeline.
    pub fn path(&self) -> Result<Path, DescriptorError> {
        let mut branches = Vec::new();
        let mut wanted = self.last().map(|timeline| timeline.epoch);
        for timeline in self.timelines.iter().rev() {
            if Some(timeline.epoch) == wanted {
                branches.push(Branch {
                    epoch: timeline.epoch,
                    parent: Position::new(timeline.parent, timeline.branch),
                });
                wanted = Some(timeline.parent);
            }
        }
        branches.reverse();
        Ok(Path::new(branches)?)
    }

    /// One of its groups.
    pub fn group(&self, group: GroupId) -> Option<&GroupDescriptor> {
        let is_wanted = |entry: &&GroupDescriptor| entry.group == group.raw();
        let in_order = self.groups.get(group.raw() as usize).filter(is_wanted);
        in_order.or_else(|| self.groups.iter().find(is_wanted))
    }

    /// Every copy that a list names. One that is in both lists of its group comes twice.
    pub fn listed(&self) -> impl Iterator<Item = &MemberDescriptor> {
        let groups = self.groups.iter();
        groups.flat_map(|group| group.members.iter().chain(group.joining.iter().flatten()))
    }

    /// The descriptor with another entry for a group that it has. A volume whose last tail segment has left stays full.
    pub fn with_group(&self, group: GroupDescriptor) -> VolumeDescriptor {
        let mut next = self.clone();
        for entry in next.groups.iter_mut().filter(|entry| entry.group == group.group) {
            *entry = group.clone();
        }
        if next.listed().all(|member| is_full(&member.kind)) {
            next.segments = SegmentKinds::Full;
        }
        next
    }

    /// Group 0's copies, of both lists while one of them is replaced.
    pub fn members(&self) -> Vec<Member> {
        let group = self.group(GroupId::LEAD);
        group.map_or(Vec::new(), |group| {
            group.all_members().iter().map(MemberDescriptor::member).collect()
        })
    }

    /// The descriptor after `epoch` opened the volume at `branch`: the last timeline is sealed there, and a new one begins.
    pub fn opened_by(&self, epoch: Epoch, branch: Lsn) -> VolumeDescriptor {
        let mut next = self.clone();
        let mut parent = Epoch::ZERO;
        if let Some(last) = next.timelines.last_mut() {
            last.seal = Some(Seal(branch));
            parent = last.epoch;
        }
        next.timelines.push(TimelineDescriptor {
            epoch,
            parent,
            branch,
            seal: None,
        });
        next
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_descriptor_of_version_1_is_postgresqls_and_is_written_as_version_2() {
        let stored = r#"{ "format_version": 1, "volume": "0123456789abcdef0123456789abcdef",
            "timelines": [{ "epoch": 1, "parent": 0, "branch": "0/0" }],
            "groups": [{ "group": 0, "membership_version": 1, "members": [] }],
            "floor": "0/0", "log_floor": "0/0", "pins": [], "retention_seconds": 60 }"#;
        let descriptor = VolumeDescriptor::parse(stored).expect("version 1 is read");
        assert_eq!(
            (&descriptor.engine, descriptor.retention_seconds),
            (&EngineId::POSTGRESQL_15, 60)
        );
        let text = descriptor.to_text();
        assert!(
            text.contains("\"format_version\": 2") && !text.contains("floor"),
            "{text}"
        );
        assert_eq!(VolumeDescriptor::parse(&text), Ok(descriptor));
        let odd_pages = VolumeDescriptor::parse(&text.replace("8192", "8000"));
        assert!(matches!(odd_pages, Err(DescriptorError::Malformed(_))));
    }
}
