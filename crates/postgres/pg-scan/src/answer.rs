//! What the storage returns for a run of blocks.

use std::ops::Range;

use bytes::Bytes;
use wire_format::codec::{Reader, Writer};
use wire_format::{CodecError, Element, layout};

use crate::groups::{Records, Shape};
use crate::outcome::{HandBack, RowCounts};

/// The result of consecutive blocks.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Answer {
    /// Every block, in ascending order.
    pub pages: Vec<(u32, PageOutcome)>,
    /// The partial aggregates of the evaluated pages. A key may appear more than once.
    pub groups: Records,
    /// The rows of the evaluated pages.
    pub counts: RowCounts,
}

/// What became of one page.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum PageOutcome {
    /// Its rows are in the groups, or none has passed.
    Evaluated,
    /// These rows have passed. [`Rows::unpack`](crate::rows::Rows::unpack) reads them.
    Rows(Bytes),
    /// The node could not decide it.
    HandedBack(HandBack),
    /// The backend has to evaluate it itself.
    Declined,
}

layout! { enum PageOutcome { 0 => Evaluated, 1 => Rows(rows), 2 => HandedBack(reason), 3 => Declined } }

impl Answer {
    pub(crate) fn declined(blocks: Range<u32>) -> Answer {
        Answer {
            pages: blocks.map(|block| (block, PageOutcome::Declined)).collect(),
            ..Answer::default()
        }
    }

    /// Reads a node's answer for exactly these blocks, and the numbers of the tiles that the node has lacked. A program
    /// with groups has a `shape`.
    pub fn decode(bytes: Bytes, blocks: Range<u32>, shape: Option<&Shape>) -> Result<(Answer, Vec<u32>), CodecError> {
        let mut input = Reader::new(bytes);
        if (input.u32("first block")?, input.count(1, "pages")?) != (blocks.start, blocks.len()) {
            return Err(CodecError::Malformed("range of blocks"));
        }
        let pages = blocks.map(|block| Ok((block, PageOutcome::read(&mut input, "page")?)));
        let pages = pages.collect::<Result<_, CodecError>>()?;
        let (groups, counts) = (input.bytes("groups")?, RowCounts::read(&mut input, "counts")?);
        let groups = match shape {
            None if !groups.is_empty() => return Err(CodecError::Malformed("groups")),
            None => Records::default(),
            Some(shape) => Records::decode(&groups, shape, counts.visible)?,
        };
        let answer = Answer { pages, groups, counts };
        let missing_tiles = Vec::read(&mut input, "missing tiles")?;
        input.finish()?;
        answer
            .is_possible(shape.is_some())
            .then_some((answer, missing_tiles))
            .ok_or(CodecError::Malformed("result"))
    }

    pub(crate) fn encode(&self, missing_tiles: &[u32]) -> Bytes {
        let mut out = Writer::default();
        self.pages.first().map_or(0, |(block, _)| *block).write(&mut out);
        out.list(&self.pages, |(_, outcome), out| outcome.write(out));
        out.bytes(self.groups.0.as_flattened());
        self.counts.write(&mut out);
        out.list(missing_tiles, u32::write);
        out.finish()
    }

    /// Adds the answer for the blocks that follow.
    pub(crate) fn followed_by(mut self, next: Answer) -> Answer {
        self.pages.extend(next.pages);
        self.groups.0.extend(next.groups.0);
        self.count(next.counts);
        self
    }

    pub(crate) fn count(&mut self, counts: RowCounts) {
        self.counts.visible += counts.visible;
        self.counts.removed_by_conditions += counts.removed_by_conditions;
        self.counts.removed_by_bloom_filters += counts.removed_by_bloom_filters;
        self.counts.removed_by_bound += counts.removed_by_bound;
    }

    pub(crate) fn declined_count(&self) -> usize {
        self.pages
            .iter()
            .filter(|(_, outcome)| *outcome == PageOutcome::Declined)
            .count()
    }

    /// Whether a program with or without groups can have given the answer.
    fn is_possible(&self, has_groups: bool) -> bool {
        let RowCounts {
            visible,
            removed_by_conditions,
            removed_by_bloom_filters,
            removed_by_bound,
        } = self.counts;
        let has_rows = || {
            self.pages
                .iter()
                .any(|(_, outcome)| matches!(outcome, PageOutcome::Rows(_)))
        };
        let removed = [removed_by_conditions, removed_by_bloom_filters, removed_by_bound];
        !(has_groups && has_rows())
            && removed.into_iter().fold(0, u64::saturating_add) <= visible
            && visible <= (self.pages.len() * crate::page::ITEMS_MAX) as u64
    }
}
