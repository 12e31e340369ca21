//! What the client sends.

use units::Lsn;

/// Microseconds from 1970 to 2000, where PostgreSQL's clock begins.
pub(crate) const EPOCH_DIFFERENCE_US: i64 = 946_684_800_000_000;
const PROTOCOL_VERSION: u32 = 3 << 16;

pub(crate) fn message(kind: u8, body: &[u8]) -> Vec<u8> {
    let mut message = vec![kind];
    message.extend_from_slice(&(body.len() as u32 + 4).to_be_bytes());
    message.extend_from_slice(body);
    message
}

/// The first message: a physical replication connection of `user`, with settings for its session, such as `application_name`.
pub fn startup(user: &str, settings: &[(&str, &str)]) -> Vec<u8> {
    let mut body = PROTOCOL_VERSION.to_be_bytes().to_vec();
    for (name, value) in [("user", user), ("replication", "true")].iter().chain(settings) {
        for text in [name, value] {
            body.extend_from_slice(text.as_bytes());
            body.push(0);
        }
    }
    body.push(0);
    let mut message = (body.len() as u32 + 4).to_be_bytes().to_vec();
    message.extend_from_slice(&body);
    message
}

/// A command, such as `IDENTIFY_SYSTEM`.
pub fn query(text: &str) -> Vec<u8> {
    let mut body = text.as_bytes().to_vec();
    body.push(0);
    message(b'Q', &body)
}

/// Makes a slot that keeps WAL until this client, or the next one that names it, has reported it durable.
pub fn create_slot(slot: &str) -> Vec<u8> {
    query(&format!("CREATE_REPLICATION_SLOT \"{slot}\" PHYSICAL RESERVE_WAL"))
}

/// Asks for the WAL from `start` on.
pub fn start_replication(slot: &str, start: Lsn, timeline: u32) -> Vec<u8> {
    query(&format!(
        "START_REPLICATION SLOT \"{slot}\" PHYSICAL {start} TIMELINE {timeline}"
    ))
}

/// Reports that everything up to `durable` is, and that readers show it up to `applied`. `now_us`: microseconds since 1970.
pub fn status_update(durable: Lsn, applied: Lsn, now_us: i64) -> Vec<u8> {
    let mut body = vec![b'r'];
    for lsn in [durable, durable, applied] {
        body.extend_from_slice(&lsn.raw().to_be_bytes());
    }
    body.extend_from_slice(&(now_us - EPOCH_DIFFERENCE_US).to_be_bytes());
    body.push(0);
    message(b'd', &body)
}

/// Hot-standby feedback: the server keeps the rows that this transaction (its epoch in the upper half) may see, or none any more.
pub fn feedback(oldest: Option<u64>, now_us: i64) -> Vec<u8> {
    let transaction_and_epoch = oldest.unwrap_or(0).rotate_left(32).to_be_bytes();
    let time = (now_us - EPOCH_DIFFERENCE_US).to_be_bytes();
    message(b'd', &[&b"h"[..], &time, &transaction_and_epoch, &[0; 8]].concat())
}
