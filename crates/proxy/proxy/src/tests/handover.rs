//! Clients that their backends ask for.

use std::io::IoSliceMut;
use std::mem::MaybeUninit;
use std::path::PathBuf;

use rustix::net::{RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, recvmsg};
use tokio::io::Interest;
use tokio::net::UnixStream;
use wire_format::handover::{Call, Ends, Handover, NO, YES};

use crate::handover::Handovers;
use crate::pool::Pools;
use crate::slots::Limits;

use super::*;

/// An endpoint that listens for backends, and its socket.
struct Handing {
    instances: Instances,
    handovers: Arc<Handovers>,
}

impl Handing {
    async fn open(name: &str) -> Handing {
        let endpoint = Handing {
            instances: Instances::new(name),
            handovers: Arc::default(),
        };
        let (serving, socket) = (endpoint.handovers.clone(), endpoint.socket());
        tokio::spawn(async move { serving.serve(&socket).await });
        while !endpoint.socket().exists() {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        endpoint
    }

    /// What serves its clients, one writer after the other.
    fn endpoint(&self, writer: watch::Receiver<Option<Instance>>) -> Arc<Endpoint> {
        Arc::new(Endpoint {
            port: 0,
            peers: super::no_peers(),
            shutdown: crate::Shutdown::new(String::new()),
            access: Arc::default(),
            is_of_db_proxy: false,
            logins: crate::logins::Logins::new(100),
            protocol: crate::Protocol::Postgresql,
            writer,
            spread: None,
            postmasters: Postmasters::new(self.instances.0.clone()),
            handovers: self.handovers.clone(),
            pools: Some(Arc::new(Pools::new(Limits {
                all: 9,
                reserve: 0,
                of_role: 9,
                of_database: 9,
                moves_always: false,
            }))),
            wait: Duration::from_secs(10),
            asking: Arc::default(),
            demand: Arc::default(),
            hold: Duration::from_secs(10),
            encrypts: AtomicBool::new(false),
            declines_until: Default::default(),
            connection_ids: Arc::default(),
            doorway: Default::default(),
            line: Default::default(),
        })
    }

    fn socket(&self) -> PathBuf {
        self.instances.0.join("endpoint.sock")
    }

    /// Asks as a backend does, on a connection that stays open with what is returned.
    async fn ask(&self, handover: Handover) -> (UnixStream, u8, Option<TcpStream>) {
        let mut stream = UnixStream::connect(self.socket()).await.expect("it listens");
        stream
            .write_all(Call::Handover(handover).to_string().as_bytes())
            .await
            .expect("it reads");
        let receive = || {
            let mut answer = [0];
            let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(2))];
            let mut attached = RecvAncillaryBuffer::new(&mut space);
            let slices = &mut [IoSliceMut::new(&mut answer)];
            recvmsg(&stream, slices, &mut attached, RecvFlags::CMSG_CLOEXEC)?;
            let socket = attached.drain().find_map(|message| match message {
                RecvAncillaryMessage::ScmRights(mut sockets) => sockets.next(),
                _ => None,
            });
            Ok((answer[0], socket))
        };
        let (answer, socket) = stream.async_io(Interest::READABLE, receive).await.expect("an answer");
        let socket = socket.map(|socket| TcpStream::from_std(socket.into()).expect("a client's socket"));
        (stream, answer, socket)
    }
}

/// A client that said its first message, the backend's side, and what the backend would ask now.
struct Connected {
    client: TcpStream,
    server: TcpStream,
    asking: Handover,
    told: watch::Sender<Option<Instance>>,
    serving: JoinHandle<Result<(), StartupError>>,
}

async fn connected(endpoint: &Handing) -> Connected {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let (told, known) = watch::channel(writer("instance-1", &listener));
    let (client, serving) = client(&endpoint.endpoint(known), true).await;
    let server = accept(&listener, &startup()).await;
    let asking = Handover {
        ends: Ends {
            endpoint: server.peer_addr().expect("the proxy's end"),
            server_port: server.local_addr().expect("its own").port(),
        },
        key: 1,
        room: 100,
        reserve: 3,
        is_superuser: true,
        sent: 0,
        received: startup().len() as u64,
    };
    Connected {
        client,
        server,
        asking,
        told,
        serving,
    }
}

