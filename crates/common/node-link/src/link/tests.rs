//! A link to a node that the test plays.

use tokio::io::AsyncReadExt;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Notify;
use units::ClusterId;

use super::*;
use crate::caller::Addresses;
use crate::credentials::{Credentials, Secret};
use crate::handshake::{admit, meet};

fn credentials() -> Credentials {
    Credentials {
        cluster: ClusterId::from_bytes([1; 16]),
        secret: Secret::from_bytes([2; 32]),
        name: "test".to_owned(),
    }
}

/// A link to a node that greets and then stands still, with what its events raise; and the node's end of it.
async fn standing_still() -> (NodeLink, Rc<Notify>, TcpStream) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let address = listener.local_addr().expect("it is bound").to_string();
    let happened = Rc::new(Notify::new());
    let notify = happened.clone();
    let caller = Caller {
        credentials: credentials(),
        addresses: Addresses::default(),
    };
    let link = NodeLink::start(&caller, "storage-1", &address, Rc::default(), move |_| {
        notify.notify_one()
    });
    let (mut stream, _) = listener.accept().await.expect("the link connects");
    meet(&mut stream, &credentials()).await.expect("a greeting");
    admit(&mut stream).await.expect("it listens");
    happened.notified().await;
    (link, happened, stream)
}

fn on_one_thread(test: impl Future<Output = ()>) {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let runtime = runtime.enable_all().build().expect("a runtime");
    tokio::task::LocalSet::new().block_on(&runtime, test);
}

const SHORT: Duration = Duration::from_millis(50);

#[test]
fn a_link_ends_with_its_last_handle_although_the_node_takes_nothing() {
    on_one_thread(async {
        let (link, happened, _stream) = standing_still().await;
        // More than the sockets take.
        let piece = Bytes::from(vec![0; 1 << 20]);
        for _ in 0..64 {
            assert!(link.post_frame([piece.clone(), Bytes::new()]));
        }
        tokio::time::sleep(SHORT).await;
        drop(link);
        tokio::time::sleep(SHORT).await;
        assert_eq!(Rc::strong_count(&happened), 1, "the link's task lives on");
    });
}

#[test]
fn messages_of_any_length_arrive_whole_and_in_their_order() {
    on_one_thread(async {
        let (link, _happened, mut stream) = standing_still().await;
        let lengths = [
            5,
            SHARED_BYTES_MIN - 1,
            SHARED_BYTES_MIN,
            1 << 20,
            0,
            3,
            2 * WRITE_BYTES,
            7,
        ];
        let parts: Vec<Bytes> = (0..).zip(lengths).map(|(at, length)| vec![at; length].into()).collect();
        for frame in parts.as_chunks::<2>().0 {
            assert!(link.post_frame(frame.clone()));
        }
        let expected = parts.concat();
        let mut arrived = vec![0; expected.len()];
        stream.read_exact(&mut arrived).await.expect("the link sends");
        assert!(arrived == expected);
    });
}

#[test]
fn a_link_pings_and_reconnects_once_the_node_is_silent() {
    on_one_thread(async {
        let (link, happened, mut stream) = standing_still().await;
        let listener = TcpListener::bind(stream.local_addr().unwrap()).await.unwrap();
        stream.read_exact(&mut [0; PING.len()]).await.expect("a ping");
        stream.write_all(PING).await.unwrap();
        let mut unanswered = Vec::new();
        stream.read_to_end(&mut unanswered).await.expect("the link gives up");
        assert_eq!(unanswered, PING);
        happened.notified().await;
        assert!(!link.is_connected());
        listener.accept().await.expect("the link reconnects");
    });
}

#[test]
fn a_call_is_in_flight_until_its_connection_ends() {
    on_one_thread(async {
        let (link, happened, stream) = standing_still().await;
        let call = tokio::time::timeout(SHORT, link.call(Request::Status));
        assert!(call.await.is_err(), "nobody answers");
        assert_eq!(link.in_flight(), 1, "the caller gave up, the node did not");
        drop(stream);
        happened.notified().await;
        assert_eq!(link.in_flight(), 0);
    });
}
