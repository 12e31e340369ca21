//! The messages of PostgreSQL's protocol 3 that a conversation turns on.

/// A message's kind and its length.
pub const HEAD_BYTES: usize = 5;

/// What a client sends.
pub(crate) mod request {
    pub(crate) const QUERY: u8 = b'Q';
    pub(crate) const FUNCTION_CALL: u8 = b'F';
    pub(crate) const PARSE: u8 = b'P';
    pub(crate) const BIND: u8 = b'B';
    pub(crate) const DESCRIBE: u8 = b'D';
    pub(crate) const CLOSE: u8 = b'C';
    pub(crate) const FLUSH: u8 = b'H';
    pub(crate) const SYNC: u8 = b'S';
    pub(crate) const COPY_DATA: u8 = b'd';
    pub(crate) const COPY_DONE: u8 = b'c';
    pub(crate) const COPY_FAIL: u8 = b'f';
    pub(crate) const TERMINATE: u8 = b'X';
}

/// `BackendKeyData`.
pub const KEY: u8 = b'K';
/// `ParameterStatus`.
pub const PARAMETER: u8 = b'S';
/// `ReadyForQuery`.
pub const READY: u8 = b'Z';
/// `ErrorResponse`.
pub const ERROR: u8 = b'E';
/// `ParseComplete`.
pub const PARSED: u8 = b'1';
/// `CloseComplete`.
pub(crate) const CLOSED: u8 = b'3';
/// `CommandComplete`.
pub const COMPLETE: u8 = b'C';
/// `CopyInResponse`.
pub(crate) const COPY_IN: u8 = b'G';

/// A whole `Sync`.
pub const SYNC: [u8; HEAD_BYTES] = head(request::SYNC, 0);

/// A whole `Close` of the statement without a name.
pub const CLOSE_UNNAMED: [u8; HEAD_BYTES + 2] = [request::CLOSE, 0, 0, 0, 6, b'S', 0];

/// A whole `Parse` of an empty unnamed statement.
pub(crate) const PARSE_EMPTY: [u8; HEAD_BYTES + 4] = [request::PARSE, 0, 0, 0, 8, 0, 0, 0, 0];

/// What stands before a body of so many bytes.
#[inline]
pub const fn head(kind: u8, body_bytes: usize) -> [u8; HEAD_BYTES] {
    let [a, b, c, d] = (body_bytes as u32 + 4).to_be_bytes();
    [kind, a, b, c, d]
}

/// The body of an error. `hint` may be empty.
pub fn error(severity: &str, code: &str, text: &str, hint: &str) -> Vec<u8> {
    let fields = [
        (b'S', severity),
        (b'V', severity),
        (b'C', code),
        (b'M', text),
        (b'H', hint),
    ];
    let mut body = Vec::new();
    for (field, text) in fields.into_iter().filter(|(_, text)| !text.is_empty()) {
        body.push(field);
        body.extend_from_slice(text.as_bytes());
        body.push(0);
    }
    body.push(0);
    body
}

/// Whether an error with this body ends its session.
pub fn is_fatal(body: &[u8]) -> bool {
    let mut fields = body.split(|byte| *byte == 0);
    fields.any(|field| matches!(field, b"VFATAL" | b"VPANIC"))
}

/// Whether it says that the server, the role or the database has all the backends that it may have.
pub fn is_about_too_many(body: &[u8]) -> bool {
    body.split(|byte| *byte == 0).any(|field| field == b"C53300")
}

/// The text that `bytes` begin with, without its zero.
pub fn first_text(bytes: &[u8]) -> &[u8] {
    bytes.split(|byte| *byte == 0).next().unwrap_or_default()
}
