//! Two gateways on loopback. The first one forwards a socket to the second one.

use std::io::{Read, Write};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::rc::Rc;
use std::time::{Duration, SystemTime};

use host_link::{Authority, HostLink, Keys, Members, PeerRegion, Role, Service};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream, UnixListener, UnixStream};
use tokio::task::{LocalSet, spawn_local};

use crate::incoming;
use crate::metrics::TUNNELS_OPENED;
use crate::routes::{Routes, Target};
use crate::state::Gateway;

struct Pair {
    folder: PathBuf,
    authority: Authority,
    gateways: [Rc<Gateway>; 2],
    /// The second gateway's address.
    address: SocketAddr,
    /// The daemon behind the second gateway. It also stands for the agent's join socket.
    daemon: UnixListener,
}

impl Pair {
    async fn start(folder: PathBuf) -> Pair {
        let (authority, mut members, mut ports) = (Authority::generate("0123").unwrap(), Members::new(), Vec::new());
        let hosts = ["host-1", "host-2"];
        for host in hosts {
            let (keys, port) = (
                Keys::generate().unwrap(),
                TcpListener::bind("127.0.0.1:0").await.unwrap(),
            );
            let certificates = authority.issue(host, &keys.public(), SystemTime::now()).unwrap();
            keys.install(&folder.join(host), &certificates).unwrap();
            members.insert(
                host.to_owned(),
                ("127.0.0.1".to_owned(), port.local_addr().unwrap().port()),
            );
            ports.push(port);
        }
        let address = ports[1].local_addr().unwrap();
        let gateways = hosts.map(|host| {
            let members = members.clone();
            let link = HostLink::new(folder.join(host), Role::Gateway, move || Ok(members.clone()));
            let link = with_region(link, &authority, address);
            let gateway = Rc::new(Gateway::new(link, folder.join("daemon")));
            spawn_local(incoming::serve(gateway.clone(), ports.remove(0)));
            gateway
        });
        let target = |socket: &str| Target {
            cluster: None,
            socket: socket.to_owned(),
        };
        gateways[0].set_routes(Routes {
            hosts: [hosts[1].to_owned()].into(),
            remote: ["known", "unknown"]
                .map(|name| (folder.join(name), (hosts[1].to_owned(), target(name))))
                .into(),
            ..Routes::default()
        });
        gateways[0].bind_forwards().unwrap();
        gateways[1].set_routes(Routes {
            hosts: [hosts[0].to_owned()].into(),
            local: [(target("known"), folder.join("daemon"))].into(),
            ..Routes::default()
        });
        let daemon = UnixListener::bind(folder.join("daemon")).unwrap();
        Pair {
            folder,
            authority,
            gateways,
            address,
            daemon,
        }
    }

    async fn connect(&self) -> (UnixStream, UnixStream) {
        let client = UnixStream::connect(self.folder.join("known")).await.unwrap();
        (client, self.daemon.accept().await.unwrap().0)
    }
}

/// Every region has the pair's authority, and its hosts are at `address`. The link itself claims to be in `eu`.
fn with_region(link: HostLink, authority: &Authority, address: SocketAddr) -> HostLink {
    let region = PeerRegion {
        own_region: "eu".to_owned(),
        cluster: "0123".to_owned(),
        trusted: authority.certificate().to_owned(),
        hosts: ["host-1", "host-2"]
            .map(|host| (host.to_owned(), (address.ip().to_string(), address.port())))
            .into(),
        shared_clusters: [].into(),
    };
    link.with_regions(move |_| Ok(Some(region.clone())))
}

fn check(name: &str, test: impl AsyncFnOnce(Pair)) {
    let folder = std::env::temp_dir().join(format!("borealis-gateway-{name}-{}", std::process::id()));
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap();
    LocalSet::new().block_on(&runtime, async {
        let test = test(Pair::start(folder.clone()).await);
        tokio::time::timeout(Duration::from_secs(120), test)
            .await
            .expect("the test hangs");
    });
    std::fs::remove_dir_all(folder).unwrap();
}

async fn read_all(socket: &mut UnixStream) -> Vec<u8> {
    let mut bytes = Vec::new();
    socket.read_to_end(&mut bytes).await.unwrap();
    bytes
}