async fn says(from: &mut TcpStream, text: &[u8], to: &mut TcpStream) {
    from.write_all(text).await.expect("a listener");
    let mut got = vec![0; text.len()];
    to.read_exact(&mut got).await.expect("what was said");
    assert_eq!(got, text);
}

async fn ends(stream: &mut TcpStream) {
    let read = tokio::time::timeout(Duration::from_secs(10), stream.read(&mut [0])).await;
    assert_eq!(read.expect("in time").expect("an end"), 0);
}

/// Let in without a word (`trust`), or after a password.
#[tokio::test]
async fn a_backend_gets_its_client_and_the_proxy_lets_go_when_it_ends() {
    let endpoint = Handing::open("given").await;
    for with_password in [false, true] {
        let mut at = connected(&endpoint).await;
        if with_password {
            says(&mut at.server, b"password?", &mut at.client).await;
            says(&mut at.client, b"secret", &mut at.server).await;
            at.asking.sent += 9;
            at.asking.received += 6;
        }
        let (backend, answer, socket) = endpoint.ask(at.asking).await;
        assert_eq!(answer, YES);
        let mut direct = socket.expect("it comes with the answer");
        ends(&mut at.server).await;
        says(&mut direct, b"welcome", &mut at.client).await;
        says(&mut at.client, b"query", &mut direct).await;
        drop(direct);
        drop(backend);
        ends(&mut at.client).await;
        at.serving.await.expect("no panic").expect("a clean end");
    }
}

#[tokio::test]
async fn a_client_is_cut_when_the_writer_is_replaced_though_the_backend_has_it() {
    let endpoint = Handing::open("cut").await;
    let mut at = connected(&endpoint).await;
    let (_backend, answer, direct) = endpoint.ask(at.asking).await;
    assert!(answer == YES && direct.is_some());
    let other = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    at.told.send_replace(writer("instance-2", &other));
    ends(&mut at.client).await;
    at.serving.await.expect("no panic").expect("a clean end");
}

/// Bytes on their way would get lost, or come out of order.
#[tokio::test]
async fn a_client_with_bytes_on_their_way_stays() {
    let endpoint = Handing::open("busy").await;
    let mut at = connected(&endpoint).await;
    says(&mut at.server, b"password?", &mut at.client).await;
    says(&mut at.client, b"secret and more", &mut at.server).await;
    at.asking.sent += 9;
    at.asking.received += 6;
    let (_backend, answer, socket) = endpoint.ask(at.asking).await;
    assert!(answer == NO && socket.is_none());
    says(&mut at.server, b"welcome", &mut at.client).await;
    says(&mut at.client, b"query", &mut at.server).await;
    // More than was ever sent: the backend cannot be of this connection.
    at.asking.received += 14;
    at.asking.sent = 1000;
    let (_backend, answer, _) = endpoint.ask(at.asking).await;
    assert_eq!(answer, NO);
    says(&mut at.server, b"row", &mut at.client).await;
}

#[tokio::test]
async fn who_did_not_come_through_the_endpoint_is_not_given() {
    let endpoint = Handing::open("direct").await;
    let nobody = Handover {
        ends: Ends {
            endpoint: "127.0.0.1:1".parse().expect("an address"),
            server_port: 2,
        },
        key: 1,
        room: 100,
        reserve: 3,
        is_superuser: true,
        sent: 0,
        received: 16,
    };
    assert_eq!(endpoint.ask(nobody).await.1, NO);
    // What nobody understands ends the connection, and nothing else.
    let mut stream = UnixStream::connect(endpoint.socket()).await.expect("it listens");
    stream.write_all(&[b'x'; 1000]).await.expect("it reads");
    let read = stream.read(&mut [0]).await;
    assert!(matches!(read, Ok(0) | Err(_)), "{read:?}");
    assert_eq!(endpoint.ask(nobody).await.1, NO);
}
