//! The page broker: one for the instance, asked by every backend over a unix socket.
//!
//! A backend asks one question at a time and waits. What a scan will want next is read ahead, and so is what a backend says that it
//! will ask for; an answer brings along what is there of it. A page from there answers a question only if it was read from a copy
//! that was complete up to the LSN the backend needs, so it is never staler than a fresh read may be; one that is brought along is
//! given together with that LSN.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::io;
use std::path::Path;
use std::rc::Rc;

use bytes::{Buf, Bytes, BytesMut};
use local_requests::{accept, listen};
use node_link::Outbox;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::sync::Notify;
use units::{ForkKey, Lsn, PageKey};
use wire_format::SentPage;
use wire_format::broker::{
    ANSWER_PAGES_MAX, AnswerHeader, BROKER_VERSION, BrokerQuestion, BrokerRequest, ERROR_BYTES_MAX, FORKS_LISTED_MAX,
    ForkSize, PagesHead, REQUEST_BYTES, Status,
};
use wire_format::scan::SCAN_GREETING;

use crate::catalog::Forks;
use crate::metrics::{BACKENDS, BACKENDS_REFUSED, QUESTIONS, READ_AHEAD_HITS, READ_AHEAD_PAGES};
use crate::pages::{PageSource, ReadPagesError};
use crate::read_ahead::ReadAhead;
use crate::scans::Relay;
use crate::socket::QuietStream;
use crate::topology::Topology;

/// Room for what a backend sends before it waits: its question, and what it announces.
const REQUESTS_BYTES: usize = 16 * REQUEST_BYTES;
/// So many times the pages that a scan asks for are read ahead of it: they are on their way while it uses those that it has.
const DISTANCE: u16 = 4;
/// Pages that one backend announced and has not got yet, at most: the oldest are forgotten.
const ANNOUNCED_MAX: usize = 1024;

/// The broker's view of the volume.
struct View {
    source: Rc<PageSource>,
    forks: Rc<RefCell<dyn Forks>>,
}

/// The page broker of one server.
pub struct Broker {
    view: RefCell<View>,
    /// Of a reader that is being promoted: where its replay ends, and the view of its reign.
    next_view: RefCell<Option<(Lsn, View)>>,
    topology: Rc<Topology>,
    ahead: RefCell<ReadAhead>,
    arrived: Notify,
    relay: Rc<Relay>,
    backends: Cell<usize>,
    backends_max: usize,
    record_end: Box<dyn Fn(Lsn) -> Lsn>,
    /// Pages given to backends out of the read-ahead cache.
    pub pages_read_ahead: Cell<u64>,
}

impl Broker {
    /// A broker over `source` and `forks`. `record_end` gives the end of the last log record that a backend means by an LSN.
    pub fn new(
        source: Rc<PageSource>,
        forks: Rc<RefCell<dyn Forks>>,
        topology: Rc<Topology>,
        readahead_pages_max: usize,
        backends_max: usize,
        record_end: impl Fn(Lsn) -> Lsn + 'static,
    ) -> Rc<Broker> {
        Rc::new(Broker {
            view: RefCell::new(View { source, forks }),
            next_view: RefCell::default(),
            topology,
            ahead: RefCell::new(ReadAhead::new(readahead_pages_max)),
            arrived: Notify::new(),
            relay: Relay::new(),
            backends: Cell::new(0),
            backends_max,
            record_end: Box::new(record_end),
            pages_read_ahead: Cell::new(0),
        })
    }

    /// Answers from these once the server asks for a size as of `end`: it has replayed all log then, and written none.
    pub fn change_over_at(&self, end: Lsn, source: Rc<PageSource>, forks: Rc<RefCell<dyn Forks>>) {
        self.next_view.replace(Some((end, View { source, forks })));
    }

    fn source(&self) -> Rc<PageSource> {
        self.view.borrow().source.clone()
    }

    fn forks(&self) -> Rc<RefCell<dyn Forks>> {
        self.view.borrow().forks.clone()
    }

    /// Listens on `socket` and serves backends until the task is dropped.
    pub async fn serve(self: Rc<Broker>, socket: &Path) -> io::Result<()> {
        let listener = server_user::impersonate(|| listen(socket))?;
        loop {
            let stream = accept(|| listener.accept()).await.0;
            if self.backends_max + self.relay.scans_count() <= self.backends.get() {
                BACKENDS_REFUSED.increment();
                tracing::warn!(
                    limit = self.backends_max,
                    "broker.refuse: more backends than `backends_max`"
                );
                continue;
            }
            let broker = self.clone();
            tokio::task::spawn_local(async move {
                broker.backends.set(broker.backends.get() + 1);
                let _counted = BACKENDS.hold();
                if let Err(error) = broker.serve_backend(stream).await {
                    tracing::debug!(%error, "broker.disconnect");
                }
                broker.backends.set(broker.backends.get() - 1);
            });
        }
    }

