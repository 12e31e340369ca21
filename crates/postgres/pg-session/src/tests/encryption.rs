//! The client's side of TLS. That the records are those of other implementations, tests with their clients show.

use super::*;
use crate::record::{
    self, ALERT, APPLICATION_DATA, Alert, CONTENT_BYTES_MAX, Content, HANDSHAKE, KEY_RECORDS_MAX, KEY_UPDATE,
};

/// The connection is close to the limit of its first keys, so that most tests cross it.
pub(super) const FIRST: Number = Number(KEY_RECORDS_MAX - 3);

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
            for fragment in [24, 0, 0, 1, wants_answer.into()].chunks(1 + bytes % 5) {
                key.seal(number, Content::Handshake(fragment), &mut records);
                number = number.next();
            }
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

/// The data of these whole records, and the alert that ends them.
pub(super) fn heard(mut records: &[u8]) -> (Vec<u8>, Option<Alert>) {
    let (mut key, mut number, mut data) = (secrets().server_key(), FIRST, Vec::new());
    while !records.is_empty() {
        let (record, rest) = records.split_at(record::wanted_bytes(records).expect("a record"));
        match key.open(number, &mut record.to_vec()).expect("the next record") {
            Content::Data(bytes) => {
                assert!(u64::from(number.0 as u32) < KEY_RECORDS_MAX, "the key is overused");
                data.extend(bytes);
                number = number.next();
            }
            Content::Handshake(message) => {
                assert_eq!(message, KEY_UPDATE);
                number = number.updated().expect("a few");
            }
            Content::Alert(alert) => {
                assert!(rest.is_empty(), "a record follows {alert:?}");
                return (data, Some(alert));
            }
        }
        records = rest;
    }
    (data, None)
}

#[test]
fn a_record_that_was_changed_or_repeated_ends_the_session() {
    let good: Vec<u8> = world(&whole(b'Q', b"?"), &[(99, None)], 0).from_client.into();
    let flipped = |at: usize| {
        let mut bytes = good.clone();
        bytes[at] ^= 0x80;
        (bytes, 0)
    };
    let cases = [flipped(0), flipped(1), flipped(3), flipped(7), (good.repeat(2), 1)];
    for ((bytes, messages_count), alert) in cases.into_iter().zip([10, 20, 22, 20, 20]) {
        let mut world = World {
            secrets: Some(secrets()),
            ..World::new(bytes, usize::MAX)
        };
        let mut shared_state = world.greet();
        assert_eq!(std::iter::from_fn(|| hear(&mut shared_state)).count(), messages_count);
        assert_eq!(shared_state.conversation().outlook(), Outlook::Over);
        assert_eq!(heard(&world.to_client).1, Some(Alert(alert)));
    }
}

#[test]
fn the_endpoint_goes_on_with_the_keys_and_numbers_of_the_last_backend() {
    let said = [whole(b'Q', b"?"), whole(b'X', b"")].concat();
    let mut world = world(&said, &[(6, Some(true)), (5, None)], 1);
    let mut shared_state = world.greet();
    hear(&mut shared_state);
    say(&mut shared_state, message::READY, b"I");
    flush(&mut shared_state);
    let numbers = shared_state.conversation().numbers();
    assert_eq!(numbers.map(u64::from_le_bytes), [1 << 48 | 1; 2]);
    let heads = world.heads();
    let is_goodbye = |first: &[u8]| heads.is_goodbye(&mut first.to_vec());
    let goodbye = world.from_client.make_contiguous();
    assert_eq!((is_goodbye(goodbye), is_goodbye(&goodbye[..9])), (true, false));
    assert!(goodbye.len() <= GOODBYE_BYTES_MAX);
    world.to_client.extend(heads.last_words(b"why"));
    let ready = whole(message::READY, b"I");
    assert_eq!(
        heard(&world.to_client),
        ([&ready, &ready, &b"why"[..]].concat(), Some(Alert::CLOSE_NOTIFY))
    );
}

/// The alert with which a session ends whose client sends records of these types and contents.
fn alert_after(contents: &[(u8, &[u8])]) -> Option<u8> {
    let (mut key, mut records) = (secrets().client_key(), Vec::new());
    for ((kind, bytes), number) in contents.iter().zip(FIRST.0..) {
        key.encrypt(Number(number), *kind, bytes, &mut records);
    }
    let mut world = World {
        secrets: Some(secrets()),
        ..World::new(records, usize::MAX)
    };
    let mut shared_state = world.greet();
    assert!(!matches!(shared_state.read(&mut [0; 8]), Ok(1..)));
    shared_state.say_goodbye().expect("the socket has room");
    say(&mut shared_state, message::READY, b"I");
    shared_state.release();
    assert!(shared_state.send().is_err());
    heard(&world.to_client).1.map(|alert| alert.0)
}

#[test]
fn each_protocol_violation_gets_its_alert_and_nothing_follows() {
    let mut padded = vec![0; CONTENT_BYTES_MAX + 1];
    padded[0] = APPLICATION_DATA;
    assert_eq!(alert_after(&[(0, &padded)]), Some(22));
    assert_eq!(alert_after(&[(APPLICATION_DATA, &padded)]), Some(22));
    assert_eq!(alert_after(&[(0, &[0; 9])]), Some(10));
    assert_eq!(alert_after(&[(20, &[1])]), Some(10));
    assert_eq!(alert_after(&[(HANDSHAKE, &[])]), Some(10));
    assert_eq!(alert_after(&[(HANDSHAKE, &[1, 0, 0, 0])]), Some(10));
    assert_eq!(alert_after(&[(HANDSHAKE, &[24, 0, 0, 1, 0, 24])]), Some(10));
    assert_eq!(
        alert_after(&[(HANDSHAKE, &[24, 0]), (APPLICATION_DATA, b"Q")]),
        Some(10)
    );
    assert_eq!(alert_after(&[(HANDSHAKE, &[24, 0, 0, 1, 2])]), Some(47));
    assert_eq!(alert_after(&[(HANDSHAKE, &[24, 0, 0, 2, 0, 0])]), Some(50));
    assert_eq!(alert_after(&[(ALERT, &[])]), Some(10));
    assert_eq!(alert_after(&[(ALERT, &[1])]), Some(50));
    assert_eq!(alert_after(&[(ALERT, &[1, 90]), (ALERT, &[1, 0])]), Some(0));
    assert_eq!(alert_after(&[(ALERT, &[2, 40])]), None);
}

#[test]
fn the_sending_key_is_replaced_at_its_limit() {
    let mut world = world(&[], &[], 7);
    let mut shared_state = world.greet();
    for _ in 0..4 {
        say(&mut shared_state, message::READY, b"I");
        flush(&mut shared_state);
    }
    assert_eq!(shared_state.conversation().records.sending, Number(1 << 48 | 2));
    assert_eq!(heard(&world.to_client), (whole(message::READY, b"I").repeat(5), None));
}
