//! Cancellation without a backend, and the unnamed statement on the next one.

use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::time::SystemTime;

use super::world::World;
use super::{flush, hear, say, whole};
use crate::layout::UNNAMED_BYTES_MAX;
use crate::*;

/// The proxy's end, and the client's.
fn sockets() -> (UnixStream, UnixStream) {
    let (near, far) = UnixStream::pair().expect("two sockets");
    near.set_nonblocking(true).expect("a socket");
    (near, far)
}

#[test]
fn a_cancel_fails_one_request_wherever_that_is_split() {
    let extended = [whole(b'P', b"\0SELECT 1\0\0\0"), whole(b'E', &[0; 5]), whole(b'S', b"")];
    let error = message::error("ERROR", "57014", "canceling statement due to user request", "");
    for request in [whole(b'Q', b"first\0"), extended.concat()] {
        for split in message::HEAD_BYTES..request.len() {
            let (mut world, (near, mut far)) = (World::new(Vec::new(), usize::MAX), sockets());
            world.greet();
            let mut cancellation = Cancellation::begin(&world.detach(), near).expect("nothing was committed");
            let mut after = |bytes: &[u8]| {
                far.write_all(bytes).expect("it is short");
                cancellation
                    .advance(SystemTime::UNIX_EPOCH)
                    .expect("the socket is open")
            };
            assert_eq!(after(&[]), Progress::NoRequest);
            assert_eq!(after(&request[..split]), Progress::WantsRead);
            assert_eq!(
                after(&[&request[split..], &whole(b'Q', b"next\0")].concat()),
                Progress::Cancelled
            );
            let (mut shared_state, mut answer) = (world.attach(&cancellation.finish()), Vec::new());
            far.read_to_end(&mut answer).expect("an end");
            assert_eq!(answer, [whole(b'E', &error), whole(b'Z', b"I")].concat());
            assert_eq!(shared_state.resume(Verdict::Unknown).answer, Answer::Nothing);
            assert_eq!(hear(&mut shared_state), Some((b'Q', b"next\0".to_vec())));
        }
    }
}

#[test]
fn a_request_that_may_have_committed_is_not_cancelled() {
    for has_commit in [false, true] {
        let mut world = World::new(whole(b'Q', b"COMMIT\0"), usize::MAX);
        let mut shared_state = world.greet();
        hear(&mut shared_state);
        match has_commit {
            true => shared_state.note_commit(1, 1, Rest::Nothing),
            false => shared_state.note_lasting(),
        }
        assert!(Cancellation::begin(&world.detach(), sockets().0).is_none());
    }
}

#[test]
fn the_unnamed_statement_is_restored_once_and_only_for_a_message_that_uses_it() {
    let sent = [
        whole(b'B', b"\0named\0"),
        whole(b'D', b"P\0"),
        whole(b'B', b"portal\0\0"),
        whole(b'D', b"S\0"),
    ];
    let mut world = World::new(sent.concat(), usize::MAX);
    let mut shared_state = world.greet();
    shared_state.keep_unnamed(b"kept".to_vec());
    shared_state.settle();
    let (mut shared_state, mut kinds) = (world.take_up(), Vec::new());
    shared_state.resume(Verdict::Unknown);
    while let Some((kind, _)) = hear(&mut shared_state) {
        kinds.push(kind);
        if kind == b'P' {
            assert_eq!(shared_state.unnamed_to_restore(), Some(&b"kept"[..]));
            shared_state.note_unnamed_restored();
        }
    }
    assert_eq!(kinds, b"BDPBD");
}

#[test]
fn a_long_unnamed_statement_costs_nothing_once_it_is_replaced() {
    let mut world = World::new(Vec::new(), usize::MAX);
    let mut shared_state = world.greet();
    for (bytes, can_move) in [(UNNAMED_BYTES_MAX + 1, false), (UNNAMED_BYTES_MAX, true), (1, true)] {
        shared_state.keep_unnamed(vec![0; bytes]);
        say(&mut shared_state, message::READY, b"I");
        flush(&mut shared_state);
        assert_eq!(shared_state.conversation().outlook().can_move(), can_move);
    }
    assert!(shared_state.journal().len() < 100);
}
