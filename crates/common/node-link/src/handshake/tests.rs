use tokio::net::TcpListener;
use units::ClusterId;
use wire_format::frame::encode_greeting;

use super::*;
use crate::credentials::Secret;

const SECRET: [u8; 32] = *b"what only this cluster may know!";

fn credentials(name: &str, cluster: u8, secret: [u8; 32]) -> Credentials {
    Credentials {
        cluster: ClusterId::from_bytes([cluster; 16]),
        secret: Secret::from_bytes(secret),
        name: name.to_owned(),
    }
}

fn caller() -> Credentials {
    credentials("instance-1", 1, SECRET)
}

fn node() -> Credentials {
    credentials("storage-1", 1, SECRET)
}

/// Both ends of one connection: the caller's, and whoever listens.
async fn connected() -> (TcpStream, TcpStream) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let address = listener.local_addr().expect("it is bound");
    let (caller, accepted) = tokio::join!(TcpStream::connect(address), listener.accept());
    (caller.expect("it listens"), accepted.expect("a caller").0)
}

async fn met(caller: &Credentials, node: &Credentials) -> (io::Result<String>, io::Result<String>) {
    let (mut near, mut far) = connected().await;
    let meeting = async move {
        let name = meet(&mut far, node).await?;
        admit(&mut far).await?;
        Ok(name)
    };
    let greeting = async move { greet(&mut near, caller).await };
    tokio::join!(greeting, meeting)
}

fn is_refused<T: std::fmt::Debug>(outcome: io::Result<T>, because: &str) {
    let error = outcome.expect_err("it is refused");
    assert_eq!(error.kind(), io::ErrorKind::PermissionDenied);
    assert!(error.to_string().contains(because), "{error}");
}

#[tokio::test]
async fn who_knows_the_secret_is_welcome_and_each_hears_the_others_name() {
    let (greeted, welcomed) = met(&caller(), &node()).await;
    assert_eq!(greeted.unwrap(), "storage-1");
    assert_eq!(welcomed.unwrap(), "instance-1");
}

#[tokio::test]
async fn another_secret_and_another_cluster_are_refused_by_the_caller() {
    for stranger in [
        credentials("storage-1", 1, [9; 32]),
        credentials("storage-1", 9, SECRET),
    ] {
        let (greeted, welcomed) = met(&caller(), &stranger).await;
        is_refused(greeted, "does not know this cluster's secret");
        assert!(welcomed.is_err(), "the caller proves nothing to it");
    }
}

/// A caller that speaks the protocol and says as its proof what `proof` makes of the node's answer.
async fn proving(proof: impl FnOnce([u8; 32]) -> [u8; 32]) -> (HelloAnswer, io::Result<String>) {
    let (mut near, mut far) = connected().await;
    let calling = async move {
        let hello = Hello {
            version: PROTOCOL_VERSION,
            nonce: [5; 32],
            name: "instance-1".to_owned(),
        };
        say(&mut near, encode_greeting(&hello)).await.unwrap();
        let HelloAnswer::Proof { proof: nodes, .. } = answer(&mut near).await.unwrap() else {
            panic!("the node proves who it is")
        };
        let proof = HelloProof { proof: proof(nodes) };
        say(&mut near, encode_greeting(&proof)).await.unwrap();
        answer(&mut near).await.unwrap()
    };
    let node = node();
    tokio::join!(calling, meet(&mut far, &node))
}

#[tokio::test]
async fn a_caller_without_the_secret_is_refused_whatever_it_says() {
    // The proof that the node gave a moment ago, to another caller with the same nonce.
    let (mut near, mut far) = connected().await;
    let node = node();
    let earlier = async move {
        let hello = Hello {
            version: PROTOCOL_VERSION,
            nonce: [5; 32],
            name: "instance-1".to_owned(),
        };
        say(&mut near, encode_greeting(&hello)).await.unwrap();
        match answer(&mut near).await.unwrap() {
            HelloAnswer::Proof { proof, .. } => proof,
            other => panic!("{other:?}"),
        }
    };
    let (replayed, _) = tokio::join!(earlier, meet(&mut far, &node));
    let reflected = proving(|nodes| nodes).await;
    let replayed = proving(|_| replayed).await;
    let guessed = proving(|_| [0; 32]).await;
    for (answered, met) in [reflected, replayed, guessed] {
        assert!(matches!(answered, HelloAnswer::Refused { .. }), "{answered:?}");
        is_refused(met, "does not know this cluster's secret");
    }
}

