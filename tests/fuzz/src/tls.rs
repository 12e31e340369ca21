//! The TLS records that a backend reads from its client.
//!
//! An input is a cipher suite, the size of the socket's reads, and records, each as a mode, a content type and a content. The target
//! encrypts them, because no mutation would pass the authentication tag.

use std::collections::VecDeque;
use std::io::{self, Read};
use std::ops::Range;

use pg_session::layout::{Area, SHARED_STATE_BYTES};
use pg_session::record::{self, ALERT, APPLICATION_DATA, Content, HANDSHAKE};
use pg_session::{Channel, Conversation, Number, Secrets, SharedState, message};

use crate::input::Input;

/// The cipher suites, with the lengths of their secrets.
const SUITES: [(u16, usize); 3] = [(0x1301, 32), (0x1302, 48), (0x1303, 32)];
/// Bits of a record's mode: the content is sent without encryption; the client changes its key afterwards.
const RAW: u8 = 1;
const REKEY: u8 = 2;
/// The head of a `CopyData` message that is longer than any input. All data after it reaches the backend uninterpreted.
const ENDLESS_MESSAGE: &[u8] = b"d\x3f\0\0\0";

struct Socket {
    memory: Vec<u8>,
    input: VecDeque<u8>,
    read_bytes_max: usize,
    output: Vec<u8>,
}

impl Channel for Socket {
    fn area(&mut self, area: Area) -> &mut [u8] {
        &mut self.memory[area.range()]
    }

    fn publish(&mut self, _: &Conversation) {}

    fn receive(&mut self, area: Area, into: Range<usize>) -> io::Result<usize> {
        let count = into.len().min(self.read_bytes_max);
        self.input.read(&mut self.memory[area.range()][into][..count])
    }

    fn send(&mut self, _: Range<usize>) -> io::Result<usize> {
        panic!("plaintext was sent to a TLS client")
    }

    fn send_record(&mut self, rest: &[u8]) -> io::Result<usize> {
        self.output.extend(rest);
        Ok(rest.len())
    }
}

/// The backend reads only data that the client encrypted, in order, and answers an invalid record with one fatal alert. Returns
/// the data.
pub(crate) fn records(data: &[u8]) -> Vec<u8> {
    let mut input = Input::new(data);
    let (suite, secret_bytes) = SUITES[usize::from(input.u8()) % SUITES.len()];
    let secrets = Secrets::new(suite, &[1; 48][..secret_bytes], &[2; 48][..secret_bytes]).expect("a known suite");
    let read_bytes_max = 1 << (input.u8() % 16);
    let (stream, sent) = client_stream(&secrets, input);
    let socket = Socket {
        memory: vec![0; SHARED_STATE_BYTES],
        input: stream.into(),
        read_bytes_max,
        output: Vec::new(),
    };
    let mut shared_state = SharedState::take_up(socket, Conversation::default());
    shared_state.encrypt(&secrets, Number(0), Number(0));
    let (mut received, mut buffer) = (Vec::new(), [0; 8192]);
    let has_failed = loop {
        match shared_state.read(&mut buffer) {
            Ok(count @ 1..) => received.extend(&buffer[..count]),
            end => break end.is_err(),
        }
        assert!(shared_state.put(message::COMPLETE, &[], &mut 0));
        shared_state.release();
        shared_state.send().expect("the connection is open");
    };
    shared_state.say_goodbye().expect("the socket has room");
    assert!(sent.starts_with(&received));
    assert_eq!(
        ends_with_fatal_alert(&secrets, &mut shared_state.into_channel().output),
        has_failed
    );
    received.split_off(ENDLESS_MESSAGE.len())
}

/// What the client writes to its socket, and the application data in that.
fn client_stream(secrets: &Secrets, mut input: Input<'_>) -> (Vec<u8>, Vec<u8>) {
    let (mut key, mut number) = (secrets.client_key(), Number(1));
    let (mut stream, mut data) = (Vec::new(), ENDLESS_MESSAGE.to_vec());
    key.encrypt(Number(0), APPLICATION_DATA, &data, &mut stream);
    while !input.is_empty() {
        let (mode, kind, content) = (input.u8(), input.u8(), input.part());
        if mode & RAW != 0 {
            stream.extend(content);
            continue;
        }
        key.encrypt(number, kind, content, &mut stream);
        number = number.updated().filter(|_| mode & REKEY != 0).unwrap_or(number.next());
        let mut plaintext = [content, &[kind]].concat();
        while plaintext.pop_if(|padding| *padding == 0).is_some() {}
        data.extend(plaintext.strip_suffix(&[APPLICATION_DATA]).unwrap_or_default());
    }
    (stream, data)
}

fn ends_with_fatal_alert(secrets: &Secrets, mut output: &mut [u8]) -> bool {
    let (mut key, mut number) = (secrets.server_key(), Number(0));
    while !output.is_empty() {
        let (first, rest) = output.split_at_mut(record::wanted_bytes(output).expect("a record"));
        number = match key.open(number, first).expect("a valid record") {
            Content::Data(_) => number.next(),
            Content::Handshake(_) => number.updated().expect("a next key"),
            Content::Alert(alert) => {
                assert!(rest.is_empty(), "a record follows an alert");
                return alert.0 != 0;
            }
        };
        output = rest;
    }
    false
}

/// For each suite: data, a split `KeyUpdate`, padded data, and `close_notify`.
pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let record = |mode, kind, content: &[u8]| [&[mode, kind, content.len() as u8, 0], content].concat();
    let records = [
        record(0, APPLICATION_DATA, b"one "),
        record(0, HANDSHAKE, &[24, 0]),
        record(REKEY, HANDSHAKE, &[0, 1, 1]),
        record(0, 0, b"two\x17\0\0"),
        record(0, ALERT, &[1, 0]),
    ];
    (0..3)
        .map(|suite| [vec![suite, 4 * suite], records.concat()].concat())
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_seeds_are_decrypted() {
        for seed in seeds() {
            assert_eq!(records(&seed), b"one two");
        }
    }
}
