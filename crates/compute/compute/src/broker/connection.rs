//! One backend's connection to the page broker, on a read thread.
//!
//! A backend asks one question at a time and waits. What a scan will want next is read ahead, and so is what a backend says that it
//! will ask for; an answer brings along what is there of it. A page from there answers a question only if it was read from a copy
//! that was complete up to the LSN the backend needs, so it is never staler than a fresh read may be; one that is brought along is
//! given together with that LSN.

use std::collections::VecDeque;
use std::io;
use std::rc::Rc;
use std::sync::Arc;

use bytes::{Buf, Bytes, BytesMut};
use node_link::Outbox;
use tokio::io::AsyncReadExt;
use tokio::task::JoinSet;
use units::{ForkKey, Lsn, PageKey};
use wire_format::SentPage;
use wire_format::broker::{
    ANNOUNCED_RUNS_MAX, ANSWER_PAGES_MAX, AnswerHeader, BrokerQuestion, BrokerRequest, ERROR_BYTES_MAX,
    FORKS_LISTED_MAX, ForkSize, PagesHead, REQUEST_BYTES, Status,
};

use super::Broker;
use crate::metrics::{QUESTIONS, READ_AHEAD_PAGES};
use crate::pages::{PageSource, ReadPagesError};
use crate::read_ahead::BATCH_PAGES_MAX;
use crate::read_threads::ReadThread;
use crate::socket::QuietStream;
use crate::system::locked;

/// Room for what a backend sends before it waits: its question, and what it announces.
const REQUESTS_BYTES: usize = (ANNOUNCED_RUNS_MAX + 1) * REQUEST_BYTES;
/// So many times the pages that a scan asks for are read ahead of it: they are on their way while it uses those that it has.
const DISTANCE: u16 = 4;
/// A backend that announces its pages knows where a short range ends. Only a scan that wants this many is read ahead as well.
const ANNOUNCED_SCAN_PAGES_MIN: u16 = 8;
/// Pages that one backend announced and has not got yet, at most: the oldest are forgotten.
const ANNOUNCED_MAX: usize = 1024;

/// The pages that one backend has announced.
#[derive(Default)]
struct Announced {
    /// Those that are read together once the rest of its message is decoded.
    new: Vec<PageKey>,
    /// Those that it has not got yet, in its order.
    expected: VecDeque<PageKey>,
}

/// The broker as one read thread uses it.
#[derive(Clone)]
pub(super) struct Connection {
    pub(super) broker: Arc<Broker>,
    pub(super) thread: Rc<ReadThread>,
}

impl Connection {
    fn source(&self) -> Rc<PageSource> {
        self.thread.source(&self.broker.state())
    }

    fn fork_blocks(&self, fork: ForkKey) -> u32 {
        self.broker.state().catalog.read().fork(fork).blocks.unwrap_or(0)
    }

    /// Answers the requests that follow the greeting.
    pub(super) async fn serve(&self, mut stream: QuietStream) -> io::Result<()> {
        let mut requests = BytesMut::with_capacity(REQUESTS_BYTES);
        let mut announced = Announced::default();
        let mut out = Outbox::default();
        loop {
            while let Some(bytes) = requests.first_chunk() {
                let request = BrokerRequest::decode(bytes).map_err(io::Error::other)?;
                requests.advance(REQUEST_BYTES);
                self.answer(request, &mut announced, &mut out).await?;
                if out.bytes() != 0 {
                    out.write_to(&mut stream).await?;
                }
            }
            self.read_announced(&mut announced);
            requests.reserve(REQUESTS_BYTES - requests.len());
            if stream.read_buf(&mut requests).await? == 0 {
                return Ok(());
            }
        }
    }

    async fn answer(&self, request: BrokerRequest, announced: &mut Announced, out: &mut Outbox) -> io::Result<()> {
        count_question(&request.question);
        let number = request.number;
        match request.question {
            BrokerQuestion::ForkBlocks { fork, needed } => self.answer_fork(number, fork, needed, out).await,
            BrokerQuestion::ListForks {
                tablespace,
                database,
                after,
            } => {
                let forks = self
                    .broker
                    .state()
                    .catalog
                    .read()
                    .list(tablespace, database, after, FORKS_LISTED_MAX);
                answer_forks(number, &forks, out);
            }
            BrokerQuestion::ReadPage {
                key,
                needed,
                count,
                together,
            } => {
                let needed = (self.broker.record_end)(needed);
                self.read_announced(announced);
                match self
                    .pages(key, needed, (count, together), &mut announced.expected)
                    .await
                {
                    Ok(given) => given.answer(number, out),
                    Err(error) => {
                        tracing::error!(page = %key, %needed, %error, "page.read");
                        let status = match &error {
                            ReadPagesError::Unreachable { .. } => Status::ReadFailed,
                            ReadPagesError::Wrong { .. } => Status::Corrupt,
                            ReadPagesError::Fenced { .. } => Status::Fenced,
                        };
                        answer_error(number, status, error.to_string(), out);
                    }
                }
            }
            BrokerQuestion::ReadAhead { key, count } => self.note_announced(key, count, announced),
            BrokerQuestion::Topology => {
                let text = self.broker.topology.call(async |topology| topology.to_json()).await?;
                answer(number, Status::Ok, 0, text.into_bytes(), out);
            }
            BrokerQuestion::ReleaseReserve => {
                answer(number, Status::Ok, ::io::reserve::release().into(), Vec::new(), out);
            }
            BrokerQuestion::Direct(directive) => {
                let count = self
                    .broker
                    .topology
                    .call(async move |topology| topology.direct(directive));
                answer(number, Status::Ok, count.await? as u32, Vec::new(), out);
            }
        }
        Ok(())
    }

