//! Callers on other hosts, whose sockets a gateway passes to the node.

use std::rc::Rc;
use std::sync::{Arc, Mutex};
use std::time::SystemTime;

use host_link::{Authority, HostLink, Keys, Members, Role, Route};
use node_link::{Addresses, Caller, Distance, Location, NodeLink};
use tokio::net::TcpListener;
use units::{Epoch, SegmentId};
use wire_format::{Request, Response};

use super::{Folder, Running, config, free_address, position, scans, wait_until};

#[tokio::test]
async fn a_remote_caller_is_served_within_its_role_until_its_host_is_removed() {
    let (folder, gateway) = (Folder::new("remote"), TcpListener::bind("127.0.0.1:0").await.unwrap());
    let members = Arc::new(Mutex::new(Members::new()));
    let link_of = |host: &str, role| {
        let members = members.clone();
        HostLink::new(folder.0.join(host), role, move || Ok(members.lock().unwrap().clone()))
    };
    let (mut config, socket) = (config(&folder.0, 1, &free_address().await), folder.0.join("link"));
    config.remote = Some((link_of("host-1", Role::Storage), socket.clone()));
    let node = Running::start(config.clone());
    super::Caller::connect(&config).await;

    // The node is already running when its host gets certificates.
    let authority = Authority::generate(&config.cluster).unwrap();
    for host in ["host-1", "host-2"] {
        let keys = Keys::generate().unwrap();
        let certificates = authority.issue(host, &keys.public(), SystemTime::now()).unwrap();
        keys.install(&folder.0.join(host), &certificates).unwrap();
        let address = ("127.0.0.1".to_owned(), gateway.local_addr().unwrap().port());
        members.lock().unwrap().insert(host.to_owned(), address);
    }
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = gateway.accept().await {
            if let Ok(route) = Route::read(&mut stream).await {
                route.pass(stream, &socket).await.unwrap();
            }
        }
    });
    let connect = async |role| {
        let link = link_of("host-2", role);
        let caller = Caller {
            credentials: config.credentials().unwrap(),
            addresses: Addresses::known_to(move |_| {
                Ok(Location::Remote(link.clone(), "host-1".to_owned(), Distance::OtherZone))
            }),
        };
        let link = NodeLink::start(&caller, &config.name, "", Rc::default(), drop);
        wait_until(|| link.is_connected()).await;
        link
    };
    let scenario = async {
        // This request moves the connection to the journal thread.
        let removal = Request::RemoveSegment {
            segment: SegmentId::from_bytes([1; 16]),
            epoch: Epoch::from_raw(1),
        };
        let refused = connect(Role::Backup).await.call(removal.clone()).await;
        assert!(
            format!("{refused:?}").contains("the role backup may not"),
            "{refused:?}"
        );
        let scan = scans::scan_of(position(10), 0, 1, scans::context(1, 0, &[]));
        for (role, refusal) in [
            (Role::Backup, "may not"),
            (Role::Storage, "may not"),
            (Role::Instance, "UnknownSegment"),
        ] {
            let response = connect(role).await.call(scan.clone()).await;
            assert!(format!("{response:?}").contains(refusal), "{response:?}");
        }
        let instance = connect(Role::Instance).await;
        assert!(!matches!(instance.call(removal).await.unwrap(), Response::Refused(_)));
        assert!(matches!(instance.call(Request::Status).await, Ok(Response::Status(_))));
        assert!(instance.round_trip().is_some());
        members.lock().unwrap().remove("host-2");
        wait_until(|| !instance.is_connected()).await;
    };
    tokio::task::LocalSet::new().run_until(scenario).await;
    node.end().unwrap();
}