#[test]
fn a_half_closed_client_receives_a_long_answer() {
    check("half", async |pair| {
        let (mut client, mut server) = pair.connect().await;
        client.write_all(b"request").await.unwrap();
        client.shutdown().await.unwrap();
        assert_eq!(read_all(&mut server).await, b"request");
        let answer: Vec<u8> = (0..251).cycle().take(1 << 20).collect();
        let sent = answer.clone();
        spawn_local(async move { server.write_all(&sent).await.unwrap() });
        assert!(read_all(&mut client).await == answer);
    });
}

#[test]
fn tunnels_are_reused_and_leak_nothing_into_the_next_connection() {
    check("reuse", async |pair| {
        for round in 0..50 {
            let (client, mut server) = pair.connect().await;
            drop(client);
            while server.write_all(&[0xff; 10_000]).await.is_ok() {}
            let mut declined = UnixStream::connect(pair.folder.join("unknown")).await.unwrap();
            assert_eq!(read_all(&mut declined).await, b"");
            let (mut client, mut server) = pair.connect().await;
            server.write_u8(round).await.unwrap();
            drop(server);
            assert_eq!(read_all(&mut client).await, [round]);
        }
        // The other tests add a few to the counter.
        assert!(TUNNELS_OPENED.get() < 25);
    });
}

#[test]
fn the_connections_of_a_removed_host_end() {
    check("removed", async |pair| {
        let (mut client, mut server) = pair.connect().await;
        pair.gateways[1].set_routes(Routes::default());
        assert!(read_all(&mut client).await.is_empty() && read_all(&mut server).await.is_empty());
    });
}

#[test]
fn a_lost_socket_is_restored_and_that_of_a_local_daemon_is_kept() {
    check("sockets", async |pair| {
        let path = pair.folder.join("known");
        std::fs::remove_file(&path).unwrap();
        pair.gateways[0].bind_forwards().unwrap();
        pair.connect().await;
        let _moved_here = local_requests::listen(&path).unwrap();
        pair.gateways[0].set_routes(Routes::default());
        assert!(path.exists() && !pair.folder.join("unknown").exists());
    });
}

#[test]
fn members_and_joining_hosts_get_past_silent_strangers() {
    check("strangers", async |pair| {
        pair.gateways[1].handshakes.replace(host_link::Pending::new(8));
        let mut strangers = Vec::new();
        for _ in 0..32 {
            strangers.push(TcpStream::connect(pair.address).await.unwrap());
        }
        pair.connect().await;
        let (address, fingerprint) = (pair.address.to_string(), pair.authority.fingerprint().unwrap());
        let joining = tokio::task::spawn_blocking(move || {
            let mut stream = host_link::join::dial(&address, &fingerprint, Duration::from_secs(60))?;
            stream.write_all(&[7])?;
            let mut answer = Vec::new();
            stream.read_to_end(&mut answer).map(|_| answer)
        });
        let (mut agent, _) = pair.daemon.accept().await.unwrap();
        assert_eq!(agent.read_u8().await.unwrap(), 7);
        agent.write_all(b"welcome").await.unwrap();
        drop(agent);
        assert_eq!(joining.await.unwrap().unwrap(), b"welcome");
    });
}

#[test]
fn a_daemon_reads_the_region_of_a_relayed_connection_first() {
    check("region", async |pair| {
        let global = Service::Global {
            database: "1".to_owned(),
        };
        for (role, service, line) in [
            (Role::Agent, Service::Region, r#""eu""#),
            (Role::Instance, global, r#"{"peer":"eu"}"#),
        ] {
            let link = HostLink::new(pair.folder.join("host-1"), role, || Ok(Members::new()));
            let link = with_region(link, &pair.authority, pair.address);
            let mut unrouted = link.dial("us/host-2", &service).await.unwrap();
            assert!(unrouted.read_u8().await.is_err());

            pair.gateways[1]
                .routes
                .borrow_mut()
                .foreign
                .insert(service.clone(), pair.folder.join("daemon"));
            let mut client = link.dial("us/host-2", &service).await.unwrap();
            client.write_all(b"request").await.unwrap();
            client.shutdown().await.unwrap();
            let (mut daemon, _) = pair.daemon.accept().await.unwrap();
            assert_eq!(read_all(&mut daemon).await, format!("{line}\nrequest").as_bytes());
            daemon.write_u8(7).await.unwrap();
            assert_eq!(client.read_u8().await.unwrap(), 7);
        }
    });
}