    async fn answer_fork(&self, number: u32, fork: ForkKey, needed: Lsn, out: &mut Outbox) {
        let needed = (self.broker.record_end)(needed);
        let state = self.broker.state_as_of(needed);
        // What is durable was received before.
        if let Err(durable) = state.reach(needed).await {
            let text = format!("the log of its change at {needed} is durable up to {durable} only");
            return answer_error(number, Status::ReadFailed, text, out);
        }
        let info = state.catalog.read().fork(fork);
        let status = if info.blocks.is_some() {
            Status::Ok
        } else {
            Status::Absent
        };
        let value = info.blocks.unwrap_or(0);
        answer(number, status, value, vec![u8::from(info.unlogged)], out);
    }

    /// The page, and what is at hand of those that the backend will want next.
    async fn pages(
        &self,
        key: PageKey,
        needed: Lsn,
        (count, together): (u16, u16),
        announced: &mut VecDeque<PageKey>,
    ) -> Result<Given, ReadPagesError> {
        let is_predicted = count < ANNOUNCED_SCAN_PAGES_MIN && announced.contains(&key);
        let page = self.page(key, needed, if is_predicted { 1 } else { count }).await?;
        let mut given = Given {
            complete: Lsn::MAX,
            blocks: vec![key.block],
            pages: vec![page],
        };
        let most = usize::from(together).min(ANSWER_PAGES_MAX);
        let mut ahead = locked(&self.broker.ahead);
        let soon = (key.block..=u32::MAX).take(usize::from(count)).skip(1);
        for block in soon.take(most.saturating_sub(1)) {
            let Some(page) = ahead.take_early(key.fork.page(block)) else {
                break;
            };
            given.add(block, page);
        }
        announced.retain(|wanted| {
            if *wanted != key
                && wanted.fork == key.fork
                && given.pages.len() < most
                && let Some(page) = ahead.take_early(*wanted)
            {
                given.add(wanted.block, page);
            }
            ahead.is_known(wanted)
        });
        drop(ahead);
        self.broker.count_hits(given.pages.len() as u64 - 1);
        Ok(given)
    }

    async fn page(&self, key: PageKey, needed: Lsn, count: u16) -> Result<SentPage, ReadPagesError> {
        loop {
            let arriving = self.broker.arrived.notified();
            tokio::pin!(arriving);
            arriving.as_mut().enable();
            let (taken, is_on_the_way) = {
                let mut ahead = locked(&self.broker.ahead);
                (ahead.take(key, needed), ahead.is_on_the_way(&key))
            };
            if let Some(page) = taken {
                self.broker.count_hits(1);
                self.read_ahead(key, count);
                return Ok(page);
            }
            if !is_on_the_way {
                break;
            }
            arriving.await;
        }
        locked(&self.broker.ahead).note_miss(key, count);
        self.read_ahead(key, count);
        let mut pages = self.source().read(key, 1, needed).await?;
        pages.pop().ok_or_else(|| ReadPagesError::Wrong {
            key,
            what: "a storage node answered no page".into(),
        })
    }

    /// Starts reading what a scan that wants `count` pages from `key` on will want behind them.
    fn read_ahead(&self, key: PageKey, count: u16) {
        if count < 2 {
            return;
        }
        let fork_blocks = self.fork_blocks(key.fork);
        let count = count.saturating_mul(DISTANCE);
        let runs = locked(&self.broker.ahead).begin(key, count, fork_blocks);
        runs.into_iter().for_each(|keys| self.fetch(keys));
    }

    fn note_announced(&self, key: PageKey, count: u16, announced: &mut Announced) {
        let fork_blocks = self.fork_blocks(key.fork);
        let end = fork_blocks.min(key.block.saturating_add(count.min(BATCH_PAGES_MAX).into()));
        announced.new.extend((key.block..end).map(|block| key.fork.page(block)));
    }

