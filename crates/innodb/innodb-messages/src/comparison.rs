//! How the messages of the background comparison reach the library of another server: as a statement without an effect.

/// The report of a difference begins with these words.
pub const DIFFERENCE: &str = "the comparison has found a difference in ";
/// The number changes whenever the same data would get another checksum.
const PREFIX: &str = "DO 'borealis comparison 1', 0x";

/// The statement that carries a message.
pub fn statement(message: &[u8]) -> String {
    let digits = String::from_iter(message.iter().map(|byte| format!("{byte:02x}")));
    format!("{PREFIX}{digits}")
}

/// The message in such a statement.
pub fn message(statement: &str) -> Option<Vec<u8>> {
    let pairs = statement.strip_prefix(PREFIX)?.as_bytes().chunks(2);
    pairs
        .map(|pair| u8::from_str_radix(str::from_utf8(pair).ok()?, 16).ok())
        .collect()
}

/// A message is a JSON array of a round and its checksums. The one without checksums must reach a server at its exact position.
pub fn begins_round(message: &[u8]) -> bool {
    message.ends_with(b"null]")
}
