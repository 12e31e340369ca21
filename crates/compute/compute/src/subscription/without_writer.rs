//! What a reader asks the storage nodes while no writer can tell it: where to start, and where each group ends.
//!
//! Invariants:
//! - It changes nothing on the storage nodes or in the metadata store.
//! - What it learns about a group holds only for the log known at that time, and is forgotten when a writer is heard.

use std::collections::BTreeSet;
use std::io;
use std::time::Duration;

use tokio::time::{sleep, timeout};
use units::{GroupId, Lsn, SegmentId};
use volume::VolumeDescriptor;
use volume::descriptor::GroupDescriptor;
use volume::read_quorum::{earlier_timeline, known_durable};
use wire_format::message::Standing;
use wire_format::{Request, Response};

use super::{QUESTION_LIMIT, STORE_TIMEOUT, Subscription};
use crate::database::ReaderOrigin;
use crate::log::LogReader;
use crate::pages::ReadCopy;
use crate::read_links::ReadLinks;
use crate::state::said;

/// How long a reader waits for a writer before each attempt to do without one.
const PATIENCE: Duration = Duration::from_secs(1);
/// How often a reader without a writer checks whether a read waits for a group.
const WAKE_INTERVAL: Duration = Duration::from_millis(20);

impl Subscription<'_> {
    /// Returns only if it has started the reader. It does so if there is no write quorum or no metadata store, because no writer
    /// can start then, and in a secondary region that lacks its primary.
    /// Otherwise it is better to wait: only a writer knows which transactions are running.
    pub(super) async fn start_without_writer(&self) {
        let (mut links, mut obstacle) = (ReadLinks::new(&self.instance.caller), String::new());
        sleep(PATIENCE).await;
        while self.replay.position() == Lsn::ZERO {
            match self.try_start(&mut links).await {
                Ok(true) => return,
                Ok(false) => {}
                Err(error) => {
                    if std::mem::replace(&mut obstacle, error.to_string()) != obstacle {
                        tracing::info!(%error, "reader.wait: it cannot start without a writer yet");
                    }
                    sleep(PATIENCE).await;
                }
            }
        }
        drop(links);
        std::future::pending().await
    }

    async fn try_start(&self, links: &mut ReadLinks) -> io::Result<bool> {
        let (descriptor, is_saved) = self.find_descriptor().await?;
        // The first call starts the connections.
        reaches_write_quorums(links, &descriptor);
        let lacked_primary = self.instance.topology.lacks_primary();
        sleep(PATIENCE).await;
        let lacks_primary = lacked_primary && self.instance.topology.lacks_primary();
        let (path, lead) = (descriptor.path().map_err(io::Error::other)?, &descriptor.groups[0]);
        let standings = standings(links, lead, is_saved).await;
        let answered = standings.iter().map(|standing| standing.segment).collect();
        let can_write = lead.membership().writable(&answered) && reaches_write_quorums(links, &descriptor);
        // The first timeline only imports the volume's initial contents.
        let is_new = descriptor.first_start.is_some() || descriptor.timelines.len() < 2;
        if (can_write && !is_saved && !lacks_primary) || is_new {
            return Ok(false);
        }
        let at = known_durable(&path, &lead.membership(), &standings).map_err(io::Error::other)?;
        let mut log = LogReader::over(&descriptor, path.clone(), links.clone(), QUESTION_LIMIT);
        let reader = log.group(GroupId::LEAD).map_err(io::Error::other)?;
        let request = |copy: &ReadCopy| Request::ReadFlushHeader {
            segment: copy.segment,
            epoch: path.epoch(),
            at,
        };
        let marks = reader.ask("the last durable flush", request, |response| match response {
            Response::FlushHeader { boundary, marks, .. } if boundary == at => Ok(marks),
            other => Err(said(other)),
        });
        let marks = marks.await.map_err(io::Error::other)?;
        if self.is_fed.get() || self.replay.position() != Lsn::ZERO {
            return Ok(false);
        }
        tracing::warn!(%at, is_saved, "reader.open: it starts without a writer, at the last position known to be durable");
        self.describe(descriptor)?;
        self.has_saved_descriptor.set(is_saved);
        self.durable.update(|known| known.max(path.position_of(at)));
        self.silence
            .borrow_mut()
            .get_or_insert_with(|| "it has started without one".to_owned());
        self.begin_at(ReaderOrigin::Storage { at, marks });
        Ok(true)
    }

    /// The metadata store's descriptor, or else the saved one, and whether it is the latter.
    async fn find_descriptor(&self) -> io::Result<(VolumeDescriptor, bool)> {
        match timeout(STORE_TIMEOUT, self.instance.control.read()).await {
            Ok(Ok(stored)) => {
                let text = stored
                    .descriptor
                    .ok_or_else(|| io::Error::other("the cluster has no volume yet"))?;
                Ok((VolumeDescriptor::parse(&text).map_err(io::Error::other)?, false))
            }
            _ => match self.instance.saved_volume.load() {
                Ok((_, descriptor)) => Ok((descriptor, true)),
                Err(error) => Err(io::Error::other(format!(
                    "the metadata store does not answer, and no descriptor is saved: {error}"
                ))),
            },
        }
    }

    /// Finds the ends of the groups that reads wait for, whenever no writer is heard.
    pub(super) async fn wake_groups_without_writer(&self) -> ! {
        loop {
            sleep(PATIENCE).await;
            let mut links = ReadLinks::new(&self.instance.caller);
            while !self.is_fed.get() && PATIENCE < self.heard_at.get().elapsed() {
                for group in self.groups.take_wanted() {
                    self.wake_group(&mut links, group).await;
                }
                sleep(WAKE_INTERVAL).await;
            }
        }
    }

    /// A read that still waits afterwards asks for its group again.
    async fn wake_group(&self, links: &mut ReadLinks, id: GroupId) {
        let (view, durable) = (self.view(), self.durable.get());
        let Some(group) = view.descriptor.group(id) else { return };
        let standings = standings(links, group, self.has_saved_descriptor.get()).await;
        let request = |segment| Request::TellReach {
            segment,
            path: view.path.clone(),
            cut: durable.lsn,
        };
        let mut reaches = links.ask_all(group, request).await;
        reaches.retain(|segment, _| standings.iter().any(|standing| standing.segment == *segment));
        let last = group.last_batch(|member| match reaches.get(&member.segment)? {
            Response::Reach { last, .. } => Some(*last),
            _ => None,
        });
        if let Some(last) = last.filter(|_| !self.is_fed.get() && self.durable.get() == durable) {
            let earlier = |standing: &Standing| Some((standing.segment, earlier_timeline(&view.path, standing)?));
            self.groups
                .wake_without_writer(id, last, standings.iter().filter_map(earlier).collect());
        }
    }
}

