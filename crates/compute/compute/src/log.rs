//! The volume's log, read again from the copies of its groups.
//!
//! Group 0 has the flush headers, which tell which other groups have a part in a flush. Of each group one copy is asked that has
//! everything up to its last flush that matters.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use node_link::Caller;
use timeline::Path;
use tokio::time::{Instant, timeout_at};
use units::{GroupId, Lsn, SegmentKind};
use volume::VolumeDescriptor;
use volume::descriptor::MemberDescriptor;
use wire_format::log::{LogAsked, LogPart, LoggedFlush};
use wire_format::message::Standing;
use wire_format::{Item, Member, Refusal, Request, Response};

use crate::pages::{PageSource, ReadCopy};
use crate::read_links::ReadLinks;
use crate::state::{StateReader, Unreachable, said};

/// Bytes asked for at once.
const BYTES_AT_ONCE: u32 = 4 << 20;

/// Why log could not be read.
#[derive(Debug, thiserror::Error)]
pub enum LogError {
    /// The record does not name the group.
    #[error("the volume has no group {0}")]
    UnknownGroup(GroupId),
    /// No copy gave it.
    #[error("{group}: {error}")]
    Unreachable {
        /// Whose share it is.
        group: GroupId,
        /// Why.
        error: Unreachable,
    },
    /// It is not kept any more.
    #[error("log below {oldest} is no longer retained")]
    Collected {
        /// What is kept.
        oldest: Lsn,
    },
    /// Two groups gave different records for one place.
    #[error("two groups have different records that end at {0}")]
    Contradiction(Lsn),
    /// A copy gave something else than what was asked for.
    #[error("{group} gave pieces of the record at {end} that do not follow each other")]
    Pieces {
        /// Whose share it is.
        group: GroupId,
        /// The record.
        end: Lsn,
    },
}

/// Records by their ends.
pub type Records = BTreeMap<Lsn, Bytes>;

/// Reads the log along one history. Connects to the nodes of a group when it is first asked for something of it.
pub struct LogReader {
    links: ReadLinks,
    path: Path,
    limit: Duration,
    members: BTreeMap<GroupId, Vec<Member>>,
    groups: BTreeMap<GroupId, StateReader>,
}

impl LogReader {
    /// For the history at the end of `path`. `limit`: how long one question may take, with all copies tried.
    pub fn new(descriptor: &VolumeDescriptor, path: Path, caller: &Caller, limit: Duration) -> LogReader {
        LogReader::over(descriptor, path, ReadLinks::new(caller), limit)
    }

    /// The same, with connections that are there already.
    pub(crate) fn over(descriptor: &VolumeDescriptor, path: Path, links: ReadLinks, limit: Duration) -> LogReader {
        let members = descriptor.groups.iter().map(|group| {
            let members = group.all_members().iter().map(MemberDescriptor::member).collect();
            (GroupId::from_raw(group.group), members)
        });
        LogReader {
            links,
            path,
            limit,
            members: members.collect(),
            groups: BTreeMap::new(),
        }
    }

    /// For the history that a writer reads from `source`, with connections of its own, so that no page waits behind the log.
    pub fn of_writer(source: &PageSource, limit: Duration) -> Option<LogReader> {
        let history = source.history.borrow();
        let ((descriptor, path), caller) = (history.as_ref()?, &source.state().settings.caller);
        Some(LogReader::new(descriptor, path.clone(), caller, limit))
    }

    /// Asks the full copies of a group.
    pub fn group(&mut self, group: GroupId) -> Result<&StateReader, LogError> {
        if !self.groups.contains_key(&group) {
            let members = self.members.get(&group).ok_or(LogError::UnknownGroup(group))?;
            // A tail has discarded what every full copy has.
            let full = members.iter().filter(|member| member.kind == SegmentKind::Full);
            let reader = StateReader {
                copies: full.map(|member| self.links.copy(group, member)).collect(),
                epoch: self.path.epoch(),
                at: Lsn::MAX,
                limit: self.limit,
            };
            self.groups.insert(group, reader);
        }
        self.groups.get(&group).ok_or(LogError::UnknownGroup(group))
    }

    /// How the copies of a group stand, as many as tell within `limit` after the first.
    pub async fn standings(&mut self, group: GroupId, limit: Duration) -> Result<Vec<Standing>, LogError> {
        let reader = self.group(group)?;
        let request = |copy: &ReadCopy| Request::TellStanding { segment: copy.segment };
        let first = reader.ask("how far the log goes", request, |response| match response {
            Response::Standing(standing) => Ok(standing),
            other => Err(said(other)),
        });
        let first = first.await.map_err(|error| LogError::Unreachable { group, error })?;
        let mut standings = vec![first];
        let deadline = Instant::now() + limit;
        for copy in &reader.copies {
            let told = timeout_at(deadline, copy.link.call(request(copy))).await;
            if let Ok(Ok(Response::Standing(standing))) = told {
                standings.push(standing);
            }
        }
        Ok(standings)
    }

    /// A part of a group's log above `after`, of whose first record `offset` bytes are known, and up to `through`.
    pub async fn part(
        &mut self,
        group: GroupId,
        (after, offset): (Lsn, u32),
        through: Lsn,
        bytes_max: u32,
    ) -> Result<LogPart, LogError> {
        let path = self.path.clone();
        let request = |copy: &ReadCopy| Request::ReadLog {
            segment: copy.segment,
            asked: LogAsked {
                path: path.clone(),
                after,
                offset,
                through,
                bytes_max,
            },
        };
        let answer = self.group(group)?.ask("the log", request, |response| match response {
            Response::Log(part) => Ok(Ok(part)),
            Response::Refused(Refusal::LogCollected { oldest }) => Ok(Err(oldest.lsn)),
            other => Err(said(other)),
        });
        match answer.await {
            Ok(Ok(part)) => Ok(part),
            Ok(Err(oldest)) => Err(LogError::Collected { oldest }),
            Err(error) => Err(LogError::Unreachable { group, error }),
        }
    }

