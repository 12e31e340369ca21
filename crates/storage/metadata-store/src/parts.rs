//! A volume descriptor's text, split into a head and bounded chunks of its long lists.
//!
//! The split follows only the JSON punctuation. What the fields mean is the business of the `volume` crate.
//!
//! Invariant: joining the parts of any text returns the same bytes, because callers compare descriptors as text.

use std::collections::BTreeMap;
use std::ops::Range;

use serde::{Deserialize, Serialize};

use crate::error::StoreError;

/// The longest part.
pub(crate) const PART_BYTES_MAX: usize = 64 << 10;
/// The name of the part that holds everything except the elements of the lists.
pub(crate) const HEAD: &str = "head";
/// The top-level lists that grow with a volume, and how many of their elements share a part.
const LISTS: [(&str, usize); 3] = [("groups", 1), ("timelines", 256), ("unmade", 256)];

/// The parts of a descriptor by name: `head`, and `LIST/NUMBER` for each chunk.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Parts(pub(crate) BTreeMap<String, String>);

/// The difference between two descriptors: the new text of each part that differs, or `None` for one that is gone.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Patch(pub(crate) BTreeMap<String, Option<String>>);

/// One of [`LISTS`] in a text.
struct List {
    name: &'static str,
    chunk_elements: usize,
    /// The offset after the opening bracket.
    start: usize,
    /// Each element with the comma and the white space before it, so that appending one changes no other.
    elements: Vec<Range<usize>>,
}

impl Parts {
    pub(crate) fn split(text: &str) -> Parts {
        let (mut parts, mut head, mut copied) = (BTreeMap::new(), String::new(), 0);
        for list in lists(text) {
            head.push_str(&text[copied..list.start]);
            copied = list.start;
            for (number, chunk) in list.elements.chunks(list.chunk_elements).enumerate() {
                let end = chunk[chunk.len() - 1].end;
                parts.insert(format!("{}/{number:08}", list.name), text[copied..end].to_owned());
                copied = end;
            }
        }
        head.push_str(&text[copied..]);
        parts.insert(HEAD.to_owned(), head);
        Parts(parts)
    }

    /// The text; `None` if the head is missing.
    pub(crate) fn join(&self) -> Option<String> {
        let head = self.0.get(HEAD)?;
        let (mut text, mut copied) = (String::with_capacity(self.0.values().map(String::len).sum()), 0);
        for list in lists(head) {
            text.push_str(&head[copied..list.start]);
            copied = list.start;
            let prefix = format!("{}/", list.name);
            let chunks = self.0.range(prefix.clone()..);
            text.extend(chunks.map_while(|(name, chunk)| name.starts_with(&prefix).then_some(chunk.as_str())));
        }
        text.push_str(&head[copied..]);
        Some(text)
    }

    /// What turns these parts into `next`.
    pub(crate) fn patch_to(&self, next: &Parts) -> Patch {
        let changed = next.0.iter().filter(|(name, text)| self.0.get(*name) != Some(text));
        let changed = changed.map(|(name, text)| (name.clone(), Some(text.clone())));
        let gone = self.0.keys().filter(|name| !next.0.contains_key(*name));
        Patch(changed.chain(gone.map(|name| (name.clone(), None))).collect())
    }

    pub(crate) fn apply(&mut self, patch: &Patch) {
        for (name, text) in &patch.0 {
            match text {
                Some(text) => self.0.insert(name.clone(), text.clone()),
                None => self.0.remove(name),
            };
        }
    }

    /// Rejects parts that are too long.
    pub(crate) fn validate(&self) -> Result<(), StoreError> {
        self.0.iter().try_for_each(|(name, text)| validate(name, Some(text)))
    }
}

impl Patch {
    /// Rejects a patch that names unknown parts, makes one too long or removes the head.
    pub(crate) fn validate(&self) -> Result<(), StoreError> {
        self.0.iter().try_for_each(|(name, text)| validate(name, text.as_ref()))
    }
}

fn validate(name: &str, text: Option<&String>) -> Result<(), StoreError> {
    let is_known = match name.split_once('/') {
        Some((list, number)) => {
            let is_number = number.len() == 8 && number.bytes().all(|digit| digit.is_ascii_digit());
            is_number && LISTS.iter().any(|(known, _)| *known == list)
        }
        None => name == HEAD && text.is_some(),
    };
    let why = match text.map_or(0, String::len) {
        _ if !is_known => format!("the change of the descriptor's part {name:?} is not allowed"),
        bytes if PART_BYTES_MAX < bytes => {
            format!("the descriptor's part {name} has {bytes} bytes, but the limit is {PART_BYTES_MAX}")
        }
        _ => return Ok(()),
    };
    Err(StoreError::InvalidTransaction(why))
}

/// Finds the first complete occurrence of each of [`LISTS`] in the top-level object, in the order of the text.
fn lists(text: &str) -> Vec<List> {
    let bytes = text.as_bytes();
    let (mut found, mut open): (Vec<List>, Option<List>) = (Vec::new(), None);
    let (mut at, mut depth, mut field) = (0, 0_usize, "");
    while at < bytes.len() {
        match bytes[at] {
            b'"' => {
                let Some(end) = closing_quote(bytes, at) else { break };
                if depth == 1 {
                    field = &text[at + 1..end];
                }
                at = end;
            }
            bracket @ (b'{' | b'[') => {
                depth += 1;
                if depth == 2 && bracket == b'[' && found.iter().all(|list| list.name != field) {
                    let known = LISTS.into_iter().find(|(name, _)| *name == field);
                    open = known.map(|(name, chunk_elements)| List {
                        name,
                        chunk_elements,
                        start: at + 1,
                        elements: Vec::new(),
                    });
                }
            }
            separator @ (b',' | b'}' | b']') => {
                if let Some(list) = open.as_mut().filter(|_| depth == 2) {
                    let start = list.elements.last().map_or(list.start, |element| element.end);
                    let end = start + text[start..at].trim_ascii_end().len();
                    list.elements
                        .extend(Some(start..end).filter(|element| !element.is_empty()));
                }
                if separator != b',' {
                    found.extend(open.take_if(|_| depth == 2));
                    depth = depth.saturating_sub(1);
                }
            }
            _ => {}
        }
        at += 1;
    }
    found
}

/// The offset of the quote that ends the string whose first quote is at `start`.
fn closing_quote(bytes: &[u8], start: usize) -> Option<usize> {
    let mut at = start + 1;
    loop {
        match *bytes.get(at)? {
            b'"' => return Some(at),
            b'\\' => at += 2,
            _ => at += 1,
        }
    }
}