fn reaches_write_quorums(links: &mut ReadLinks, descriptor: &VolumeDescriptor) -> bool {
    let copies = descriptor
        .listed()
        .map(|member| links.copy(GroupId::LEAD, &member.member()));
    let connected = copies
        .filter(|copy| copy.link.is_connected())
        .map(|copy| copy.segment)
        .collect();
    descriptor
        .groups
        .iter()
        .all(|group| group.membership().writable(&connected))
}

/// A saved descriptor may have missed a membership change. A segment then counts only if the descriptor has all its peers.
async fn standings(links: &mut ReadLinks, group: &GroupDescriptor, is_saved: bool) -> Vec<Standing> {
    let mut answers = links.ask_all(group, |segment| Request::TellStanding { segment }).await;
    if is_saved {
        let listed: BTreeSet<SegmentId> = group.membership().segments();
        let peers = links.ask_all(group, |segment| Request::ListMembers { segment }).await;
        answers.retain(|segment, _| match peers.get(segment) {
            Some(Response::Members(peers)) => peers.iter().all(|peer| listed.contains(&peer.segment)),
            _ => false,
        });
    }
    let standings = answers.into_values().filter_map(|answer| match answer {
        Response::Standing(standing) => Some(standing),
        _ => None,
    });
    standings.collect()
}