    /// Starts reading what a backend has just said that it will ask for.
    fn read_announced(&self, Announced { new, expected }: &mut Announced) {
        if new.is_empty() {
            return;
        }
        expected.extend(&*new);
        expected.drain(..expected.len().saturating_sub(ANNOUNCED_MAX));
        let wanted = locked(&self.broker.ahead).begin_wanted(std::mem::take(new));
        wanted.runs.into_iter().for_each(|keys| self.fetch(keys));
        if !wanted.scattered.is_empty() {
            READ_AHEAD_PAGES.add(wanted.scattered.len() as u64);
            tokio::task::spawn_local(self.clone().fetch_scattered(wanted.scattered));
        }
    }

    /// Reads pages that follow each other and count as on their way, for the backend that asks for them.
    fn fetch(&self, keys: Vec<PageKey>) {
        READ_AHEAD_PAGES.add(keys.len() as u64);
        let connection = self.clone();
        tokio::task::spawn_local(async move {
            // What the pages will be good for: a copy that has less log would answer with older ones.
            let complete = connection.source().durable();
            let read = connection
                .source()
                .read_ahead(keys[0], keys.len() as u32, complete)
                .await;
            connection.note_arrived(&keys, complete, read);
        });
    }

    /// The same for scattered pages. The lists of all segments arrive together, so that the backend waits once for them.
    async fn fetch_scattered(self, keys: Vec<PageKey>) {
        let (source, mut reads) = (self.source(), JoinSet::new());
        let complete = source.durable();
        for list in source.lists_of(&keys) {
            let source = source.clone();
            reads.spawn_local(async move { (source.read_list(&list, complete).await, list) });
        }
        for (read, list) in reads.join_all().await {
            self.note_arrived(&list, complete, read);
        }
    }

    fn note_arrived(&self, keys: &[PageKey], complete: Lsn, read: Result<Vec<SentPage>, ReadPagesError>) {
        let pages = read.unwrap_or_else(|error| {
            // Nobody was promised these pages; a backend that asks for one gets the error of its own read.
            tracing::debug!(%error, "page.read_ahead");
            Vec::new()
        });
        locked(&self.broker.ahead).arrived(keys, complete, pages);
        self.broker.arrived.notify_waiters();
    }
}

/// Pages for one backend.
struct Given {
    /// Up to where all log is in every page but the first.
    complete: Lsn,
    blocks: Vec<u32>,
    pages: Vec<SentPage>,
}

impl Given {
    fn add(&mut self, block: u32, (complete, page): (Lsn, SentPage)) {
        self.complete = self.complete.min(complete);
        self.blocks.push(block);
        self.pages.push(page);
    }

    fn answer(self, number: u32, out: &mut Outbox) {
        let head = PagesHead {
            complete: self.complete,
            blocks: self.blocks,
        };
        let header = AnswerHeader {
            number,
            status: Status::Ok,
            value: self.pages.len() as u32,
            payload_bytes: (PagesHead::bytes_of(self.pages.len())
                + self.pages.iter().map(|page| page.len()).sum::<usize>()) as u32,
        };
        out.push(Bytes::copy_from_slice(&header.encode()));
        out.push(head.encode().into());
        self.pages.into_iter().for_each(|page| out.push(page.into()));
    }
}

fn answer(number: u32, status: Status, value: u32, payload: Vec<u8>, out: &mut Outbox) {
    let header = AnswerHeader {
        number,
        status,
        value,
        payload_bytes: payload.len() as u32,
    };
    out.push(Bytes::copy_from_slice(&header.encode()));
    out.push(payload.into());
}

fn answer_error(number: u32, status: Status, text: String, out: &mut Outbox) {
    let mut text = text.into_bytes();
    text.truncate(ERROR_BYTES_MAX);
    answer(number, status, 0, text, out);
}

fn answer_forks(number: u32, forks: &[ForkSize], out: &mut Outbox) {
    let payload = forks.iter().flat_map(ForkSize::encode).collect();
    answer(number, Status::Ok, forks.len() as u32, payload, out);
}

/// Counts a question of a backend.
fn count_question(question: &BrokerQuestion) {
    let at = match question {
        BrokerQuestion::ForkBlocks { .. } => 0,
        BrokerQuestion::ListForks { .. } => 1,
        BrokerQuestion::ReadPage { .. } => 2,
        BrokerQuestion::ReadAhead { .. }
        | BrokerQuestion::Topology
        | BrokerQuestion::Direct(_)
        | BrokerQuestion::ReleaseReserve => return,
    };
    QUESTIONS.add(at, 1);
}

#[cfg(test)]
mod tests;
