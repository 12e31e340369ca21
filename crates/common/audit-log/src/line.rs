//! An entry as a line of the chain: `{"sequence":N,…,"previous":"HASH","hash":"HASH"}`.
//!
//! The chain's fields have fixed places, so writers and verification also handle entries with fields or kinds that they do not know.

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::entry::Entry;

const SEQUENCE: &str = "{\"sequence\":";
const PREVIOUS: &str = ",\"previous\":\"";
const HASH: &str = ",\"hash\":\"";
const HASH_DIGITS: usize = 64;

/// An entry's number and hash, which identify the whole chain up to that entry.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Head {
    /// The first entry has the number 1.
    pub sequence: u64,
    /// SHA-256, in hexadecimal.
    pub hash: String,
}

/// The head of an empty chain.
impl Default for Head {
    fn default() -> Head {
        Head {
            sequence: 0,
            hash: "0".repeat(HASH_DIGITS),
        }
    }
}

impl std::fmt::Display for Head {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "{}:{}", self.sequence, self.hash)
    }
}

impl Head {
    /// Parses `NUMBER:HASH`.
    pub fn parse(text: &str) -> Option<Head> {
        let (sequence, hash) = text.split_once(':').filter(|(_, hash)| is_hash(hash))?;
        Some(Head {
            sequence: sequence.parse().ok()?,
            hash: hash.to_ascii_lowercase(),
        })
    }

    /// Returns the line that appends `entry` to this chain, and moves to that line.
    pub fn extend(&mut self, entry: &Entry) -> String {
        let object = serde_json::to_string(entry).expect("an entry consists of texts and numbers");
        let fields = &object[1..object.len() - 1];
        self.sequence += 1;
        let hashed = format!("{SEQUENCE}{},{fields}{PREVIOUS}{}\"", self.sequence, self.hash);
        self.hash = hash_of(&hashed);
        format!("{hashed}{HASH}{}\"}}\n", self.hash)
    }
}

/// A line that has the form of an entry. Its hash has not been checked.
#[derive(Clone, Copy, Debug)]
pub struct Line<'a> {
    /// The entry's number.
    pub sequence: u64,
    /// The whole line, with its line break.
    pub text: &'a str,
    pub(crate) previous: &'a str,
    pub(crate) hash: &'a str,
    hashed: &'a str,
}

impl<'a> Line<'a> {
    /// Parses a line that includes its line break.
    pub fn parse(bytes: &'a [u8]) -> Option<Line<'a>> {
        let text = std::str::from_utf8(bytes).ok()?;
        let (hashed, hash) = split_hash(text.strip_suffix("}\n")?, HASH)?;
        let (fields, previous) = split_hash(hashed, PREVIOUS)?;
        // The signed type leaves room to count on from any number that is accepted.
        let sequence: i64 = fields.strip_prefix(SEQUENCE)?.split_once(',')?.0.parse().ok()?;
        Some(Line {
            sequence: u64::try_from(sequence).ok().filter(|sequence| *sequence != 0)?,
            text,
            previous,
            hash,
            hashed,
        })
    }

    /// Decodes the entry.
    pub fn entry(&self) -> Option<Entry> {
        Entry::decode(self.text)
    }

    pub(crate) fn head(&self) -> Head {
        Head {
            sequence: self.sequence,
            hash: self.hash.to_owned(),
        }
    }

    pub(crate) fn matches_its_hash(&self) -> bool {
        hash_of(self.hashed) == self.hash
    }
}

/// Splits off the last field, whose value is a hash.
fn split_hash<'a>(text: &'a str, field: &str) -> Option<(&'a str, &'a str)> {
    let text = text.strip_suffix('"')?;
    let (rest, hash) = text.split_at_checked(text.len().checked_sub(HASH_DIGITS)?)?;
    Some((rest.strip_suffix(field).filter(|_| is_hash(hash))?, hash))
}

fn is_hash(text: &str) -> bool {
    text.len() == HASH_DIGITS && text.bytes().all(|digit| digit.is_ascii_hexdigit())
}

fn hash_of(text: &str) -> String {
    let digits = Sha256::digest(text).into_iter().flat_map(|byte| [byte >> 4, byte & 15]);
    digits.filter_map(|digit| char::from_digit(digit.into(), 16)).collect()
}
