mod encryption;
mod handover;
mod postmaster;

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use metadata_store::message::Instance;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinHandle;

use crate::client::Endpoint;
use crate::postmaster::Postmasters;
use crate::startup::StartupError;

fn startup() -> Vec<u8> {
    let mut message = 16u32.to_be_bytes().to_vec();
    message.extend_from_slice(&(3u32 << 16).to_be_bytes());
    message.extend_from_slice(b"user\0me\0");
    message
}

fn writer(name: &str, listener: &TcpListener) -> Option<Instance> {
    Some(Instance {
        name: name.to_owned(),
        address: listener.local_addr().expect("it listens").to_string(),
    })
}

/// A client and the server side of its connection.
async fn pair() -> (TcpStream, TcpStream) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("it listens");
    let (client, accepted) = tokio::join!(TcpStream::connect(address), listener.accept());
    (client.expect("it listens"), accepted.expect("a client").0)
}

/// The folder of the instances, with what their postmasters write of themselves.
struct Instances(PathBuf);

impl Instances {
    /// Two instances, whose postmaster is this process: it has the ports.
    fn new(name: &str) -> Instances {
        let folder = std::env::temp_dir().join(format!("borealis-{name}-{}", std::process::id()));
        let instances = Instances(folder);
        for name in ["instance-1", "instance-2"] {
            std::fs::create_dir_all(instances.0.join(name).join("data")).expect("a temporary folder");
            instances.tell(name, std::process::id(), "ready   ");
        }
        instances
    }

    fn tell(&self, name: &str, pid: u32, status: &str) {
        let text = format!("{pid}\n/data\n1766220000\n15000\n/sockets\n127.0.0.1\n  1 2\n{status}\n");
        std::fs::write(self.0.join(name).join("data/postmaster.pid"), text).expect("the folder is ours");
    }
}

impl Drop for Instances {
    fn drop(&mut self) {
        std::fs::remove_dir_all(&self.0).expect("it is ours");
    }
}

impl Instances {
    /// An endpoint that holds clients for so many milliseconds while there is no writer.
    fn endpoint(&self, writer: watch::Receiver<Option<Instance>>, hold_ms: u64) -> Arc<Endpoint> {
        Arc::new(Endpoint {
            port: 0,
            peers: no_peers(),
            shutdown: crate::Shutdown::new(String::new()),
            protocol: crate::Protocol::Postgresql,
            writer,
            spread: None,
            postmasters: Postmasters::new(self.0.clone()),
            handovers: Arc::default(),
            pools: None,
            wait: Duration::from_secs(10),
            asking: Arc::default(),
            demand: Arc::default(),
            hold: Duration::from_millis(hold_ms),
            encrypts: AtomicBool::new(false),
            declines_until: Default::default(),
            access: Arc::default(),
            is_of_db_proxy: false,
            logins: crate::logins::Logins::new(100),
            connection_ids: Arc::default(),
            doorway: Default::default(),
            line: Default::default(),
        })
    }
}

fn single_host() -> crate::Network {
    crate::Network {
        topology: watch::channel(None).1,
        regions: watch::channel(None).1,
        dial: Box::new(|_| unreachable!("there is one host")),
        keeper_socket: PathBuf::new(),
        upgrade_marker: PathBuf::new(),
    }
}

fn no_peers() -> Arc<crate::Peers> {
    crate::Peers::new(single_host(), watch::channel(None).1, 0)
}

type Serving = JoinHandle<Result<(), StartupError>>;

/// A client that said this, and the task that serves it.
async fn saying(endpoint: &Arc<Endpoint>, has_place: bool, message: &[u8]) -> (TcpStream, Serving) {
    let (mut client, accepted) = pair().await;
    let endpoint = endpoint.clone();
    let serving = tokio::spawn(async move { endpoint.serve(accepted, has_place).await });
    client.write_all(message).await.expect("the proxy listens");
    (client, serving)
}

/// A client that said its first message, and the task that serves it.
async fn client(endpoint: &Arc<Endpoint>, has_place: bool) -> (TcpStream, Serving) {
    saying(endpoint, has_place, &startup()).await
}

