//! What a walsender says.

use bytes::BytesMut;
use replication_protocol::sender::Sender;
use replication_protocol::{Client, request};

use crate::input::Input;

/// A connection that carries any bytes, to a sender, and in pieces to a client.
pub(crate) fn replication(data: &[u8]) {
    let (mut sender, mut received) = (Sender::new(1, 1), BytesMut::from(&request::startup("reader", &[])[..]));
    received.extend_from_slice(data);
    while let Ok(Some(_)) = sender.hear(&mut received) {}

    let mut input = Input::new(data);
    let piece = usize::from(input.u8()) + 1;
    let mut client = Client::new();
    for bytes in input.rest().chunks(piece) {
        client.buffer().extend_from_slice(bytes);
        loop {
            match client.next_event() {
                Ok(Some(_)) => {}
                Ok(None) => break,
                Err(_) => return,
            }
        }
    }
}
