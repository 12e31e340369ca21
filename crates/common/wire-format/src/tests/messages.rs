//! Messages and frames, round and round.

mod requests;
mod responses;

use bytes::{Bytes, BytesMut};
use proptest::prelude::*;
use timeline::{Branch, Path};
use units::{Epoch, GroupId, Lsn, Page, Position, SegmentId, SegmentKind, VolumeId, Zone};

use super::{batch, catalog_key, lsn, page_key};
use crate::frame::{self, FRAME_BYTES_MAX, HELLO_BYTES_MAX, take_frame};
use crate::log::{LogAsked, LogPart, LoggedFlush};
use crate::message::{
    HeldFlush, Hello, HelloAnswer, HelloProof, Member, NodeStatus, Promised, ScrubStatus, SegmentHealth, SegmentStatus,
    Standing, VersionCursor, Versions,
};
use crate::versions::{BlockName, Extent, Run};
use crate::{CatalogEntry, CodecError, EncodedBatch, Refusal, Request, Response};
use requests::*;
use responses::*;

fn position() -> impl Strategy<Value = Position> {
    any::<(u64, u64)>().prop_map(|(epoch, lsn)| Position::new(Epoch::from_raw(epoch), Lsn::from_raw(lsn)))
}

fn epoch() -> impl Strategy<Value = Epoch> {
    any::<u64>().prop_map(Epoch::from_raw)
}

fn segment() -> impl Strategy<Value = SegmentId> {
    any::<[u8; 16]>().prop_map(SegmentId::from_bytes)
}

fn path() -> impl Strategy<Value = Path> {
    prop::collection::vec((1..1000u64, 0..1_000_000u64), 1..4).prop_map(|steps| {
        let mut branches: Vec<Branch> = Vec::new();
        let mut parent = Position::ZERO;
        for (epochs, bytes) in steps {
            let epoch = Epoch::from_raw(parent.epoch.raw() + epochs);
            branches.push(Branch { epoch, parent });
            let lsn = if branches.len() == 1 {
                bytes
            } else {
                parent.lsn.raw() + bytes
            };
            parent = Position::new(epoch, Lsn::from_raw(lsn));
        }
        Path::new(branches).expect("epochs and branches rise")
    })
}

fn members() -> impl Strategy<Value = Vec<Member>> {
    let member = (segment(), "[a-z]{1,9}-[1-9]", 0..3usize, kind()).prop_map(|(segment, node, zone, kind)| Member {
        segment,
        node,
        address: "127.0.0.1:7001".to_owned(),
        zone: Zone::ALL[zone],
        kind,
    });
    prop::collection::vec(member, 0..6)
}

fn kind() -> impl Strategy<Value = SegmentKind> {
    prop_oneof![Just(SegmentKind::Full), Just(SegmentKind::Tail)]
}

fn log_part() -> impl Strategy<Value = LogPart> {
    (lsn(), batch()).prop_map(|(through, batch)| LogPart {
        through,
        flushes: batch
            .header
            .iter()
            .map(|header| LoggedFlush::of(batch.end, header))
            .collect(),
        items: batch.items,
    })
}

fn cursor() -> impl Strategy<Value = VersionCursor> {
    (super::bytes(9), position()).prop_map(|(key, above)| VersionCursor { key, above })
}

fn extent() -> impl Strategy<Value = Extent> {
    prop::collection::vec(position(), 0..3).prop_map(|positions| {
        let mut extent = Extent::default();
        positions.iter().for_each(|position| extent.add(*position));
        extent
    })
}

fn run() -> impl Strategy<Value = Run> {
    let block = (super::bytes(9), 0..50u32, any::<u32>()).prop_map(|(first_key, bytes, checksum)| BlockName {
        first_key,
        bytes,
        checksum,
    });
    (prop::collection::vec(block, 0..3), super::bytes(9), extent()).prop_map(|(blocks, last_key, extent)| Run {
        blocks,
        last_key,
        extent,
    })
}

