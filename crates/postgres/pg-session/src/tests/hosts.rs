//! Sessions that go on at another host, in order or from a checkpoint.

use std::io::Read;
use std::time::{Duration, SystemTime};

use super::world::World;
use super::{flush, hear, say, whole};
use crate::*;

const NOW: SystemTime = SystemTime::UNIX_EPOCH;

fn capture(checkpoints: &mut Checkpoints, world: &World) -> Option<Vec<u8>> {
    let read = |at, into: &mut [u8]| match at {
        0 => (&world.heads().0[..]).read_exact(into),
        _ => (&world.memory[at..]).read_exact(into),
    };
    match checkpoints
        .capture(read, world.to_client.len() as u64, || Ok(true), NOW)
        .unwrap()
    {
        Capture::Taken { bytes, .. } => Some(bytes),
        Capture::Busy | Capture::Changing => None,
    }
}

/// A session whose last `ReadyForQuery` had this status.
fn idle(status: &[u8]) -> (World, DetachedSession) {
    let mut world = World::new(Vec::new(), usize::MAX);
    let mut shared_state = world.greet();
    say(&mut shared_state, message::READY, status);
    flush(&mut shared_state);
    let session = DetachedSession::decode(&world.detach().encode(NOW).unwrap(), NOW).unwrap();
    (world, session)
}

#[test]
fn checkpoints_follow_the_journal_over_compactions_and_send_only_what_is_new() {
    let (mut world, mut checkpoints) = (World::new(Vec::new(), usize::MAX), Checkpoints::default());
    let (mut shared_state, mut copy, mut long_count) = (world.greet(), DetachedSession::default(), 0);
    for round in 0..200_u8 {
        shared_state.keep_statement(&[round % 20], &[round; 100]);
        say(&mut shared_state, message::READY, b"I");
        flush(&mut shared_state);
        let bytes = capture(&mut checkpoints, shared_state.channel()).unwrap();
        long_count += u32::from(1000 < bytes.len());
        copy.apply(&bytes, NOW).unwrap();
        assert_eq!(copy.needed, shared_state.journal());
    }
    assert!(1 < long_count && long_count == shared_state.conversation().compactions_count);
}

#[test]
fn output_that_the_kernel_has_not_counted_yet_is_not_sent_again() {
    for arrived in 0..=6 {
        let (mut world, mut checkpoints) = (World::new(Vec::new(), usize::MAX), Checkpoints::default());
        let mut shared_state = world.greet();
        let mut copy =
            DetachedSession::decode(&capture(&mut checkpoints, shared_state.channel()).unwrap(), NOW).unwrap();
        say(&mut shared_state, message::READY, b"T");
        shared_state.release();
        world.to_client.extend(&whole(b'Z', b"T")[..arrived]);
        assert!(capture(&mut Checkpoints::default(), &world).is_none());
        copy.apply(&capture(&mut checkpoints, &world).unwrap(), NOW).unwrap();
        let mut shared_state = world.attach(&copy);
        shared_state.resume(Verdict::Unknown);
        flush(&mut shared_state);
        assert_eq!(world.to_client, [whole(b'Z', b"I"), whole(b'Z', b"T")].concat());
    }
}

#[test]
fn a_request_in_flight_has_an_unknown_outcome_and_is_never_repeated() {
    let extended = [whole(b'P', b"\0INSERT\0\0\0"), whole(b'E', &[0; 5]), whole(b'S', b"")];
    for request in [
        whole(b'Q', b"INSERT\0"),
        extended.concat(),
        whole(b'Q', &vec![1; 200_000]),
    ] {
        for split in (message::HEAD_BYTES..=request.len())
            .rev()
            .step_by(1 + request.len() / 40)
        {
            let (mut world, session) = idle(b"I");
            world.from_client = [&request[split..], &whole(b'Q', b"next\0")].concat().into();
            let mut shared_state = world.attach(&session.interrupted(&request[..split]).unwrap());
            assert_eq!(shared_state.resume(Verdict::Lost).answer, Answer::Error(Loss::Outcome));
            assert_eq!(hear(&mut shared_state), Some((b'S', Vec::new())));
            assert_eq!(hear(&mut shared_state), Some((b'Q', b"next\0".to_vec())));
        }
        assert!(idle(b"I").1.interrupted(&request.repeat(2)).is_none());
    }
}

#[test]
fn a_transaction_block_outlasts_everything_but_its_own_end() {
    for (input, block, answer) in [
        (Vec::new(), Block::Open, Answer::Nothing),
        (whole(b'Q', b"UPDATE\0"), Block::Failed, Answer::Error(Loss::Outcome)),
        (
            whole(b'Q', b"COMMIT AND CHAIN\0"),
            Block::Failed,
            Answer::Error(Loss::Outcome),
        ),
        (whole(b'Q', b"Commit;\0"), Block::None, Answer::Error(Loss::Outcome)),
    ] {
        let (mut world, session) = idle(b"T");
        let resumption = world
            .attach(&session.interrupted(&input).unwrap())
            .resume(Verdict::Lost);
        assert_eq!(resumption, Resumption { block, answer });
    }
}

#[test]
fn returned_input_is_executed_unless_a_second_host_may_have_seen_it() {
    let (mut world, mut session) = idle(b"I");
    assert!(session.push_input(&whole(b'Q', b"unread\0")));
    assert!(!session.push_input(&[0; layout::BOX_BYTES]));
    assert_eq!(hear(&mut world.attach(&session)), Some((b'Q', b"unread\0".to_vec())));
    let resumption = world.attach(&session.interrupted(&[]).unwrap()).resume(Verdict::Lost);
    assert_eq!(resumption.answer, Answer::Error(Loss::Outcome));
}

#[test]
fn an_idle_timeout_does_not_depend_on_the_other_clock() {
    let at = |seconds| NOW + Duration::from_secs(seconds);
    let mut world = World::new(Vec::new(), usize::MAX);
    let mut shared_state = world.greet();
    shared_state.start_idle_timeout(10_000, || at(1000));
    shared_state.settle();
    let session = DetachedSession::decode(&world.detach().encode(at(1003)).unwrap(), at(400)).unwrap();
    assert_eq!(session.heads().conversation().unwrap().idle_deadline(), Some(at(407)));
}

#[test]
fn a_damaged_encoding_never_panics() {
    let bytes = idle(b"I").1.encode(NOW).unwrap();
    for at in 0..bytes.len() {
        assert!(DetachedSession::decode(&bytes[..at], NOW).is_err());
        let mut changed = bytes.clone();
        changed[at] ^= 0x81;
        let is_version = at < 5;
        assert!(DetachedSession::decode(&changed, NOW).is_err() || !is_version);
    }
}
