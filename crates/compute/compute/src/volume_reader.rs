//! Reads a whole volume as of one durable position, from the storage nodes alone.
//!
//! Every later epoch sees a durable position, so each segment is asked in the epoch that it knows, and reads continue through a failover.
//! The caller keeps the GC horizon at or below the position. Otherwise the reads fail.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use node_link::Caller;
use timeline::Path;
use tokio::time::{Instant, sleep};
use units::{Epoch, GroupId, Lsn, PageKey, Position, SegmentId};
use volume::VolumeDescriptor;
use volume::descriptor::GroupDescriptor;
use wire_format::{Refusal, Request, Response, SentPage};

use crate::catalog::Catalog;
use crate::log::LogReader;
use crate::pages::ReadCopy;
use crate::read_links::ReadLinks;
use crate::state::{StateReader, said};

/// How long one question may take, with all segments tried.
const QUESTION_LIMIT: Duration = Duration::from_secs(60);
const PAUSE: Duration = Duration::from_millis(20);

/// A volume as of one position.
pub struct VolumeReader {
    /// The sizes of its forks, and the engine's small values.
    pub catalog: Catalog,
    /// The engine's marks.
    pub marks: Bytes,
    /// The end of its last flush.
    pub last: Position,
    /// Reads group 0, until the next epoch begins.
    pub lead: StateReader,
    groups: BTreeMap<GroupId, Rc<Group>>,
}

struct Group {
    descriptor: GroupDescriptor,
    links: ReadLinks,
    reader: StateReader,
    path: Path,
    at: Lsn,
    /// Its last batch at or below the position.
    last: Lsn,
    /// The epochs that its segments have reported.
    epochs: RefCell<BTreeMap<SegmentId, Epoch>>,
}

impl VolumeReader {
    /// `at` is durable, and is the end of a flush and of a record.
    pub async fn open(descriptor: &VolumeDescriptor, at: Lsn, caller: &Caller) -> io::Result<VolumeReader> {
        let (path, mut links) = (descriptor.path().map_err(io::Error::other)?, ReadLinks::new(caller));
        let mut ends = Vec::new();
        for group in &descriptor.groups {
            ends.push(last_batch(&mut links, group, &path, at).await?);
        }
        let mut log = LogReader::over(descriptor, path.clone(), links.clone(), QUESTION_LIMIT);
        let mut groups = BTreeMap::new();
        for (group, last) in descriptor.groups.iter().zip(ends) {
            let id = GroupId::from_raw(group.group);
            let group = Group {
                descriptor: group.clone(),
                links: links.clone(),
                reader: log.group(id).map_err(io::Error::other)?.clone(),
                path: path.clone(),
                at,
                last,
                epochs: RefCell::default(),
            };
            groups.insert(id, Rc::new(group));
        }
        let lead = StateReader {
            at,
            ..log.group(GroupId::LEAD).map_err(io::Error::other)?.clone()
        };
        let request = |copy: &ReadCopy| Request::ReadFlushHeader {
            segment: copy.segment,
            epoch: lead.epoch,
            at,
        };
        let header = lead.ask("the last flush", request, |response| match response {
            Response::FlushHeader {
                end, boundary, marks, ..
            } if boundary == at => Ok((end, marks)),
            other => Err(said(other)),
        });
        let (last, marks) = header.await.map_err(io::Error::other)?;
        let catalog = lead.catalog(descriptor.geometry(), descriptor.groups.len()).await;
        Ok(VolumeReader {
            catalog: catalog.map_err(io::Error::other)?,
            marks,
            last,
            lead,
            groups,
        })
    }

    /// Reads at most 256 pages of a fork. The future borrows nothing, so several can run as tasks.
    pub fn pages(&self, first: PageKey, count: u32) -> impl Future<Output = io::Result<Vec<SentPage>>> + use<> {
        let (stripes, mut runs, mut done) = (&self.catalog.stripes, Vec::new(), 0);
        while done < count {
            let first = first.fork.page(first.block + done);
            let count = stripes.run(first, count - done).max(1);
            runs.push((self.groups.get(&stripes.group_of(first)).cloned(), first, count));
            done += count;
        }
        async move {
            let mut pages = Vec::new();
            for (group, first, count) in runs {
                let group = group.ok_or_else(|| io::Error::other(format!("the volume has no group for {first}")))?;
                pages.extend(group.pages(first, count).await?);
            }
            Ok(pages)
        }
    }
}

impl Group {
    async fn pages(&self, first: PageKey, count: u32) -> io::Result<Vec<SentPage>> {
        let request = |copy: &ReadCopy| {
            let epoch = self
                .epochs
                .borrow()
                .get(&copy.segment)
                .copied()
                .unwrap_or(self.path.epoch());
            Request::ReadPages {
                segment: copy.segment,
                epoch,
                read_point: self.path.visible_end(epoch).map_or(self.at, |end| end.min(self.at)),
                needed: Position::new(epoch, self.last),
                first,
                count,
            }
        };
        let (is_outdated, epochs) = (tokio::sync::Notify::new(), &self.epochs);
        let reading = self.reader.ask("pages", request, |response| match response {
            Response::Pages(pages) if pages.len() == count as usize => Ok(pages),
            Response::Refused(refusal @ (Refusal::StaleEpoch { .. } | Refusal::UnknownTimeline { .. })) => {
                is_outdated.notify_one();
                Err(refusal.to_string())
            }
            other => Err(said(other)),
        });
        let updating = async {
            loop {
                is_outdated.notified().await;
                let request = |segment| Request::TellStanding { segment };
                for (segment, answer) in self.links.clone().ask_all(&self.descriptor, request).await {
                    if let Response::Standing(standing) = answer
                        && self.is_usable(standing.path.epoch())
                    {
                        epochs.borrow_mut().insert(segment, standing.path.epoch());
                    }
                }
            }
        };
        tokio::select! {
            read = reading => read.map_err(io::Error::other),
            never = updating => never,
        }
    }

    /// A group learns of an epoch at its first use. An earlier timeline serves if it has the last batch.
    fn is_usable(&self, epoch: Epoch) -> bool {
        self.path.epoch() <= epoch || Some(self.last) <= self.path.visible_end(epoch)
    }
}

/// Asks a read quorum for a group's last batch at or below `cut`.
async fn last_batch(links: &mut ReadLinks, group: &GroupDescriptor, path: &Path, cut: Lsn) -> io::Result<Lsn> {
    let began = Instant::now();
    while began.elapsed() < QUESTION_LIMIT {
        let request = |segment| Request::TellReach {
            segment,
            path: path.clone(),
            cut,
        };
        let answers = links.ask_all(group, request).await;
        let last = group.last_batch(|member| match answers.get(&member.segment)? {
            Response::Reach { last, .. } => Some(*last),
            _ => None,
        });
        if let Some(last) = last {
            return Ok(last);
        }
        sleep(PAUSE).await;
    }
    Err(io::Error::other(format!(
        "protection group {} has no read quorum",
        group.group
    )))
}