/// Whoever has the port of a node that is down passes everything on to a node that is up.
#[tokio::test]
async fn nobody_stands_between_a_caller_and_a_node() {
    let (mut caller_end, mut from_caller) = connected().await;
    let (mut to_node, mut node_end) = connected().await;
    let passing = tokio::spawn(async move { tokio::io::copy_bidirectional(&mut from_caller, &mut to_node).await });
    let (caller, node) = (caller(), node());
    let meeting = async move { meet(&mut node_end, &node).await };
    let greeting = async move { greet(&mut caller_end, &caller).await };
    let (greeted, welcomed) = tokio::join!(greeting, meeting);
    is_refused(greeted, "does not know this cluster's secret");
    assert!(welcomed.is_err());
    passing.abort();
}

/// What a stranger gets who listens on the port of a node: nothing that depends on the secret until it has proved to know it.
#[tokio::test]
async fn who_only_listens_learns_nothing() {
    let mut heard = Vec::new();
    for secret in [SECRET, [9; 32]] {
        let (mut near, mut far) = connected().await;
        let caller = credentials("instance-1", 1, secret);
        let greeting = async move { greet(&mut near, &caller).await };
        let listening = async move {
            let hello = decode_hello(hear(&mut far).await.unwrap()).unwrap();
            // An answer as good as any without the secret; then everything until the caller has gone.
            let answer = HelloAnswer::Proof {
                nonce: hello.nonce,
                name: "storage-1".to_owned(),
                proof: [0; 32],
            };
            say(&mut far, encode_greeting(&answer)).await.unwrap();
            let mut more = Vec::new();
            far.read_to_end(&mut more).await.unwrap();
            (hello, more)
        };
        let (greeted, (hello, more)) = tokio::join!(greeting, listening);
        is_refused(greeted, "does not know this cluster's secret");
        assert!(more.is_empty(), "nothing follows a wrong proof");
        assert_eq!((hello.version, hello.name.as_str()), (PROTOCOL_VERSION, "instance-1"));
        assert_ne!(hello.nonce, secret);
        heard.push(hello.nonce);
    }
    assert_ne!(heard[0], heard[1], "each connection has a nonce of its own");
}

#[tokio::test]
async fn another_version_is_told_which_versions_met_and_what_to_do() {
    // A caller of version 7 begins with the version, the cluster and the secret.
    let (mut near, mut far) = connected().await;
    let head = [&[7][..], &[1; 48], &[10], b"instance-1"].concat();
    let header = [head.len() as u32, head.len() as u32, crc32c::crc32c(&head)];
    near.write_all(&header.map(u32::to_le_bytes).concat()).await.unwrap();
    near.write_all(&head).await.unwrap();
    let node = node();
    let (told, met) = tokio::join!(answer(&mut near), meet(&mut far, &node));
    let HelloAnswer::Refused { reason } = told.unwrap() else {
        panic!("it is refused")
    };
    for word in ["version 7", &format!("version {PROTOCOL_VERSION}"), "borealis down"] {
        assert!(reason.contains(word), "{reason}");
    }
    is_refused(met, "version 7");

    // A node of version 7 reads the version, and answers like this.
    let (mut near, mut far) = connected().await;
    let old = async move {
        hear(&mut far).await.unwrap();
        let reason = "it speaks protocol version 8, this node version 7\n".to_owned();
        refuse(&mut far, reason).await
    };
    let caller = caller();
    let (greeted, _) = tokio::join!(greet(&mut near, &caller), old);
    let text = greeted.unwrap_err().to_string();
    assert!(text.contains("version 7") && text.contains("borealis down"), "{text}");
    assert!(!text.contains('\n'), "a stranger's text goes into a log: {text}");
}

#[tokio::test]
async fn a_stranger_that_says_too_much_is_cut_off() {
    let long = Hello {
        version: PROTOCOL_VERSION,
        nonce: [1; 32],
        name: "x".repeat(HELLO_BYTES_MAX),
    };
    let two = [encode_greeting(&HelloProof { proof: [1; 32] }).concat(), vec![0]].concat();
    for said in [encode_greeting(&long).concat(), two] {
        let (mut near, mut far) = connected().await;
        near.write_all(&said).await.unwrap();
        let error = meet(&mut far, &node()).await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::InvalidData, "{error}");
    }
}

/// The proofs name the addresses, so both ends have to see the same ones, also where a node's socket is one for both kinds.
#[tokio::test]
async fn an_ipv4_caller_meets_a_node_on_an_ipv6_socket() {
    let Ok(listener) = TcpListener::bind("[::ffff:127.0.0.1]:0").await else {
        return test_support::skip("it needs IPv6");
    };
    let port = listener.local_addr().unwrap().port();
    let mut near = TcpStream::connect(("127.0.0.1", port)).await.unwrap();
    let (mut far, from) = listener.accept().await.unwrap();
    assert!(from.is_ipv6());
    let (caller, node) = (caller(), node());
    let welcoming = async {
        meet(&mut far, &node).await?;
        admit(&mut far).await
    };
    let (greeted, welcomed) = tokio::join!(greet(&mut near, &caller), welcoming);
    assert_eq!(greeted.unwrap(), "storage-1");
    welcomed.unwrap();
}
