//! Reads page versions from the primary region's segments, no faster than the configured rate.
//!
//! Invariant: no part comes from a segment that has materialized anything that the transfer's end needs. The parts of different
//! segments therefore fit together.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::time::Duration;

use timeline::{Branch, Path};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};
use units::{GroupId, Lsn, SegmentKind};
use volume::descriptor::GroupDescriptor;
use volume::transfer::{Cursor, PART_BYTES_MIN, next_part_bytes};
use wire_format::message::Versions;
use wire_format::{Request, Response};

use super::links::Links;
use crate::config::TransferRate;
use crate::global::source::Source;
use crate::metrics::TRANSFERRED_BYTES;
use crate::state::said;

/// Why a request has failed.
pub(super) enum DownloadError {
    /// It may succeed later.
    Unavailable(String),
    /// The source's GC horizon has passed the transfer's end.
    Overtaken,
}

/// The versions that a transfer copies.
#[derive(Clone, Copy)]
pub(super) struct Span {
    /// They lie above the beginning of this timeline, and are labelled with it.
    pub(super) label: Branch,
    pub(super) through: Lsn,
    /// A server that starts at `through` needs every version above this LSN.
    pub(super) floor_max: Lsn,
}

/// What the downloads of all groups share.
pub(super) struct Download {
    span: Span,
    rate: TransferRate,
    links: Links,
    part_bytes: Cell<u32>,
    /// The rate permits what has arrived so far from this time on.
    permitted_at: Cell<Instant>,
}

/// The download of one group.
pub(super) struct GroupDownload {
    group: GroupId,
    /// The end of the group's last batch in the span.
    last: Lsn,
    /// Selects the full segment that is asked first.
    preferred: Cell<usize>,
}

impl Download {
    pub(super) fn new(span: Span, rate: TransferRate) -> Download {
        Download {
            span,
            rate,
            links: Links::default(),
            part_bytes: Cell::new(PART_BYTES_MIN),
            permitted_at: Cell::new(Instant::now()),
        }
    }

    /// Returns `None` if the group has no versions in the span.
    pub(super) async fn open(&self, source: &Source, group: GroupId) -> Result<Option<GroupDownload>, DownloadError> {
        let Some(members) = source.descriptor.group(group) else {
            return Ok(None);
        };
        let last = self.last_batch(source, members).await?;
        let preferred = Cell::new(group.raw() as usize);
        Ok((self.span.label.parent.lsn < last).then_some(GroupDownload { group, last, preferred }))
    }

    /// Asks one full segment after the other for the part that begins at `from`.
    pub(super) async fn part(
        &self,
        source: &Source,
        of: &GroupDownload,
        from: &Cursor,
    ) -> Result<Versions, DownloadError> {
        let (path, group) = (path_of(source)?, source.descriptor.group(of.group));
        let mut members = group.map(GroupDescriptor::all_members).unwrap_or_default();
        members.retain(|member| member.kind == SegmentKind::Full);
        let (mut reasons, mut overtaken_count) = (Vec::new(), 0);
        for _ in 0..members.len() {
            let (member, began) = (&members[of.preferred.get() % members.len()], Instant::now());
            let request = Request::ExportHistory {
                segment: member.segment,
                after: path.position_of(self.span.label.parent.lsn),
                through: path.position_of(of.last),
                from: from.along(&path),
                bytes_max: self.part_bytes.get(),
                label: self.span.label,
            };
            reasons.push(match self.links.call(&source.caller, member, request).await {
                Ok(Response::Versions(part)) if self.span.floor_max < part.floor.lsn => {
                    overtaken_count += 1;
                    format!("{} has no versions below {}", member.node, part.floor.lsn)
                }
                Ok(Response::Versions(part)) if part.through.lsn < of.last => format!("{} is behind", member.node),
                Ok(Response::Versions(part)) => return self.throttle(&part, began).await.map(|()| part),
                Ok(other) => said(other),
                Err(why) => why,
            });
            of.preferred.update(|index| index + 1);
            self.part_bytes.set(PART_BYTES_MIN);
        }
        // A single segment may lack old versions only because it was rebuilt.
        Err(match overtaken_count {
            0 | 1 => unavailable(source, of.group.raw(), &reasons),
            _ => DownloadError::Overtaken,
        })
    }

    async fn throttle(&self, part: &Versions, requested_at: Instant) -> Result<(), DownloadError> {
        TRANSFERRED_BYTES.add(part.content.len() as u64);
        let rate = self
            .rate
            .bytes_per_second()
            .map_err(|error| DownloadError::Unavailable(error.to_string()))?;
        let duration = Duration::from_secs_f64(part.content.len() as f64 / rate as f64);
        self.permitted_at.update(|at| at.max(requested_at) + duration);
        sleep_until(self.permitted_at.get()).await;
        // The last part of a group is shorter than was requested.
        if part.next.is_some() {
            self.part_bytes
                .update(|bytes| next_part_bytes(bytes, requested_at.elapsed()));
        }
        Ok(())
    }

    /// The end of a group's last batch up to the span's end, as a read quorum establishes it.
    async fn last_batch(&self, source: &Source, group: &GroupDescriptor) -> Result<Lsn, DownloadError> {
        let (path, cut, mut answers) = (path_of(source)?, self.span.through, JoinSet::new());
        for member in group.all_members() {
            let (links, caller, path) = (self.links.clone(), source.caller.clone(), path.clone());
            answers.spawn_local(async move {
                let (segment, epoch) = (member.segment, path.epoch());
                let reach = links
                    .call(&caller, &member, Request::TellReach { segment, path, cut })
                    .await?;
                // A segment that has continued on a later timeline may report too little of this one.
                match (
                    reach,
                    links.call(&caller, &member, Request::TellStanding { segment }).await?,
                ) {
                    (Response::Reach { last, .. }, Response::Standing(standing)) if standing.path.epoch() <= epoch => {
                        Ok((segment, last))
                    }
                    _ => Err(format!("{} has a later timeline", member.node)),
                }
            });
        }
        let (mut ends, mut reasons) = (BTreeMap::new(), Vec::new());
        while let Some(answer) = answers.join_next().await {
            match answer.expect("a request does not panic") {
                Ok(end) => ends.extend([end]),
                Err(why) => reasons.push(why),
            }
            if let Some(last) = group.last_batch(|member| ends.get(&member.segment).copied()) {
                return Ok(last);
            }
        }
        reasons.sort();
        Err(unavailable(source, group.group, &reasons))
    }
}

fn path_of(source: &Source) -> Result<Path, DownloadError> {
    source
        .descriptor
        .path()
        .map_err(|error| DownloadError::Unavailable(error.to_string()))
}

fn unavailable(source: &Source, group: u32, reasons: &[String]) -> DownloadError {
    let (region, reasons) = (&source.region, reasons.join("; "));
    DownloadError::Unavailable(format!(
        "protection group {group} of {region} cannot be read ({reasons})"
    ))
}