fn versions() -> impl Strategy<Value = Versions> {
    (
        prop::collection::vec(run(), 0..3),
        prop::option::of(cursor()),
        position(),
        position(),
        prop::collection::vec(super::bytes(20), 0..3),
        any::<u64>(),
    )
        .prop_map(|(runs, next, through, floor, splits, bytes_expected)| {
            let bytes: u32 = runs.iter().flat_map(|run| &run.blocks).map(|block| block.bytes).sum();
            Versions {
                runs,
                content: vec![7; bytes as usize].into(),
                next,
                through,
                floor,
                splits,
                bytes_expected,
            }
        })
}

fn joined(parts: [Bytes; 2]) -> BytesMut {
    let mut buffer = BytesMut::new();
    parts.iter().for_each(|part| buffer.extend_from_slice(part));
    buffer
}

proptest! {
    #[test]
    fn requests_read_back_however_the_bytes_arrive(request in request(), number in any::<u64>(), cut in any::<prop::sample::Index>()) {
        let whole = joined(frame::encode_request(number, &request));
        let mut buffer = BytesMut::from(&whole[..cut.index(whole.len())]);
        prop_assert_eq!(take_frame(&mut buffer, FRAME_BYTES_MAX), Ok(None));
        buffer.extend_from_slice(&whole[buffer.len()..]);
        buffer.extend_from_slice(b"next");
        let taken = take_frame(&mut buffer, FRAME_BYTES_MAX).unwrap().expect("the frame is whole");
        prop_assert_eq!(frame::decode_request(taken), Ok((number, request)));
        prop_assert_eq!(&buffer[..], b"next");
    }

    #[test]
    fn responses_read_back(response in response(), number in any::<u64>()) {
        let mut buffer = joined(frame::encode_response(number, &response));
        let taken = take_frame(&mut buffer, FRAME_BYTES_MAX).unwrap().expect("the frame is whole");
        prop_assert_eq!(frame::decode_response(taken), Ok((number, response)));
    }

    #[test]
    fn a_damaged_request_is_an_error_or_unfinished(request in request(), at in any::<prop::sample::Index>(), bit in 0..8u32) {
        let mut buffer = joined(frame::encode_request(1, &request));
        let at = at.index(buffer.len());
        buffer[at] ^= 1 << bit;
        if let Ok(Some(taken)) = take_frame(&mut buffer, FRAME_BYTES_MAX) {
            prop_assert!(frame::decode_request(taken).is_err());
        }
    }

    #[test]
    fn arbitrary_heads_give_a_value_or_an_error(head in prop::collection::vec(any::<u8>(), 0..300), attached in 0..4usize) {
        let body = [&head[..], &[0; 4][..attached]].concat();
        let mut bytes = BytesMut::new();
        for number in [body.len() as u32, head.len() as u32, crc32c::crc32c(&head)] {
            bytes.extend_from_slice(&number.to_le_bytes());
        }
        bytes.extend_from_slice(&body);
        let taken = take_frame(&mut bytes, FRAME_BYTES_MAX).unwrap().expect("the frame is whole");
        if let Ok((number, response)) = frame::decode_response(taken.clone()) {
            let mut again = joined(frame::encode_response(number, &response));
            let again = take_frame(&mut again, FRAME_BYTES_MAX).unwrap().expect("the frame is whole");
            prop_assert_eq!(frame::decode_response(again), Ok((number, response)));
        }
        // Errors are as good as values here: only a panic would fail.
        let _ = frame::decode_hello(taken.clone());
        let _ = frame::decode_hello_answer(taken.clone());
        let _ = frame::decode_hello_proof(taken.clone());
        let _ = frame::decode_request(taken);
    }
}

