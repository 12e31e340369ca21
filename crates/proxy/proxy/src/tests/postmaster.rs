//! No client's byte goes to an unknown listener that has the writer's port. The unknown listener here is this process: the postmaster is
//! said to be another one.

use std::io::ErrorKind;

use super::*;

#[tokio::test]
async fn only_the_writers_own_postmaster_is_connected_to_once_it_is_ready() {
    let instances = Instances::new("postmaster");
    let postmasters = Postmasters::new(instances.0.clone());
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("it is bound");
    let writer = writer("instance-1", &listener).expect("a writer");
    let connected = async || {
        postmasters
            .connect(&writer, None)
            .await
            .map(drop)
            .map_err(|error| error.kind())
    };
    let (own, other) = (std::process::id(), 1);
    instances.tell("instance-1", other, "ready   ");
    assert_eq!(connected().await, Err(ErrorKind::PermissionDenied));
    instances.tell("instance-1", own, "starting");
    assert_eq!(connected().await, Err(ErrorKind::WouldBlock));
    instances.tell("instance-1", own, "ready   ");
    assert_eq!(connected().await, Ok(()));

    // It ends, and another process takes the port.
    drop(listener);
    assert_eq!(connected().await, Err(ErrorKind::ConnectionRefused));
    instances.tell("instance-1", other, "ready   ");
    let _unknown_listener = TcpListener::bind(address).await.expect("the port is free");
    assert_eq!(connected().await, Err(ErrorKind::PermissionDenied));
    // After an orderly end nothing is left of what the postmaster wrote.
    std::fs::remove_file(instances.0.join("instance-1/data/postmaster.pid")).expect("it is there");
    assert_eq!(connected().await, Err(ErrorKind::PermissionDenied));
}

#[tokio::test]
async fn a_stranger_on_the_writers_port_gets_nothing_of_a_client() {
    let instances = Instances::new("stranger");
    instances.tell("instance-1", 1, "ready   ");
    let unknown_listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let (told, known) = watch::channel(writer("instance-1", &unknown_listener));
    let (mut client, _serving) = client(&instances.endpoint(known, 10_000), true).await;
    for _ in 0..2 {
        let (mut stream, _) = unknown_listener
            .accept()
            .await
            .expect("the endpoint looks who is there");
        let mut got = Vec::new();
        stream.read_to_end(&mut got).await.expect("an end");
        assert!(got.is_empty(), "{got:?}");
    }
    // The client waits for the writer all the same.
    let next = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    told.send_replace(writer("instance-2", &next));
    let _server = answer(&next, b"ready").await;
    let mut got = [0; 5];
    client.read_exact(&mut got).await.expect("the answer");
    assert_eq!(&got, b"ready");
}