    async fn serve_backend(self: &Rc<Broker>, stream: UnixStream) -> io::Result<()> {
        let mut stream = QuietStream::new(stream)?;
        let mut hello = [0; 8];
        stream.read_exact(&mut hello).await?;
        let version = u32::from_le_bytes([hello[0], hello[1], hello[2], hello[3]]);
        let mut answer = [0; 8];
        answer[..4].copy_from_slice(&BROKER_VERSION.to_le_bytes());
        answer[4..].copy_from_slice(&std::process::id().to_le_bytes());
        stream.write_all(&answer).await?;
        if version == SCAN_GREETING {
            let locate = |needed| (self.source(), (self.record_end)(needed));
            return self.relay.serve(stream, locate).await;
        }
        if version != BROKER_VERSION {
            tracing::error!(
                theirs = version,
                ours = BROKER_VERSION,
                "broker.refuse: library of another version"
            );
            return Ok(());
        }
        let mut requests = BytesMut::with_capacity(REQUESTS_BYTES);
        let mut announced = VecDeque::new();
        let mut out = Outbox::default();
        loop {
            while let Some(bytes) = requests.first_chunk() {
                let request = BrokerRequest::decode(bytes).map_err(io::Error::other)?;
                requests.advance(REQUEST_BYTES);
                self.answer(request, &mut announced, &mut out).await;
                if out.bytes() != 0 {
                    out.write_to(&mut stream).await?;
                }
            }
            requests.reserve(REQUESTS_BYTES - requests.len());
            if stream.read_buf(&mut requests).await? == 0 {
                return Ok(());
            }
        }
    }

    async fn answer(self: &Rc<Broker>, request: BrokerRequest, announced: &mut VecDeque<PageKey>, out: &mut Outbox) {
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
                    .forks()
                    .borrow()
                    .list(tablespace, database, after, FORKS_LISTED_MAX);
                answer_forks(number, &forks, out);
            }
            BrokerQuestion::ReadPage {
                key,
                needed,
                count,
                together,
            } => {
                let needed = (self.record_end)(needed);
                match self.pages(key, needed, (count, together), announced).await {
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
            BrokerQuestion::ReadAhead { key, count } => self.read_announced(key, count, announced),
            BrokerQuestion::Topology => answer(number, Status::Ok, 0, self.topology.to_json().into_bytes(), out),
            BrokerQuestion::Direct(directive) => answer(
                number,
                Status::Ok,
                self.topology.direct(directive) as u32,
                Vec::new(),
                out,
            ),
        }
    }

    async fn answer_fork(&self, number: u32, fork: ForkKey, needed: Lsn, out: &mut Outbox) {
        let needed = (self.record_end)(needed);
        if let Some((_, view)) = self.next_view.borrow_mut().take_if(|(end, _)| *end <= needed) {
            self.view.replace(view);
        }
        // What is durable was received before.
        if let Err(durable) = self.source().reach(needed).await {
            let text = format!("the log of its change at {needed} is durable up to {durable} only");
            return answer_error(number, Status::ReadFailed, text, out);
        }
        let info = self.forks().borrow().fork(fork);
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
        self: &Rc<Broker>,
        key: PageKey,
        needed: Lsn,
        (count, together): (u16, u16),
        announced: &mut VecDeque<PageKey>,
    ) -> Result<Given, ReadPagesError> {
        let page = self.page(key, needed, count).await?;
        let mut given = Given {
            complete: Lsn::MAX,
            blocks: vec![key.block],
            pages: vec![page],
        };
        let most = usize::from(together).min(ANSWER_PAGES_MAX);
        let mut ahead = self.ahead.borrow_mut();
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
        let brought_along = given.pages.len() as u64 - 1;
        self.pages_read_ahead.set(self.pages_read_ahead.get() + brought_along);
        READ_AHEAD_HITS.add(brought_along);
        Ok(given)
    }