/// The next connection on which this is said. On others the endpoint only looked who is there.
async fn accept(listener: &TcpListener, message: &[u8]) -> TcpStream {
    loop {
        let (mut stream, _) = listener.accept().await.expect("a connection");
        if stream.peek(&mut [0]).await.expect("it is open") != 0 {
            hears(&mut stream, message).await;
            return stream;
        }
    }
}

async fn hears(stream: &mut TcpStream, text: &[u8]) {
    let mut got = vec![0; text.len()];
    let read = tokio::time::timeout(Duration::from_secs(10), stream.read_exact(&mut got)).await;
    read.expect("in time").expect("something is said");
    assert_eq!(got, text);
}

/// Takes a client's first message and answers it.
async fn answer(listener: &TcpListener, text: &[u8]) -> TcpStream {
    let mut stream = accept(listener, &startup()).await;
    stream.write_all(text).await.expect("it listens");
    stream
}

#[tokio::test]
async fn a_client_is_held_until_the_writer_is_there_and_ready() {
    let (told, known) = watch::channel(None);
    let instances = Instances::new("held");
    let (mut client, serving) = client(&instances.endpoint(known, 10_000), true).await;
    tokio::time::sleep(Duration::from_millis(50)).await;
    let server = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    told.send_replace(writer("instance-1", &server));
    drop(answer(&server, b"E\0\0\0\x0cC57P03\0\0").await);
    let mut stream = answer(&server, b"ready").await;
    let mut got = [0; 5];
    client.read_exact(&mut got).await.expect("the answer");
    assert_eq!(&got, b"ready");
    client.write_all(b"query").await.expect("it goes through");
    stream.read_exact(&mut got).await.expect("the query");
    assert_eq!(&got, b"query");
    let other = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    told.send_replace(writer("instance-2", &other));
    assert_eq!(
        client.read(&mut got).await.expect("an end"),
        0,
        "cut when the writer is replaced"
    );
    serving.await.expect("no panic").expect("a clean end");
}

#[tokio::test]
async fn who_finds_no_place_or_no_writer_is_told_so() {
    for (has_place, code) in [(false, "53300"), (true, "57P03")] {
        let (_told, known) = watch::channel(None);
        let instances = Instances::new("refused");
        let (mut client, serving) = client(&instances.endpoint(known, 30), has_place).await;
        let mut error = Vec::new();
        client.read_to_end(&mut error).await.expect("an answer");
        assert!(String::from_utf8_lossy(&error).contains(code), "{error:?}");
        serving.await.expect("no panic").expect("a clean end");
    }
}

/// A writer whose processes are frozen accepts connections and never answers.
#[tokio::test]
async fn a_client_held_by_a_frozen_writer_goes_to_the_next_one() {
    let frozen = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let (told, known) = watch::channel(writer("instance-1", &frozen));
    let instances = Instances::new("frozen");
    let (mut client, serving) = client(&instances.endpoint(known, 10_000), true).await;
    let (_silent, _) = frozen.accept().await.expect("the proxy tries it");
    let next = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    told.send_replace(writer("instance-2", &next));
    drop(answer(&next, b"ready").await);
    let mut got = Vec::new();
    client.read_to_end(&mut got).await.expect("the answer and the end");
    assert_eq!(got, b"ready");
    serving.await.expect("no panic").expect("a clean end");
}

#[tokio::test]
async fn a_client_that_ended_its_own_side_still_gets_the_answer() {
    let server = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let (_told, known) = watch::channel(writer("instance-1", &server));
    let instances = Instances::new("half-closed");
    let (mut client, serving) = client(&instances.endpoint(known, 10_000), true).await;
    let mut stream = answer(&server, b"ready").await;
    let mut got = [0; 5];
    client.read_exact(&mut got).await.expect("the answer");
    client.write_all(b"query").await.expect("it goes through");
    client.shutdown().await.expect("only its own side");
    let mut asked = Vec::new();
    stream.read_to_end(&mut asked).await.expect("the query and its end");
    assert_eq!(asked, b"query");
    stream.write_all(b"rows").await.expect("the client still listens");
    drop(stream);
    let mut rows = Vec::new();
    client.read_to_end(&mut rows).await.expect("the answer and the end");
    assert_eq!(rows, b"rows");
    serving.await.expect("no panic").expect("a clean end");
}

