//! A receiver in another region, whose sockets a gateway passes to the node.

use std::sync::atomic::AtomicBool;
use std::time::SystemTime;

use host_link::{Authority, HostLink, Keys, Members, PeerRegion, Role, Route};
use node_link::compression::Decompressor;
use node_link::{Addresses, Stream};
use wire_format::frame::{decode_fed, encode_fed};
use wire_format::stream::{Command, Update, Window};

use super::*;
use crate::{Sharing, SharingAnswer};

const SHARED: VolumeId = VolumeId::from_bytes([1; 16]);
const PRIVATE: VolumeId = VolumeId::from_bytes([2; 16]);

#[derive(Debug, Default)]
struct Membership {
    is_removed: AtomicBool,
}

impl Sharing for Membership {
    fn is_shared<'a>(&'a self, region: &'a str, volume: VolumeId) -> SharingAnswer<'a> {
        Box::pin(async move { Ok((region, volume) == ("eu", SHARED) && !self.is_removed.load(Ordering::Relaxed)) })
    }
}

/// Puts the node into the region `us`, and returns a caller in `eu`.
async fn peer(folder: &Folder, config: &mut StorageConfig) -> node_link::Caller {
    let (gateway, socket) = (TcpListener::bind("127.0.0.1:0").await.unwrap(), folder.0.join("link"));
    let address = ("127.0.0.1".to_owned(), gateway.local_addr().unwrap().port());
    let link = |own: &str, other: &str, role| {
        let (authority, keys) = (Authority::generate(other).unwrap(), Keys::generate().unwrap());
        let certificates = authority.issue("host-1", &keys.public(), SystemTime::now()).unwrap();
        keys.install(&folder.0.join(other), &certificates).unwrap();
        let region = PeerRegion {
            own_region: own.to_owned(),
            cluster: other.to_owned(),
            trusted: authority.certificate().to_owned(),
            hosts: [("host-1".to_owned(), address.clone())].into(),
            shared_clusters: [None].into(),
        };
        HostLink::new(folder.0.join(own), role, || Ok(Members::new())).with_regions(move |_| Ok(Some(region.clone())))
    };
    config.remote = Some((link("us", "eu", Role::Storage), socket.clone()));
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = gateway.accept().await {
            Route::read(&mut stream)
                .await
                .unwrap()
                .pass(stream, &socket)
                .await
                .unwrap();
        }
    });
    let local = node_link::Caller {
        credentials: config.credentials().unwrap(),
        addresses: Addresses::default(),
    };
    local.for_region(link("eu", "us", Role::Instance), "us", |_| Some("host-1".to_owned()))
}

struct Foreigner {
    stream: Stream,
    buffer: BytesMut,
    decompressor: Decompressor,
}

impl Foreigner {
    async fn ask(caller: &node_link::Caller, request: Request) -> (Foreigner, Response) {
        let mut own = Foreigner {
            stream: caller.connect("storage-1", None).await.unwrap(),
            buffer: BytesMut::new(),
            decompressor: Decompressor::default(),
        };
        own.write(&handshake::request_frame(7, &request).concat()).await;
        loop {
            handshake::read_more(own.stream.duplex(), &mut own.buffer)
                .await
                .unwrap();
            if let Some((_, response)) = handshake::take_response(&mut own.buffer).unwrap() {
                return (own, response);
            }
        }
    }

    async fn write(&mut self, bytes: &[u8]) {
        self.stream.duplex().write_all(bytes).await.unwrap();
        self.stream.duplex().flush().await.unwrap();
    }

    async fn subscribe(&mut self, segment: SegmentId) -> Update {
        self.write(&encode_fed(&Command::Subscribe {
            segment,
            after: Lsn::ZERO,
        }))
        .await;
        self.next().await.unwrap()
    }

    /// The next update that is no heartbeat, or `None` at the end of the connection.
    async fn next(&mut self) -> Option<Update> {
        let began = Instant::now();
        while began.elapsed() < SOON {
            while let Some(frame) = self.decompressor.take_frame(&mut self.buffer).unwrap() {
                let update: Update = decode_fed(frame).unwrap();
                if !update.batches.is_empty() || !update.refusals.is_empty() {
                    return Some(update);
                }
            }
            handshake::read_more(self.stream.duplex(), &mut self.buffer)
                .await
                .ok()?;
        }
        panic!("only heartbeats arrive");
    }
}

#[tokio::test]
async fn a_region_gets_the_durable_batches_of_its_database_and_nothing_else_until_it_is_removed() {
    let (folder, membership) = (Folder::new("streaming"), Arc::new(Membership::default()));
    let mut config = config(&folder.0, 1, &free_address().await);
    config.sharing = Some(membership.clone());
    let eu = peer(&folder, &mut config).await;
    let node = Running::start(config.clone());
    let mut writer = Caller::connect(&config).await;
    let mut private = create(2, &[]);
    if let Request::CreateSegment { volume, .. } = &mut private {
        *volume = PRIVATE;
    }
    for request in [create(1, &[]), private] {
        assert_eq!(writer.ask(request).await, Response::SegmentCreated);
    }
    let first = append(1, 10, Position::ZERO, Position::ZERO);
    for request in [
        Request::OpenStream { volume: PRIVATE },
        Request::TellStanding { segment: segment(2) },
        first.clone(),
    ] {
        let (_, response) = Foreigner::ask(&eu, request).await;
        assert!(
            matches!(response, Response::Refused(Refusal::Malformed { .. })),
            "{response:?}"
        );
    }
    writer.ask(first).await;
    writer.ask(append(1, 20, position(10), position(10))).await;

    let (mut receiver, response) = Foreigner::ask(&eu, Request::OpenStream { volume: SHARED }).await;
    assert_eq!(response, Response::StreamOpened);
    let (path, limit) = (first_path(), Lsn::MAX);
    for command in [
        Command::Follow { path, lead: None },
        Command::Advance(Window {
            limit,
            ..Window::default()
        }),
    ] {
        receiver.write(&encode_fed(&command)).await;
    }
    let unknown = Refusal::UnknownSegment { segment: segment(2) };
    assert_eq!(receiver.subscribe(segment(2)).await.refusals, [(segment(2), unknown)]);
    let ends = |update: Update| Vec::from_iter(update.batches.iter().map(EncodedBatch::position));
    assert_eq!(ends(receiver.subscribe(segment(1)).await), [position(10)]);
    writer.ask(append(1, 30, position(20), position(20))).await;
    assert_eq!(ends(receiver.next().await.unwrap()), [position(20)]);

    membership.is_removed.store(true, Ordering::Relaxed);
    assert_eq!(receiver.next().await, None);
    node.end().unwrap();
}
