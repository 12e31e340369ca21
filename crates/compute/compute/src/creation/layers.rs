//! Sends an import's pages to the unborn full segments as compressed layers, which bypass the journals and the tail segments.
//!
//! Invariants:
//! - No request is repeated. A node that restarts has lost its unfinished layer, so the import fails.
//! - At most [`LOAD_FLUSHES_MAX`] parts are in memory, whatever the size of the contents.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::rc::Rc;

use tokio::task::JoinSet;
use tokio::time::timeout;
use units::{GroupId, PageKey, Position};
use volume::stripes::Stripes;
use wire_format::message::VersionCursor;
use wire_format::{Request, Response, SentPage};

use crate::config::LOAD_FLUSHES_MAX;
use crate::ended::{Ended, broken};
use crate::loading::{PAGES_PER_FLUSH, STALL_LIMIT};
use crate::pages::ReadCopy;
use crate::state::said;

/// A node keeps the index of an unfinished layer in memory, so only this many groups have one at a time.
const OPEN_PASSES_MAX: usize = 8;

struct Sender {
    copies: BTreeMap<GroupId, Vec<Rc<ReadCopy>>>,
    position: Position,
    /// Where each open pass goes on. The least recently used one comes first.
    passes: VecDeque<(GroupId, VersionCursor)>,
    /// The calls of each part, oldest first.
    in_flight: VecDeque<JoinSet<Result<(), Ended>>>,
}

/// Returns when all copies have the pages durably, as of `position`. The keys must rise. `progress` gets the number of pages so far. A
/// page that cannot be read is [`Ended::Refused`].
pub(super) async fn send(
    pages: impl Iterator<Item = io::Result<(PageKey, SentPage)>>,
    (stripes, copies): (&Stripes, BTreeMap<GroupId, Vec<Rc<ReadCopy>>>),
    position: Position,
    progress: &mut dyn FnMut(u64),
) -> Result<(), Ended> {
    let mut sender = Sender {
        copies,
        position,
        passes: VecDeque::new(),
        in_flight: VecDeque::new(),
    };
    let (mut pages, mut pages_count) = (pages.peekable(), 0);
    while let Some(first) = pages.next() {
        let first = first.map_err(|error| Ended::Refused(error.to_string()))?;
        let (group, mut part) = (stripes.group_of(first.0), vec![first]);
        while part.len() < PAGES_PER_FLUSH
            && let Some(Ok(page)) =
                pages.next_if(|page| page.as_ref().is_ok_and(|(key, _)| stripes.group_of(*key) == group))
        {
            part.push(page);
        }
        pages_count += part.len() as u64;
        sender.continue_pass(group, part).await?;
        sender.end_passes_beyond(OPEN_PASSES_MAX).await?;
        progress(pages_count);
    }
    sender.end_passes_beyond(0).await?;
    sender.await_parts_beyond(0).await
}

impl Sender {
    /// Sends a group's next pages. Without any, its layers are finished.
    async fn continue_pass(&mut self, group: GroupId, pages: Vec<(PageKey, SentPage)>) -> Result<(), Ended> {
        let open = self.passes.iter().position(|(of, _)| *of == group);
        let (_, from) = open
            .and_then(|at| self.passes.remove(at))
            .unwrap_or((group, VersionCursor::default()));
        let versions = page_store::image_versions(pages, self.position);
        self.passes.extend(versions.next.clone().map(|next| (group, next)));
        // Tasks first run in the order in which they were spawned, so a connection gets its parts in theirs.
        let mut calls = JoinSet::new();
        for copy in self.copies[&group].iter().cloned() {
            let request = Request::FillSegment {
                segment: copy.segment,
                from: from.clone(),
                versions: versions.clone().into(),
            };
            calls.spawn_local(async move {
                match timeout(STALL_LIMIT, copy.link.call(request)).await {
                    Ok(Ok(Response::SegmentFilled)) => Ok(()),
                    Ok(Ok(other)) => Err(broken(&copy.node, &said(other))),
                    Ok(Err(error)) => Err(broken(&copy.node, &error)),
                    Err(_) => Err(broken(&copy.node, &"it takes no more pages")),
                }
            });
        }
        self.in_flight.push_back(calls);
        // The connections send it before the next one is read.
        tokio::task::yield_now().await;
        self.await_parts_beyond(LOAD_FLUSHES_MAX - 1).await
    }

    async fn end_passes_beyond(&mut self, count: usize) -> Result<(), Ended> {
        while count < self.passes.len() {
            self.continue_pass(self.passes[0].0, Vec::new()).await?;
        }
        Ok(())
    }

    async fn await_parts_beyond(&mut self, count: usize) -> Result<(), Ended> {
        while count < self.in_flight.len()
            && let Some(calls) = self.in_flight.pop_front()
        {
            calls.join_all().await.into_iter().collect::<Result<(), _>>()?;
        }
        Ok(())
    }
}
