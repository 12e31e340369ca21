//! The client's side of TLS. That the records are those of other implementations, tests with their clients show.

use super::*;
use crate::record::{self, CONTENT_BYTES_MAX, Content};

/// The authentication has taken the records before.
pub(super) const FIRST: Number = Number(3);

fn secrets() -> Secrets {
    Secrets::new(0x1302, &[1; 48], &[2; 48]).expect("a suite with its hash")
}

/// The lengths of the client's records, over and over, and whether a key update comes before each, with a wish for an answer.
pub(super) fn cuts() -> impl Strategy<Value = Vec<(usize, Option<bool>)>> {
    let bytes = prop_oneof![0..9_usize, 100..5000_usize, Just(CONTENT_BYTES_MAX)];
    prop::collection::vec((bytes, prop::option::weighted(0.2, any::<bool>())), 0..5).prop_map(|mut cuts| {
        cuts.push((700, None));
        cuts
    })
}

pub(super) fn world(mut said: &[u8], cuts: &[(usize, Option<bool>)], piece_bytes: usize) -> World {
    let (mut key, mut number, mut records) = (secrets().client_key(), FIRST, Vec::new());
    for &(bytes, update) in cuts.iter().cycle() {
        if said.is_empty() {
            break;
        }
        if let Some(wants_answer) = update {
            key.seal(number, Content::KeyUpdate { wants_answer }, &mut records);
            number = number.updated().expect("a few");
        }
        let (piece, rest) = said.split_at(bytes.min(said.len()));
        key.seal(number, Content::Data(piece), &mut records);
        (said, number) = (rest, number.next());
    }
    World {
        secrets: Some(secrets()),
        ..World::new(records, piece_bytes)
    }
}

/// The data of these whole records, and whether the last one says that nothing follows.
pub(super) fn heard(mut records: &[u8]) -> (Vec<u8>, bool) {
    let (mut key, mut number, mut data) = (secrets().server_key(), FIRST, Vec::new());
    while !records.is_empty() {
        let (record, rest) = records.split_at(record::wanted_bytes(records).expect("a record"));
        match key.open(number, &mut record.to_vec()).expect("the next record") {
            Content::Data(bytes) => {
                data.extend(bytes);
                number = number.next();
            }
            Content::KeyUpdate { .. } => number = number.updated().expect("a few"),
            Content::End => return (data, rest.is_empty()),
        }
        records = rest;
    }
    (data, false)
}

#[test]
fn a_record_that_was_changed_or_repeated_ends_the_session() {
    let good: Vec<u8> = world(&whole(b'Q', b"?"), &[(99, None)], 0).from_client.into();
    let flipped = |at: usize| {
        let mut bytes = good.clone();
        bytes[at] ^= 0x80;
        (bytes, 0)
    };
    for (bytes, messages_count) in [flipped(0), flipped(1), flipped(3), flipped(7), (good.repeat(2), 1)] {
        let mut world = World {
            secrets: Some(secrets()),
            ..World::new(bytes, usize::MAX)
        };
        let mut slate = world.greet();
        assert_eq!(std::iter::from_fn(|| hear(&mut slate)).count(), messages_count);
        assert_eq!(slate.conversation().outlook(), Outlook::Over);
    }
}

#[test]
fn the_endpoint_goes_on_with_the_keys_and_numbers_of_the_last_backend() {
    let said = [whole(b'Q', b"?"), whole(b'X', b"")].concat();
    let mut world = world(&said, &[(6, Some(true)), (5, None)], 1);
    let mut slate = world.greet();
    hear(&mut slate);
    say(&mut slate, message::READY, b"I");
    flush(&mut slate);
    let numbers = slate.conversation().numbers();
    assert_eq!(numbers.map(u64::from_le_bytes), [1 << 48 | 1; 2]);
    let heads = world.heads();
    let is_goodbye = |first: &[u8]| heads.is_goodbye(&mut first.to_vec());
    let goodbye = world.from_client.make_contiguous();
    assert_eq!((is_goodbye(goodbye), is_goodbye(&goodbye[..9])), (true, false));
    assert!(goodbye.len() <= GOODBYE_BYTES_MAX);
    world.to_client.extend(heads.last_words(b"why"));
    let ready = whole(message::READY, b"I");
    assert_eq!(heard(&world.to_client), ([&ready, &ready, &b"why"[..]].concat(), true));
}
