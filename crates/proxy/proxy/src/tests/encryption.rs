//! Who asks for encryption gets PostgreSQL's own answer.

use super::*;

const ASKS: [u8; 8] = [0, 0, 0, 8, 4, 210, 22, 47];

#[tokio::test]
async fn what_is_encrypted_passes_untouched() {
    let instances = Instances::new("encrypted");
    let server = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let (told, known) = watch::channel(writer("instance-1", &server));
    let endpoint = instances.endpoint(known, 100);
    let (mut client, serving) = saying(&endpoint, true, &ASKS).await;
    let mut stream = accept(&server, &ASKS).await;
    stream.write_all(b"S").await.unwrap();
    hears(&mut client, b"S").await;
    for text in [&b"\x16\x03\x01"[..], &startup()] {
        client.write_all(text).await.unwrap();
        hears(&mut stream, text).await;
        stream.write_all(text).await.unwrap();
        hears(&mut client, text).await;
    }
    // A failover cuts it as any other.
    told.send_replace(writer("instance-2", &server));
    assert_eq!(client.read(&mut [0]).await.expect("an end"), 0);
    serving.await.expect("no panic").expect("a clean end");

    told.send_replace(None);
    // Without a writer an error comes at once: a client that was told there is no encryption would go on in plain, or believe it.
    let (mut client, _serving) = saying(&endpoint, true, &ASKS).await;
    let mut error = Vec::new();
    client.read_to_end(&mut error).await.expect("an answer");
    assert!(
        error.starts_with(b"E") && String::from_utf8_lossy(&error).contains("57P03"),
        "{error:?}"
    );
}

#[tokio::test]
async fn who_is_declined_goes_on_in_plain_on_the_same_connection() {
    let instances = Instances::new("declined");
    let server = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let (_told, known) = watch::channel(writer("instance-1", &server));
    let endpoint = instances.endpoint(known, 10_000);
    let (mut client, _serving) = saying(&endpoint, true, &ASKS).await;
    let mut stream = accept(&server, &ASKS).await;
    stream.write_all(b"N").await.unwrap();
    hears(&mut client, b"N").await;
    client.write_all(&startup()).await.unwrap();
    hears(&mut stream, &startup()).await;
    stream.write_all(b"E\0\0\0\x0cC57P03\0\0").await.unwrap();
    // It goes down just then: the client is held until there is another one, and hears of nothing.
    drop(stream);
    let mut stream = accept(&server, &startup()).await;
    stream.write_all(b"ready").await.unwrap();
    hears(&mut client, b"ready").await;
}

#[tokio::test]
async fn without_place_or_writer_the_reason_is_told_in_plain() {
    let instances = Instances::new("told");
    for (has_place, code) in [(false, "53300"), (true, "57P03")] {
        let (_told, known) = watch::channel(None);
        let (mut client, serving) = saying(&instances.endpoint(known, 30), has_place, &ASKS).await;
        hears(&mut client, b"N").await;
        client.write_all(&startup()).await.unwrap();
        let mut error = Vec::new();
        client.read_to_end(&mut error).await.expect("an answer");
        assert!(String::from_utf8_lossy(&error).contains(code), "{error:?}");
        serving.await.expect("no panic").expect("a clean end");
    }
}

/// A `ClientHello` with a body of three bytes, in two records.
const HELLO: &[u8] = b"\x16\x03\x01\0\x02\x01\0\x16\x03\x01\0\x05\0\x03abc";

#[tokio::test]
async fn a_direct_handshake_is_held_and_then_passes_untouched() {
    let instances = Instances::new("direct");
    let (told, known) = watch::channel(None);
    let (mut client, _serving) = saying(&instances.endpoint(known, 10_000), true, HELLO).await;
    let dying = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let server = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    told.send_replace(writer("instance-1", &dying));
    let stream = accept(&dying, HELLO).await;
    drop((dying, stream));
    tokio::time::sleep(Duration::from_millis(20)).await;
    told.send_replace(writer("instance-2", &server));
    let mut stream = accept(&server, HELLO).await;
    stream.write_all(b"\x16 server").await.unwrap();
    hears(&mut client, b"\x16 server").await;
    client.write_all(b"\x17 client").await.unwrap();
    hears(&mut stream, b"\x17 client").await;
}

#[tokio::test]
async fn a_rejected_or_oversized_direct_handshake_is_closed_at_once() {
    let instances = Instances::new("rejected");
    let server = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let (_told, known) = watch::channel(writer("instance-1", &server));
    let endpoint = instances.endpoint(known, 10_000);
    let (mut client, _serving) = saying(&endpoint, true, HELLO).await;
    drop(accept(&server, HELLO).await);
    assert_eq!(client.read(&mut [0]).await.expect("an end"), 0);
    for endless in [b"\x16\x03\x01\xff\xff".to_vec(), b"\x16\x03\x01\0\0".repeat(2001)] {
        let (_client, serving) = saying(&endpoint, true, &endless).await;
        assert!(matches!(serving.await, Ok(Err(StartupError::Length(_)))));
    }
}