    /// A group's whole records above `after` and up to `through`, the end of a flush that it has a part in.
    async fn share(&mut self, group: GroupId, after: Lsn, through: Lsn) -> Result<Records, LogError> {
        let mut share = ReadShare::new(group, after);
        while share.at < through {
            let part = self.part(group, share.next(), through, BYTES_AT_ONCE).await?;
            share.add(part)?;
        }
        Ok(share.records)
    }
}

/// All records of some flushes in a row, of whichever group.
#[derive(Default, Debug)]
pub struct Stretch {
    /// The end of the last flush, and of its last record.
    pub end: Lsn,
    /// The records.
    pub records: Records,
    /// Flags of the log's pages that the records do not tell.
    pub page_flags: Vec<(Lsn, u16)>,
    /// The writer's wall clock at the first flush.
    pub written_at_us: u64,
}

/// Walks the whole log, a few megabytes of group 0 at a time.
pub struct LogCursor {
    lead: ReadShare,
    done: Lsn,
    through: Lsn,
}

impl LogCursor {
    /// For what ends above `after`, up to `through`, which is durable.
    pub fn new(after: Lsn, through: Lsn) -> LogCursor {
        LogCursor {
            lead: ReadShare::new(GroupId::LEAD, after),
            done: after,
            through,
        }
    }

    /// The next stretch, or `None` at the end. After an error the cursor is of no use.
    pub async fn next(&mut self, log: &mut LogReader) -> Result<Option<Stretch>, LogError> {
        let lead = &mut self.lead;
        let last = loop {
            // Of no group a batch goes on behind such a flush.
            let is_whole = |flush: &LoggedFlush| flush.boundary == flush.end && flush.end <= lead.at;
            // Group 0 may have headers only, of far more log than fits into memory.
            let is_enough =
                |flush: &LoggedFlush| is_whole(flush) && self.done.advanced_by(BYTES_AT_ONCE.into()) <= flush.end;
            if let Some(last) = lead
                .flushes
                .iter()
                .position(is_enough)
                .or_else(|| lead.flushes.iter().rposition(is_whole))
            {
                break last;
            }
            if self.through <= lead.at {
                return Ok(None);
            }
            lead.add(
                log.part(GroupId::LEAD, lead.next(), self.through, BYTES_AT_ONCE)
                    .await?,
            )?;
        };
        let flushes: Vec<_> = lead.flushes.drain(..=last).collect();
        let end = flushes[last].end;
        let behind = lead.records.split_off(&end.advanced_by(1));
        let mut records = std::mem::replace(&mut lead.records, behind);
        for (group, through) in parts_of_others(&flushes) {
            for (end, bytes) in log.share(group, self.done, through).await? {
                // A record of several groups is the same in each.
                if *records.entry(end).or_insert_with(|| bytes.clone()) != bytes {
                    return Err(LogError::Contradiction(end));
                }
            }
        }
        self.done = end;
        Ok(Some(Stretch {
            end,
            records,
            written_at_us: flushes[0].written_at_us,
            page_flags: flushes.into_iter().flat_map(|flush| flush.page_flags).collect(),
        }))
    }
}

/// What was given of a group's log so far.
struct ReadShare {
    group: GroupId,
    /// Everything is here up to this position.
    at: Lsn,
    /// Whole records.
    records: Records,
    /// Flushes, in order.
    flushes: Vec<LoggedFlush>,
    /// The beginning of a record of which more is to come.
    begun: BytesMut,
}

impl ReadShare {
    /// Nothing yet.
    fn new(group: GroupId, after: Lsn) -> ReadShare {
        ReadShare {
            group,
            at: after,
            records: Records::new(),
            flushes: Vec::new(),
            begun: BytesMut::new(),
        }
    }

    /// What to ask for next: what is above this position, and how much of its first record is known.
    fn next(&self) -> (Lsn, u32) {
        (self.at, self.begun.len() as u32)
    }

    /// Takes an answer.
    fn add(&mut self, part: LogPart) -> Result<(), LogError> {
        self.at = self.at.max(part.through);
        self.flushes.extend(part.flushes);
        for item in part.items {
            match item {
                Item::Record { end, bytes } => drop(self.records.insert(end, bytes)),
                Item::Fragment {
                    end,
                    record_bytes,
                    offset,
                    bytes,
                } => {
                    if offset as usize != self.begun.len() {
                        let group = self.group;
                        return Err(LogError::Pieces { group, end });
                    }
                    self.begun.extend_from_slice(&bytes);
                    if self.begun.len() == record_bytes as usize {
                        self.records.insert(end, self.begun.split().freeze());
                    }
                }
                Item::Image { .. } => {}
            }
        }
        Ok(())
    }
}

/// The groups beside group 0 that have a part in these flushes, each with the end of the last one.
pub fn parts_of_others(flushes: &[LoggedFlush]) -> BTreeMap<GroupId, Lsn> {
    let mut parts = BTreeMap::new();
    for flush in flushes {
        let others = flush.groups.iter().filter(|group| **group != GroupId::LEAD);
        parts.extend(others.map(|group| (*group, flush.end)));
    }
    parts
}
