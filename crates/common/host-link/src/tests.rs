//! Handshakes and refusals on loopback.

mod regions;

use std::io;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, SystemTime};

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use wire_format::Request;

use crate::route::{VERSIONS, Versions};
use crate::*;

const DAY: Duration = Duration::from_secs(24 * 60 * 60);
const CLIENT: &str = "host-1";
const SERVER: &str = "host-2";

/// Two hosts with valid certificates.
struct Pair {
    folder: PathBuf,
    authority: Authority,
    port: TcpListener,
    members: Vec<&'static str>,
    role: Role,
    route: Route,
}

impl Pair {
    async fn new() -> Pair {
        static COUNT: AtomicU32 = AtomicU32::new(0);
        let name = format!(
            "borealis-host-link-{}-{}",
            std::process::id(),
            COUNT.fetch_add(1, Ordering::Relaxed)
        );
        let pair = Pair {
            folder: std::env::temp_dir().join(name),
            authority: Authority::generate("0123").unwrap(),
            port: TcpListener::bind("127.0.0.1:0").await.unwrap(),
            members: vec![CLIENT, SERVER],
            role: Role::Instance,
            route: Route::to(Service::Storage {
                node: "storage-1".to_owned(),
            }),
        };
        for host in [CLIENT, SERVER] {
            pair.install(host, &pair.authority, SystemTime::now());
        }
        pair
    }

    fn install(&self, host: &str, authority: &Authority, now: SystemTime) {
        let keys = Keys::generate().unwrap();
        let mut certificates = authority.issue(host, &keys.public(), now).unwrap();
        certificates.trust(&self.authority);
        keys.install(&self.folder.join(host), &certificates).unwrap();
    }

    fn link(&self, host: &str, role: Role) -> HostLink {
        let address = ("localhost".to_owned(), self.port.local_addr().unwrap().port());
        let members = Members::from_iter(self.members.iter().map(|name| (name.to_string(), address.clone())));
        HostLink::new(self.folder.join(host), role, move || Ok(members.clone()))
    }

    async fn incoming(&self) -> (Route, TcpStream) {
        let (mut socket, _) = self.port.accept().await.unwrap();
        (Route::read(&mut socket).await.unwrap(), socket)
    }

    /// The results of the client and of the server.
    async fn connect_to(&self, server: HostLink) -> [io::Result<Stream>; 2] {
        let client = self.link(CLIENT, self.role);
        let accept = async {
            let (route, socket) = self.incoming().await;
            server.accept(socket, route).await
        };
        tokio::join!(client.dial_route(SERVER, self.route.clone()), accept).into()
    }

    async fn connect(&self) -> [io::Result<Stream>; 2] {
        self.connect_to(self.link(SERVER, Role::Storage)).await
    }

    async fn join(&self, authority: &Authority, server: Role) -> [io::Result<()>; 2] {
        let (address, fingerprint) = (
            self.port.local_addr().unwrap().to_string(),
            authority.fingerprint().unwrap(),
        );
        let dial = tokio::task::spawn_blocking(move || join::dial(&address, &fingerprint, DAY));
        let accepted = join::accept(&self.link(SERVER, server), self.incoming().await.1).await;
        [dial.await.unwrap().map(drop), accepted.map(drop)]
    }
}

impl Drop for Pair {
    fn drop(&mut self) {
        std::fs::remove_dir_all(&self.folder).unwrap();
    }
}

#[track_caller]
fn both_sides_say<T: std::fmt::Debug>(results: [io::Result<T>; 2], reason: &str) {
    for error in results.map(Result::unwrap_err) {
        assert_eq!(error.kind(), io::ErrorKind::PermissionDenied, "{error}");
        assert!(error.to_string().contains(reason), "{error}");
    }
}