    async fn page(self: &Rc<Broker>, key: PageKey, needed: Lsn, count: u16) -> Result<SentPage, ReadPagesError> {
        loop {
            let arriving = self.arrived.notified();
            tokio::pin!(arriving);
            arriving.as_mut().enable();
            let taken = self.ahead.borrow_mut().take(key, needed);
            if let Some(page) = taken {
                self.pages_read_ahead.set(self.pages_read_ahead.get() + 1);
                READ_AHEAD_HITS.increment();
                self.read_ahead(key, count);
                return Ok(page);
            }
            if !self.ahead.borrow().is_on_the_way(&key) {
                break;
            }
            arriving.await;
        }
        self.ahead.borrow_mut().note_miss(key, count);
        self.read_ahead(key, count);
        let mut pages = self.source().read(key, 1, needed).await?;
        pages.pop().ok_or_else(|| ReadPagesError::Wrong {
            key,
            what: "a storage node answered no page".into(),
        })
    }

    /// Starts reading what a scan that wants `count` pages from `key` on will want behind them.
    fn read_ahead(self: &Rc<Broker>, key: PageKey, count: u16) {
        if count < 2 {
            return;
        }
        let fork_blocks = self.forks().borrow().fork(key.fork).blocks.unwrap_or(0);
        let count = count.saturating_mul(DISTANCE);
        let runs = self.ahead.borrow_mut().begin(key, count, fork_blocks);
        runs.into_iter().for_each(|keys| self.fetch(keys));
    }

    /// Starts reading what a backend says that it will ask for.
    fn read_announced(self: &Rc<Broker>, key: PageKey, count: u16, announced: &mut VecDeque<PageKey>) {
        let fork_blocks = self.forks().borrow().fork(key.fork).blocks.unwrap_or(0);
        let runs = self.ahead.borrow_mut().begin_wanted(key, count, fork_blocks);
        runs.into_iter().for_each(|keys| self.fetch(keys));
        let end = fork_blocks.min(key.block.saturating_add(u32::from(count)));
        announced.extend((key.block..end).map(|block| key.fork.page(block)));
        announced.drain(..announced.len().saturating_sub(ANNOUNCED_MAX));
    }

    /// Reads pages that follow each other and count as on their way, for the backend that asks for them.
    fn fetch(self: &Rc<Broker>, keys: Vec<PageKey>) {
        READ_AHEAD_PAGES.add(keys.len() as u64);
        let broker = self.clone();
        tokio::task::spawn_local(async move {
            // What the pages will be good for: a copy that has less log would answer with older ones.
            let complete = broker.source().durable();
            let read = broker.source().read_ahead(keys[0], keys.len() as u32, complete).await;
            let pages = read.unwrap_or_else(|error| {
                // Nobody was promised these pages; a backend that asks for one gets the error of its own read.
                tracing::debug!(%error, "page.read_ahead");
                Vec::new()
            });
            broker.ahead.borrow_mut().arrived(&keys, complete, pages);
            broker.arrived.notify_waiters();
        });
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
        BrokerQuestion::ReadAhead { .. } | BrokerQuestion::Topology | BrokerQuestion::Direct(_) => return,
    };
    QUESTIONS.add(at, 1);
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use units::Epoch;

    use super::*;
    use crate::catalog::ForkInfo;
    use crate::fake_node::{Node, copy, on_one_thread};

    /// Every fork has a hundred blocks.
    struct Hundred;

    impl Forks for Hundred {
        fn fork(&self, _: ForkKey) -> ForkInfo {
            ForkInfo {
                blocks: Some(100),
                unlogged: false,
            }
        }

        fn list(&self, _: Option<u32>, _: Option<u32>, _: ForkKey, _: usize) -> Vec<ForkSize> {
            Vec::new()
        }
    }

    #[test]
    fn what_is_read_ahead_comes_from_a_copy_that_has_all_log() {
        let durable = Lsn::from_raw(5000);
        let fork = units::RelationKey {
            tablespace: 1663,
            database: 5,
            relation: 9,
        }
        .fork(0);
        on_one_thread(async {
            let (tell, mut asked) = tokio::sync::mpsc::unbounded_channel();
            let copy = copy("storage-1", Node::Tells(tell)).await;
            let limit = Duration::from_secs(10);
            let (_keep, durable_now) = tokio::sync::watch::channel(durable);
            let source = PageSource::new(
                Epoch::from_raw(7),
                vec![copy],
                Default::default(),
                durable_now,
                limit,
                crate::config::Limits::default().hedge(),
            );
            let broker = Broker::new(
                Rc::new(source),
                Rc::new(RefCell::new(Hundred)),
                Rc::new(Topology::new("instance-1", Default::default())),
                64,
                1,
                |lsn| lsn,
            );
            broker
                .page(fork.page(0), Lsn::from_raw(300), 8)
                .await
                .expect("the node answers");
            let mut both = [asked.recv().await.unwrap(), asked.recv().await.unwrap()];
            both.sort_unstable();
            assert_eq!(both, [(0, Lsn::from_raw(300)), (1, durable)]);
        });
    }
}