/// A client that never closes must not keep the place of a connection whose server is gone.
#[tokio::test]
async fn a_server_that_ends_ends_the_connection_even_if_the_client_stays() {
    let server = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let (_told, known) = watch::channel(writer("instance-1", &server));
    let instances = Instances::new("ended");
    let (_client, serving) = client(&instances.endpoint(known, 10_000), true).await;
    drop(answer(&server, b"ready").await);
    let ended = tokio::time::timeout(Duration::from_secs(60), serving).await;
    ended.expect("in time").expect("no panic").expect("a clean end");
}

#[tokio::test]
async fn a_held_client_that_leaves_gives_its_place_back() {
    let (_told, known) = watch::channel(None);
    let instances = Instances::new("leaves");
    let (client, serving) = client(&instances.endpoint(known, 600_000), true).await;
    drop(client);
    let ended = tokio::time::timeout(Duration::from_secs(60), serving).await;
    let ended = ended.expect("in time").expect("no panic");
    assert!(matches!(ended, Err(StartupError::Gone)), "{ended:?}");
}

#[tokio::test]
async fn the_last_known_writer_stands_without_the_control_process() {
    let folder = std::env::temp_dir().join(format!("borealis-proxy-{}", std::process::id()));
    std::fs::create_dir_all(&folder).expect("a temporary folder");
    let server = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let file = folder.join("writer");
    crate::writer::remember(&file, &writer("instance-1", &server).expect("a writer")).expect("the folder is ours");
    let free = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = free.local_addr().expect("it listens").to_string();
    drop(free);
    let (stop, stopping) = watch::channel(false);
    let instances = Instances::new("remembered-instances");
    let config = super::ProxyConfig {
        connection_ids: Arc::default(),
        leading_writer: None,
        is_writer_blocked: Default::default(),
        access: Arc::default(),
        demand: Arc::default(),
        polling: crate::Polling::default(),
        backends_max: None,
        role_backends_max: None,
        database_backends_max: None,
        wait_ms_max: 10_000,
        idle_ms_max: 3_000,
        pooling: true,
        moves_always: false,
        listen: address.clone(),
        control_socket: folder.join("nobody.sock"),
        cluster_key: None,
        protocol: crate::Protocol::Postgresql,
        instances: instances.0.clone(),
        connections_max: 1,
        hold_ms_max: 10_000,
        readers_fall_back: true,
        writer_file: Some(file),
        handover_socket: None,
        health_port: None,
    };
    let (additional, incoming) = (watch::channel(Vec::new()).1, tokio::sync::mpsc::channel(1).1);
    let running = tokio::spawn(super::serve(
        config,
        additional,
        single_host(),
        incoming,
        None,
        stopping,
    ));
    let connect = async || loop {
        if let Ok(client) = TcpStream::connect(&address).await {
            return client;
        }
        assert!(!running.is_finished(), "the proxy ended by itself");
        tokio::time::sleep(Duration::from_millis(5)).await;
    };
    let mut client = connect().await;
    client.write_all(&startup()).await.expect("the proxy listens");
    let stream = answer(&server, b"ready").await;
    let mut got = [0; 5];
    client.read_exact(&mut got).await.expect("the answer");
    let mut second = connect().await;
    second.write_all(&startup()).await.expect("the proxy listens");
    let mut error = Vec::new();
    second.read_to_end(&mut error).await.expect("an answer");
    assert!(
        String::from_utf8_lossy(&error).contains("53300"),
        "the one place is taken"
    );
    drop(stream);
    stop.send_replace(true);
    running.await.expect("no panic").expect("a clean end");
    std::fs::remove_dir_all(folder).expect("it is ours");
}
