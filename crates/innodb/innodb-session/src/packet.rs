//! Packets of the client protocol: three bytes of length, a sequence number, and the payload.
//!
//! Source: include/mysql_com.h of MariaDB 10.11.

pub(crate) const HEADER_BYTES: usize = 4;
/// A payload of this length continues in the next packet.
pub(crate) const PAYLOAD_BYTES_MAX: usize = 0xff_ffff;

/// The first bytes of responses.
pub(crate) const OK: u8 = 0;
pub(crate) const LOCAL_FILE: u8 = 0xfb;
pub(crate) const EOF: u8 = 0xfe;
pub(crate) const ERROR: u8 = 0xff;

/// The first bytes of requests.
pub(crate) mod command {
    pub(crate) const QUIT: u8 = 1;
    pub(crate) const INIT_DB: u8 = 2;
    pub(crate) const QUERY: u8 = 3;
    pub(crate) const FIELD_LIST: u8 = 4;
    pub(crate) const STATISTICS: u8 = 9;
    pub(crate) const PING: u8 = 14;
    pub(crate) const CHANGE_USER: u8 = 17;
    pub(crate) const BINLOG_DUMP: u8 = 18;
    pub(crate) const PREPARE: u8 = 22;
    pub(crate) const EXECUTE: u8 = 23;
    pub(crate) const LONG_DATA: u8 = 24;
    pub(crate) const CLOSE: u8 = 25;
    pub(crate) const RESET: u8 = 26;
    pub(crate) const SET_OPTION: u8 = 27;
    pub(crate) const FETCH: u8 = 28;
    pub(crate) const BINLOG_DUMP_GTID: u8 = 30;
    pub(crate) const RESET_CONNECTION: u8 = 31;
    pub(crate) const BULK_EXECUTE: u8 = 250;
}

/// An error's number and SQLSTATE.
pub(crate) type ErrorCode = (u16, &'static str);
/// `ER_LOCK_DEADLOCK`, after which applications repeat their transaction.
pub(crate) const ROLLED_BACK: ErrorCode = (1213, "40001");
/// `ER_ERROR_DURING_COMMIT`, with "transaction resolution unknown". Drivers take all of class 40 for a rollback.
pub(crate) const IN_DOUBT: ErrorCode = (1180, "08007");
/// `ER_CONNECTION_KILLED`, with the class for which pools discard a connection.
pub(crate) const CLOSED: ErrorCode = (1927, "08S01");
pub(crate) const IN_DOUBT_TEXT: &str =
    "the outcome of the request is unknown; check whether it has committed before you repeat it";

/// The length in a header, if the header is whole.
pub(crate) fn payload_bytes(packet: &[u8]) -> Option<usize> {
    Some(u32::from_le_bytes(*packet.first_chunk()?) as usize & PAYLOAD_BYTES_MAX)
}

pub(crate) fn set_payload_bytes(packet: &mut [u8], count: usize) {
    packet[..3].copy_from_slice(&count.to_le_bytes()[..3]);
}

pub(crate) fn build(sequence: u8, parts: &[&[u8]]) -> Vec<u8> {
    let payload = parts.concat();
    [&payload.len().to_le_bytes()[..3], &[sequence], &payload].concat()
}

pub(crate) fn error(sequence: u8, (number, state): ErrorCode, text: &str) -> Vec<u8> {
    build(
        sequence,
        &[
            &[ERROR],
            &number.to_le_bytes(),
            b"#",
            state.as_bytes(),
            b"borealis: ",
            text.as_bytes(),
        ],
    )
}

/// Takes a whole packet, and returns its payload.
pub(crate) fn take<'a>(bytes: &mut &'a [u8]) -> Option<&'a [u8]> {
    bytes
        .split_off(..HEADER_BYTES + payload_bytes(bytes)?)?
        .get(HEADER_BYTES..)
}

/// Takes a length-encoded integer.
pub(crate) fn take_number(bytes: &mut &[u8]) -> Option<usize> {
    let count = match *bytes.split_off_first()? {
        0xfc => 2,
        0xfd => 3,
        0xfe => 8,
        small => return Some(small.into()),
    };
    Some(
        bytes
            .split_off(..count)?
            .iter()
            .rfold(0, |number, byte| number << 8 | usize::from(*byte)),
    )
}

/// Takes a length-encoded string.
pub(crate) fn take_string<'a>(bytes: &mut &'a [u8]) -> Option<&'a [u8]> {
    let count = take_number(bytes)?;
    bytes.split_off(..count)
}

/// Takes a string and the zero after it.
pub(crate) fn take_terminated<'a>(bytes: &mut &'a [u8]) -> Option<&'a [u8]> {
    let count = bytes.iter().position(|byte| *byte == 0)?;
    bytes.split_off(..=count)?.get(..count)
}
