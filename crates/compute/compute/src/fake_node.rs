//! Storage nodes as tests need them: real connections, made-up answers.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use node_link::keepalive::{PING, take_pings};
use node_link::{Addresses, Caller, Credentials, Secret, handshake};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, watch};
use units::{ClusterId, Epoch, ForkKey, GroupId, Lsn, Page, RelationKey, SegmentId, SegmentKind, Zone};
use wire_format::frame::encode_response;
use wire_format::scan::ScanContext;
use wire_format::{CatalogEntry, CatalogKey, Member, Refusal, Request, Response};

use crate::config::Limits;
use crate::latency::Hedge;
use crate::pages::{PageSource, ReadCopy, ReadSettings, ReadState};
use crate::read_links::ReadLinks;

pub(crate) const DURABLE: Lsn = Lsn::from_raw(5000);
pub(crate) const FORK: ForkKey = ForkKey {
    relation: RelationKey {
        tablespace: 1663,
        database: 5,
        relation: 0,
    },
    fork: 0,
};
const SEGMENT: SegmentId = SegmentId::from_bytes([3; 16]);

/// How a node answers reads.
pub(crate) enum Node {
    /// With zeroed pages; and it tells what was asked for.
    Tells(mpsc::UnboundedSender<(u32, Lsn)>),
    /// Not at all: it hangs once it has greeted.
    Hangs,
    /// That it does not have the segment.
    Refuses,
    /// So many times that it waits for a backup, then with a zeroed page.
    Fetches(Cell<u32>),
    /// With these forks, of ten blocks each, one in each answer.
    HasForks(Vec<ForkKey>),
    /// With the function's response to the number of pages and the context of a scan.
    Scans(Box<ScanResponder>),
    /// By closing the connection, as at a request that it does not know.
    Closes,
}

type ScanResponder = dyn Fn(u32, &ScanContext) -> Response;

impl Node {
    fn answer(&self, request: &Request) -> Option<Response> {
        match (self, request) {
            (Node::Hangs, _) => None,
            (Node::Refuses, _) => Some(Response::Refused(Refusal::UnknownSegment { segment: SEGMENT })),
            (Node::Fetches(refusals), _) => Some(match refusals.replace(refusals.get().saturating_sub(1)) {
                0 => Response::Pages(vec![Page::zeroed().into()]),
                _ => Response::Refused(Refusal::NotFetched {
                    what: "s3://b".to_owned(),
                }),
            }),
            (
                Node::Tells(asked),
                Request::ReadPages {
                    first, count, needed, ..
                },
            ) => {
                asked.send((first.block, needed.lsn)).expect("the test listens");
                Some(Response::Pages(vec![Page::zeroed().into(); *count as usize]))
            }
            (Node::Tells(asked), Request::ReadPageList { pages, needed, .. }) => {
                asked.send((pages[0].block, needed.lsn)).expect("the test listens");
                Some(Response::Pages(vec![Page::zeroed().into(); pages.len()]))
            }
            (Node::HasForks(forks), Request::ScanCatalog { after, .. }) => {
                let keys = forks.iter().map(|fork| CatalogKey::ForkBlocks(*fork));
                let next = keys.filter(|key| after.as_ref().is_none_or(|after| after < key)).min();
                let entry = |key| CatalogEntry {
                    key,
                    lsn: Lsn::from_raw(1),
                    value: Some(bytes::Bytes::copy_from_slice(&10_u32.to_le_bytes())),
                };
                Some(Response::Catalog(next.map(entry).into_iter().collect()))
            }
            (Node::Scans(respond), Request::ScanPages { count, context, .. }) => Some(respond(*count, context)),
            (_, other) => panic!("the test is about something else: {other:?}"),
        }
    }
}

/// Runs a test on one thread, as everything of the instance runs.
pub(crate) fn on_one_thread(test: impl Future<Output = ()>) {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let runtime = runtime.enable_all().build().expect("a runtime");
    tokio::task::LocalSet::new().block_on(&runtime, test);
}

/// A connected copy on a new node.
pub(crate) async fn copy(name: &str, node: Node) -> Rc<ReadCopy> {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let address = listener.local_addr().expect("it is bound").to_string();
    tokio::task::spawn_local(async move {
        let node = Rc::new(node);
        while let Ok((stream, _)) = listener.accept().await {
            tokio::task::spawn_local(serve(stream, node.clone()));
        }
    });
    let member = Member {
        segment: SEGMENT,
        node: name.to_owned(),
        address,
        zone: Zone::A,
        kind: SegmentKind::Full,
    };
    let copy = ReadLinks::new(&caller()).copy(GroupId::LEAD, &member);
    while !copy.link.is_connected() {
        tokio::task::yield_now().await;
    }
    copy
}

fn caller() -> Caller {
    Caller {
        credentials: credentials(),
        addresses: Addresses::default(),
    }
}

/// A source in epoch 7 whose reads may take `limit`, with the sender of its durable LSN, which is [`DURABLE`].
pub(crate) fn source(copies: &[Rc<ReadCopy>], limit: Duration) -> (Rc<PageSource>, watch::Sender<Lsn>) {
    source_hedged(copies, limit, Limits::default().hedge())
}

pub(crate) fn source_hedged(
    copies: &[Rc<ReadCopy>],
    limit: Duration,
    hedge: Hedge,
) -> (Rc<PageSource>, watch::Sender<Lsn>) {
    let (sender, durable) = watch::channel(DURABLE);
    let settings = ReadSettings {
        limit,
        hedge,
        ..ReadSettings::new(&caller(), &Limits::default())
    };
    let state = ReadState::new(Epoch::from_raw(7), Default::default(), durable, settings);
    (PageSource::new(state, copies.to_vec()), sender)
}

async fn serve(mut stream: TcpStream, node: Rc<Node>) {
    stream.set_nodelay(true).expect("a connection");
    handshake::meet(&mut stream, &credentials()).await.expect("a greeting");
    handshake::admit(&mut stream).await.expect("it listens");
    let mut buffer = bytes::BytesMut::new();
    loop {
        if take_pings(&mut buffer) {
            stream.write_all(PING).await.expect("the instance reads");
        }
        if let Some((number, request)) = handshake::take_request(&mut buffer).expect("a request") {
            if matches!(*node, Node::Closes) {
                return;
            }
            let Some(response) = node.answer(&request) else {
                continue;
            };
            for part in encode_response(number, &response) {
                stream.write_all(&part).await.expect("the instance reads");
            }
        } else if stream.read_buf(&mut buffer).await.expect("the instance sends") == 0 {
            return;
        }
    }
}

fn credentials() -> Credentials {
    Credentials {
        cluster: ClusterId::from_bytes([1; 16]),
        secret: Secret::from_bytes([2; 32]),
        name: "test".to_owned(),
    }
}