#[tokio::test]
async fn a_passed_socket_connects_verified_peers_while_another_is_silent() {
    let pair = Pair::new().await;
    let (path, service) = (pair.folder.join("socket"), &pair.route.service);
    let mut listener = pair.link(SERVER, Role::Storage).listen(&path, service.clone()).unwrap();
    let mut silent = TcpStream::connect(pair.port.local_addr().unwrap()).await.unwrap();
    message::write(&mut silent, &pair.route).await.unwrap();
    let gateway = async {
        for _ in 0..2 {
            let (route, socket) = pair.incoming().await;
            route.pass(socket, &path).await.unwrap();
        }
    };
    let client = pair.link(CLIENT, Role::Backup);
    let mut near = tokio::join!(client.dial(SERVER, service), gateway).0.unwrap();
    let mut far = listener.accept().await;
    assert_eq!((far.peer().host.as_str(), far.peer().role), (CLIENT, Role::Backup));
    near.write_u8(7).await.unwrap();
    near.flush().await.unwrap();
    far.move_to_current_runtime().unwrap();
    assert_eq!(far.read_u8().await.unwrap(), 7);
}

#[tokio::test]
async fn a_certificate_of_another_cluster_is_refused() {
    for host in [CLIENT, SERVER] {
        let pair = Pair::new().await;
        pair.install(host, &pair.authority.successor().unwrap(), SystemTime::now());
        both_sides_say(pair.connect().await, "another cluster");
    }
}

#[tokio::test]
async fn a_certificate_of_another_role_or_host_is_refused() {
    let mut pair = Pair::new().await;
    for server in [pair.link(SERVER, Role::Proxy), pair.link(CLIENT, Role::Storage)] {
        both_sides_say(pair.connect_to(server).await, "another host or role");
    }
    pair.role = Role::Proxy;
    both_sides_say(pair.connect().await, "the role proxy may not connect to a storage node");
    assert!(Role::Agent.may_send(&Request::Scrub));
    assert!(!Role::Backup.may_send(&Request::Scrub) && !Role::Storage.may_send(&Request::Scrub));
}

#[tokio::test]
async fn a_removed_host_is_refused() {
    let mut pair = Pair::new().await;
    pair.members = vec![SERVER];
    both_sides_say(pair.connect().await, "host-1 is not a member");
}

#[tokio::test]
async fn an_expired_certificate_is_refused_and_clock_skew_is_tolerated() {
    let (pair, now) = (Pair::new().await, SystemTime::now());
    for host in [CLIENT, SERVER] {
        for issued_at in [now - 91 * DAY, now + 2 * DAY] {
            assert!(is_renewal_due(issued_at, now));
            pair.install(host, &pair.authority, issued_at);
            both_sides_say(pair.connect().await, "expired");
        }
        assert!(!is_renewal_due(now + DAY / 24, now));
        pair.install(host, &pair.authority, now + DAY / 24);
        assert!(pair.connect().await.iter().all(Result::is_ok));
    }
}

#[tokio::test]
async fn ranges_of_versions_must_overlap() {
    let mut pair = Pair::new().await;
    pair.route.versions = Versions {
        min: VERSIONS.max,
        max: VERSIONS.max + 1,
    };
    assert!(pair.connect().await.iter().all(Result::is_ok));
    pair.route.versions.min += 1;
    both_sides_say(pair.connect().await, "no common protocol version");
}

#[tokio::test]
async fn the_client_notices_an_altered_route() {
    let pair = Pair::new().await;
    let (client, server) = (pair.link(CLIENT, Role::Agent), pair.link(SERVER, Role::Storage));
    let other = Service::Storage {
        node: "storage-2".to_owned(),
    };
    let accept = async { server.accept(pair.incoming().await.1, pair.route.clone()).await };
    let error = tokio::join!(client.dial(SERVER, &other), accept).0.unwrap_err();
    assert_eq!(error.to_string(), Refusal::Misrouted.to_string());
}

#[tokio::test]
async fn a_joining_host_talks_only_to_a_gateway_of_the_pinned_authority() {
    let pair = Pair::new().await;
    assert!(
        pair.join(&pair.authority, Role::Gateway)
            .await
            .iter()
            .all(Result::is_ok)
    );
    assert!(pair.join(&pair.authority, Role::Proxy).await.iter().all(Result::is_err));
    let other = Authority::generate("4567").unwrap();
    both_sides_say(pair.join(&other, Role::Gateway).await, "another cluster");
}