#[test]
fn a_segment_is_in_one_word_what_matters_most() {
    let position = |lsn| Position::new(Epoch::from_raw(1), Lsn::from_raw(lsn));
    let sound = SegmentStatus {
        segment: SegmentId::from_bytes([1; 16]),
        volume: VolumeId::from_bytes([2; 16]),
        group: GroupId::LEAD,
        kind: SegmentKind::Full,
        promised: Epoch::from_raw(1),
        complete: position(7),
        durable: position(7),
        floor: Position::ZERO,
        layer_bytes: 0,
        vouches: true,
        stranded: false,
        copying: false,
        copied_through: position(7),
        copied_bytes: 0,
        copied_bytes_expected: 0,
        mending: false,
        unfetched_bytes: 0,
    };
    assert_eq!(sound.health(), SegmentHealth::Complete);
    let behind = SegmentStatus {
        durable: position(8),
        ..sound
    };
    assert_eq!(behind.health(), SegmentHealth::CatchingUp);
    let stranded = SegmentStatus {
        stranded: true,
        ..behind
    };
    assert_eq!(stranded.health(), SegmentHealth::Stranded);
    let copying = SegmentStatus {
        copying: true,
        ..stranded
    };
    assert_eq!(copying.health(), SegmentHealth::Copying);
    let damaged = SegmentStatus {
        vouches: false,
        ..copying
    };
    assert_eq!(damaged.health(), SegmentHealth::Damaged);
    let mending = SegmentStatus {
        mending: true,
        ..damaged
    };
    assert_eq!(mending.health(), SegmentHealth::Repairing);
}

#[test]
fn a_frame_longer_than_the_limit_is_refused_before_it_arrives() {
    let mut header = BytesMut::from(&[0xFF; 12][..]);
    let refused = CodecError::Malformed("frame length");
    assert_eq!(take_frame(&mut header, FRAME_BYTES_MAX), Err(refused));
}

#[test]
fn greetings_read_back_and_another_version_is_told_apart() {
    let hello = |version| Hello {
        version,
        nonce: [2; 32],
        name: "instance-1".to_owned(),
    };
    let read = |hello: &Hello| {
        let taken = take_frame(&mut joined(frame::encode_greeting(hello)), HELLO_BYTES_MAX);
        frame::decode_hello(taken.unwrap().expect("the frame is whole")).unwrap()
    };
    let ours = hello(frame::PROTOCOL_VERSION);
    assert_eq!(read(&ours), ours);
    assert_eq!(
        read(&hello(frame::PROTOCOL_VERSION + 1)).version,
        frame::PROTOCOL_VERSION + 1
    );
    for answer in [
        HelloAnswer::Proof {
            nonce: [3; 32],
            name: "storage-3".to_owned(),
            proof: [4; 32],
        },
        HelloAnswer::Welcome,
        HelloAnswer::Refused {
            reason: "another cluster".to_owned(),
        },
    ] {
        let taken = take_frame(&mut joined(frame::encode_greeting(&answer)), HELLO_BYTES_MAX);
        let taken = taken.unwrap().expect("the frame is whole");
        assert_eq!(frame::decode_hello_answer(taken), Ok(answer));
    }
    let proof = HelloProof { proof: [5; 32] };
    let taken = take_frame(&mut joined(frame::encode_greeting(&proof)), HELLO_BYTES_MAX);
    assert_eq!(
        frame::decode_hello_proof(taken.unwrap().expect("the frame is whole")),
        Ok(proof)
    );
}

/// Nodes of version 7 say so to every other version, and understand it from them.
#[test]
fn a_refusal_is_the_same_in_every_version() {
    let said = [&[0, 8][..], b"too late"].concat();
    let head = [said.len() as u32, said.len() as u32, crc32c::crc32c(&said)];
    let frame = [head.map(u32::to_le_bytes).concat(), said].concat();
    let refused = HelloAnswer::Refused {
        reason: "too late".to_owned(),
    };
    assert_eq!(joined(frame::encode_greeting(&refused)), frame);
}

fn scan_request() -> impl Strategy<Value = Request> {
    let parts = prop::collection::vec(crate::tests::bytes(40), 0..3);
    (
        segment(),
        position(),
        position(),
        page_key(),
        any::<(u32, u64, u32)>(),
        parts,
    )
        .prop_map(
            |(segment, at, needed, first, (count, id, known_count), parts)| Request::ScanPages {
                segment,
                epoch: at.epoch,
                read_point: at.lsn,
                needed,
                first,
                count,
                context: crate::scan::ScanContext { id, known_count, parts },
            },
        )
}
