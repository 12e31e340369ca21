//! A client in `eu` and a server in `us`. The regions share the cluster ID and the host names, so only their authorities differ.

use std::sync::{Arc, Mutex};

use super::*;

struct Regions {
    pair: Pair,
    /// What the server knows about `eu`.
    eu: Arc<Mutex<Option<PeerRegion>>>,
    /// What the client knows about `us`.
    us: PeerRegion,
}

impl Regions {
    async fn new() -> Regions {
        let (pair, foreign) = (Pair::new().await, Authority::generate("0123").unwrap());
        pair.install(CLIENT, &foreign, SystemTime::now());
        let address = ("127.0.0.1".to_owned(), pair.port.local_addr().unwrap().port());
        let peer = |own_region: &str, authority: &Authority, host: &str| PeerRegion {
            own_region: own_region.to_owned(),
            cluster: "0123".to_owned(),
            trusted: authority.certificate().to_owned(),
            hosts: [(host.to_owned(), address.clone())].into(),
            shared_clusters: [None].into(),
        };
        Regions {
            eu: Arc::new(Some(peer("us", &foreign, CLIENT)).into()),
            us: peer("eu", &pair.authority, SERVER),
            pair,
        }
    }

    /// It also knows a third region, `ap`.
    fn server(&self, service: &Service) -> HostLink {
        let (eu, third) = (self.eu.clone(), Authority::generate("0123").unwrap());
        self.pair
            .link(SERVER, Role::serving(service))
            .with_regions(move |name| {
                let (eu, trusted) = (eu.lock().unwrap().clone(), third.certificate().to_owned());
                Ok(if name == "ap" {
                    eu.map(|eu| PeerRegion { trusted, ..eu })
                } else {
                    eu
                })
            })
    }

    async fn connect(&self, role: Role, service: &Service) -> [io::Result<Stream>; 2] {
        let us = self.us.clone();
        let client = self.pair.link(CLIENT, role).with_regions(move |_| Ok(Some(us.clone())));
        let accept = async {
            let (route, socket) = self.pair.incoming().await;
            self.server(service).accept(socket, route).await
        };
        tokio::join!(client.dial_region("us", service), accept).into()
    }

    /// Tries every role with every service, and lists those that connect.
    async fn permitted(&self) -> String {
        let services = [
            ("storage", self.pair.route.service.clone()),
            ("main", Service::Proxy { cluster: None }),
            (
                "clone",
                Service::Proxy {
                    cluster: Some("clone".to_owned()),
                },
            ),
            (
                "global",
                Service::Global {
                    database: "1".to_owned(),
                },
            ),
            ("region", Service::Region),
            ("tunnel", Service::Tunnel),
            ("heartbeat", Service::Heartbeat),
        ];
        let mut permitted = Vec::new();
        for role in Role::ALL {
            for (name, service) in &services {
                let [_, accepted] = self.connect(role, service).await;
                permitted.extend(accepted.map(|_| format!("{role}:{name}")));
            }
        }
        permitted.join(" ")
    }
}

#[test]
fn a_route_within_a_region_names_none() {
    let route = serde_json::to_string(&Route::to(Service::Tunnel)).unwrap();
    assert_eq!(route, r#"{"versions":{"min":1,"max":1},"service":"tunnel"}"#);
}

#[tokio::test]
async fn a_certificate_is_valid_only_for_its_own_region() {
    let mut regions = Regions::new().await;
    let service = regions.pair.route.service.clone();
    let ends = regions.connect(Role::Instance, &service).await;
    assert_eq!(ends.map(|end| end.unwrap().peer.host), ["us/host-2", "eu/host-1"]);

    both_sides_say(
        regions.pair.connect_to(regions.server(&service)).await,
        "another cluster",
    );
    regions.us.own_region = "ap".to_owned();
    both_sides_say(regions.connect(Role::Instance, &service).await, "another cluster");

    // The client's own files trust the server's authority, which must not count for another region.
    regions.us.own_region = "eu".to_owned();
    regions.us.trusted = Authority::generate("0123").unwrap().certificate().to_owned();
    both_sides_say(regions.connect(Role::Instance, &service).await, "another cluster");

    let regions = Regions::new().await;
    regions.pair.install(CLIENT, &regions.pair.authority, SystemTime::now());
    both_sides_say(regions.connect(Role::Instance, &service).await, "another cluster");
}

#[tokio::test]
async fn another_region_gets_only_what_it_needs() {
    let regions = Regions::new().await;
    assert_eq!(
        regions.permitted().await,
        "agent:region instance:storage instance:global proxy:main"
    );
    regions.eu.lock().unwrap().as_mut().unwrap().shared_clusters.clear();
    assert_eq!(regions.permitted().await, "agent:region instance:global");
    regions.eu.lock().unwrap().as_mut().unwrap().hosts.clear();
    assert_eq!(regions.permitted().await, "agent:region");
    regions.eu.lock().unwrap().take();
    assert_eq!(regions.permitted().await, "");
}

#[tokio::test]
async fn a_storage_connection_only_reads_and_ends_with_the_peering() {
    let regions = Regions::new().await;
    let service = &regions.pair.route.service;
    let [_client, accepted] = regions.connect(Role::Instance, service).await.map(Result::unwrap);
    assert!(!accepted.peer().may_send(&Request::Scrub) && !accepted.peer().may_send(&Request::Status));
    let revocation = regions.server(service).revocation(&accepted);
    regions.eu.lock().unwrap().take();
    assert_eq!(revocation.await, Refusal::NotPeer("eu".to_owned()));
}

#[tokio::test]
async fn a_region_is_reached_past_a_silent_host() {
    let (mut regions, silent) = (Regions::new().await, TcpListener::bind("127.0.0.1:0").await.unwrap());
    let address = ("127.0.0.1".to_owned(), silent.local_addr().unwrap().port());
    regions.us.hosts.insert("host-3".to_owned(), address);
    while tokio::time::timeout(Duration::from_millis(10), silent.accept())
        .await
        .is_err()
    {
        assert!(
            regions
                .connect(Role::Agent, &Service::Region)
                .await
                .iter()
                .all(Result::is_ok)
        );
    }
}
