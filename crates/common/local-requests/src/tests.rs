use std::io::{self, ErrorKind, Write};
use std::os::unix::net::UnixStream;
use std::time::Duration;

use super::blocking::Connection;
use super::*;

const LONG: Duration = Duration::from_secs(60);

/// What the blocking and the asynchronous reader make of two messages from this sender.
async fn received(
    limits: Limits,
    sender: impl Fn(UnixStream) -> io::Result<()> + Copy + Send + 'static,
) -> [Result<Vec<u8>, ErrorKind>; 2] {
    let connect = || {
        let (ours, theirs) = UnixStream::pair().unwrap();
        std::thread::spawn(move || sender(theirs));
        ours
    };
    let kind = |result: io::Result<Vec<u8>>| {
        result
            .inspect_err(|error| assert!(!error.to_string().contains("hush")))
            .map_err(|error| error.kind())
    };
    let mut connection = Connection::new(connect(), limits);
    let results = [connection.receive(), connection.receive()].map(kind);
    let stream = connect();
    stream.set_nonblocking(true).unwrap();
    let mut stream = tokio::io::BufReader::new(tokio::net::UnixStream::from_std(stream).unwrap());
    assert_eq!(
        [receive(&mut stream, limits).await, receive(&mut stream, limits).await].map(kind),
        results
    );
    results
}

#[tokio::test]
async fn a_message_ends_with_its_line_or_its_connection_and_within_its_limit() {
    for (sent, expected) in [
        ("[1,2,3]\n[4]", [Ok(vec![1, 2, 3]), Ok(vec![4])]),
        ("[]\n[1,2,34]\n", [Ok(vec![]), Err(ErrorKind::FileTooLarge)]),
        ("[]\n", [Ok(vec![]), Err(ErrorKind::UnexpectedEof)]),
        (
            "\"hush\"\n[1,",
            [Err(ErrorKind::InvalidData), Err(ErrorKind::UnexpectedEof)],
        ),
    ] {
        let sender = move |mut stream: UnixStream| stream.write_all(sent.as_bytes());
        assert_eq!(received(Limits::new(8, LONG), sender).await, expected, "{sent}");
    }
}

#[tokio::test]
async fn a_slow_sender_cannot_extend_the_deadline() {
    let sender = |mut stream: UnixStream| loop {
        stream.write_all(b" ")?;
        std::thread::sleep(Duration::from_millis(10));
    };
    let results = received(Limits::new(1000, Duration::from_millis(100)), sender).await;
    assert_eq!(results, [Err(ErrorKind::TimedOut), Err(ErrorKind::TimedOut)]);
}

#[test]
fn a_frozen_server_blocks_neither_a_write_nor_a_connection() {
    let socket = std::env::temp_dir().join(format!("borealis-local-requests-{}", std::process::id()));
    drop(blocking::listen(&socket).unwrap());
    let listener = blocking::listen(&socket).unwrap();
    rustix::net::listen(&listener, 0).unwrap();
    let open = || Connection::open(&socket, Limits::new(0, Duration::from_millis(500)));
    assert_eq!(
        open().unwrap().send_bytes(&vec![0; 16 << 20]).unwrap_err().kind(),
        ErrorKind::TimedOut
    );
    assert_eq!(open().err().unwrap().kind(), ErrorKind::TimedOut);
    std::fs::remove_file(socket).unwrap();
}

#[tokio::test]
async fn a_failed_accept_is_repeated() {
    let mut outcomes = vec![Ok(7), Err(rustix::io::Errno::MFILE.into())];
    assert_eq!(accept(|| std::future::ready(outcomes.pop().unwrap())).await, 7);
}
