//! A record: a header with the key's hash and length, the key, the states, and the texts of those states.
//!
//! A foreign record has PostgreSQL's own partial states instead, as a list of fields behind its length. Only PostgreSQL combines those.

use wire_format::CodecError;

use super::key::{self, Field};
use super::state::{Fold, State};
use super::{Word, ZERO};
use crate::value::Type;

const IS_FOREIGN: u64 = 1 << 31;

/// What the records of one aggregation consist of.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Shape {
    keys: Vec<Type>,
    /// Each aggregate, with the position of its first word among the states.
    folds: Vec<(Fold, usize)>,
    /// The positions of the words that stand for a text.
    texts: Vec<usize>,
    state_words: usize,
}

impl Shape {
    /// The shape with these keys and aggregates.
    pub fn new(keys: Vec<Type>, folds: impl IntoIterator<Item = Fold>) -> Shape {
        let mut shape = Shape {
            keys,
            ..Shape::default()
        };
        for fold in folds {
            shape.folds.push((fold, shape.state_words));
            shape.texts.extend(fold.keeps_text().then_some(shape.state_words + 1));
            shape.state_words += fold.words_count();
        }
        shape
    }

    /// The types of the keys.
    pub fn keys(&self) -> &[Type] {
        &self.keys
    }

    /// The aggregates, each with its position.
    pub(crate) fn folds(&self) -> &[(Fold, usize)] {
        &self.folds
    }

    pub(crate) fn state_words(&self) -> usize {
        self.state_words
    }

    pub(super) fn text_positions(&self) -> &[usize] {
        &self.texts
    }
}

/// One record.
#[derive(Clone, Copy)]
pub struct Record<'a> {
    pub(crate) words: &'a [Word],
    pub(crate) shape: &'a Shape,
}

impl<'a> Record<'a> {
    /// Removes the first record, unless it is incomplete.
    #[inline]
    pub(crate) fn take(words: &mut &'a [Word], shape: &'a Shape) -> Option<Record<'a>> {
        let header = u64::from_le_bytes(*words.first()?);
        let rest = words.get(1 + key_words(header)..)?;
        let number = |position: usize| usize::try_from(u64::from_le_bytes(*rest.get(position)?)).ok();
        let rest_words = match header & IS_FOREIGN {
            0 => (shape.texts.iter()).try_fold(shape.state_words, |sum, &text| {
                sum.checked_add(number(text)?.div_ceil(8))
            })?,
            _ => number(0)?.checked_add(1)?,
        };
        let words = words.split_off(..rest_words.checked_add(1 + key_words(header))?)?;
        Some(Record { words, shape })
    }

    /// The values of its key.
    #[inline]
    pub fn fields(self) -> impl Iterator<Item = Field<'a>> + Clone {
        key::decode(self.key(), self.shape.keys.len())
    }

    /// Its states, unless it is foreign.
    #[inline]
    pub fn states(self) -> impl Iterator<Item = State<'a>> {
        let (states, mut texts) = self.rest().split_at_checked(self.shape.state_words).unwrap_or_default();
        self.shape.folds.iter().map_while(move |&(fold, at)| {
            fold.read(states.get(at..at + fold.words_count())?, |length| {
                key::take_text(&mut texts, length)
            })
        })
    }

    /// PostgreSQL's states, of which there are this many, if it is foreign.
    #[inline]
    pub fn foreign_states(self, count: usize) -> Option<impl Iterator<Item = Field<'a>>> {
        self.is_foreign().then(|| key::decode(&self.rest()[1..], count))
    }

    #[inline]
    pub(crate) fn is_foreign(self) -> bool {
        self.header() & IS_FOREIGN != 0
    }

    #[inline]
    pub(crate) fn hash(self) -> u32 {
        (self.header() >> 32) as u32
    }

    #[inline]
    pub(crate) fn key(self) -> &'a [Word] {
        &self.words[1..][..key_words(self.header())]
    }

    /// All that follows the key.
    #[inline]
    pub(crate) fn rest(self) -> &'a [Word] {
        &self.words[1 + key_words(self.header())..]
    }

    #[inline]
    fn header(self) -> u64 {
        u64::from_le_bytes(self.words[0])
    }

    /// Whether the evaluator can have made it from this many rows.
    fn is_valid(self, rows_count: u64) -> bool {
        let (keys, folds) = (&self.shape.keys, &self.shape.folds);
        let fields = self.fields().zip(keys).filter(|(field, of)| field.has_type(**of));
        let states = self.states().zip(folds);
        !self.is_foreign()
            && self.hash() == key::hash(self.key())
            && fields.count() == keys.len()
            && states
                .filter(|(state, (fold, _))| fold.accepts(*state, rows_count))
                .count()
                == folds.len()
    }
}

#[inline]
pub(super) fn header(hash: u32, key_words: usize) -> Word {
    assert!((key_words as u64) < IS_FOREIGN, "a key is smaller than 16 GiB");
    (u64::from(hash) << 32 | key_words as u64).to_le_bytes()
}

#[inline]
pub(super) fn key_words(header: u64) -> usize {
    (header & (IS_FOREIGN - 1)) as usize
}

/// Records of one shape, without gaps.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Records(pub(crate) Vec<Word>);

impl Records {
    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Their size.
    pub fn bytes_count(&self) -> usize {
        self.0.as_flattened().len()
    }

    /// Each one in turn.
    pub fn iter<'a>(&'a self, shape: &'a Shape) -> impl Iterator<Item = Record<'a>> {
        let mut rest = self.0.as_slice();
        std::iter::from_fn(move || Record::take(&mut rest, shape))
    }

    /// The one at a position, which starts at zero and is moved to the next.
    #[inline]
    pub fn next<'a>(&'a self, position: &mut usize, shape: &'a Shape) -> Option<Record<'a>> {
        Record::take(&mut &self.0[*position..], shape).inspect(|record| *position += record.words.len())
    }

    /// Checks records that the evaluator of a storage node has made from this many rows.
    pub(crate) fn decode(bytes: &[u8], shape: &Shape, rows_count: u64) -> Result<Records, CodecError> {
        let (words, excess) = bytes.as_chunks();
        let mut rest = words;
        while Record::take(&mut &*rest, shape).is_some_and(|record| record.is_valid(rows_count)) {
            Record::take(&mut rest, shape);
        }
        let is_valid = rest.is_empty() && excess.is_empty();
        is_valid
            .then(|| Records(words.to_vec()))
            .ok_or(CodecError::Malformed("groups"))
    }

    /// Begins a record with a key of this many fields. The caller appends its states.
    pub(crate) fn begin<'a>(&mut self, count: usize, fields: impl IntoIterator<Item = Field<'a>>) {
        let start = self.0.len();
        self.0.push(ZERO);
        key::encode(count, fields, &mut self.0);
        let key = &self.0[start + 1..];
        self.0[start] = header(key::hash(key), key.len());
    }

    pub(crate) fn push_foreign(&mut self, keys: &[Field<'_>], states: &[Field<'_>]) {
        let start = self.0.len();
        self.begin(keys.len(), keys.iter().copied());
        self.0[start] = (u64::from_le_bytes(self.0[start]) | IS_FOREIGN).to_le_bytes();
        let length_at = self.0.len();
        self.0.push(ZERO);
        key::encode(states.len(), states.iter().copied(), &mut self.0);
        self.0[length_at] = ((self.0.len() - length_at - 1) as u64).to_le_bytes();
    }
}
