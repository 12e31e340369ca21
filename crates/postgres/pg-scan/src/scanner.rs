//! The evaluator as a storage node runs it.
//!
//! Invariant: an answer is never longer than the protocol allows. The pages that do not fit are declined.

use bytes::Bytes;
use engine::{PageScan, ScanError, Scanner};
use units::{EngineId, PAGE_BYTES};
use wire_format::scan::ANSWER_BYTES_MAX;

use crate::answer::{Answer, PageOutcome};
use crate::bloom::BloomFilter;
use crate::codec;
use crate::context::{Opening, Part};
use crate::evaluator::{Evaluator, Visible};
use crate::outcome::HandBack;
use crate::page::{HeapPage, Page};
use crate::verdicts::Verdicts;
use crate::visibility::visible_items;

/// Scans the heap pages in the volumes of one major version. All versions have the same page format.
#[derive(Clone, Debug)]
pub struct HeapScanner(pub EngineId);

struct HeapScan {
    evaluator: Evaluator,
    verdicts: Verdicts,
    answer: Answer,
    /// These two are reused from page to page.
    items: Vec<u16>,
    packed: Vec<u8>,
}

impl Scanner for HeapScanner {
    fn engine(&self) -> EngineId {
        self.0.clone()
    }

    fn begin(&self, context: &[Bytes]) -> Result<Box<dyn PageScan>, ScanError> {
        let (opening, parts) = context.split_first().ok_or_else(|| refusal("its context is empty"))?;
        let Opening { horizon, program } = Opening::decode(opening).map_err(refusal)?;
        let mut evaluator = Evaluator::new(&program).map_err(refusal)?;
        let mut tiles = Vec::new();
        for part in parts {
            match codec::decode(part.clone(), "part").map_err(refusal)? {
                Part::Tile { number, verdicts } => tiles.push((number, verdicts)),
                Part::Filter { index, words } => match BloomFilter::from_bytes(words) {
                    Some(filter) if (index as usize) < program.join_keys.len() => {
                        evaluator.set_bloom_filter(index as usize, Some(filter))
                    }
                    _ => return Err(refusal("a Bloom filter is malformed")),
                },
            }
        }
        Ok(Box::new(HeapScan {
            evaluator,
            verdicts: Verdicts::new(horizon, tiles.into_iter().collect()),
            answer: Answer::default(),
            items: Vec::new(),
            packed: Vec::new(),
        }))
    }
}

impl PageScan for HeapScan {
    fn evaluate(&mut self, block: u32, page: &[u8]) {
        let outcome = page
            .try_into()
            .or(Err(HandBack::Layout))
            .and_then(|page| self.outcome_of(page));
        self.answer
            .pages
            .push((block, outcome.unwrap_or_else(PageOutcome::HandedBack)));
    }

    fn finish(mut self: Box<Self>) -> Bytes {
        self.answer.groups = self.evaluator.take_groups();
        let bytes = self.answer.encode(&Vec::from_iter(self.verdicts.missing));
        if bytes.len() <= ANSWER_BYTES_MAX {
            return bytes;
        }
        let pages = self
            .answer
            .pages
            .iter()
            .map(|(block, _)| (*block, PageOutcome::Declined));
        Answer {
            pages: pages.collect(),
            ..Answer::default()
        }
        .encode(&[])
    }
}

impl HeapScan {
    fn outcome_of(&mut self, page: &Page) -> Result<PageOutcome, HandBack> {
        if self.evaluator.is_full() {
            return Ok(PageOutcome::Declined);
        }
        let heap_page = HeapPage::new(page)?;
        let visible = if self.verdicts.horizon.trusts_all_visible && heap_page.is_all_visible() {
            Visible::All
        } else if let Some(items) = visible_items(heap_page, &mut self.verdicts, &mut self.items)? {
            Visible::Items(items)
        } else {
            return Ok(PageOutcome::Declined);
        };
        self.evaluator.evaluate(page, visible)?;
        let counts = self.evaluator.take_counts();
        self.packed.clear();
        self.evaluator.rows().pack(page, &mut self.packed);
        let outcome = match self.packed.len() {
            0 => PageOutcome::Evaluated,
            1..=PAGE_BYTES => PageOutcome::Rows(Bytes::copy_from_slice(&self.packed)),
            // The page itself is shorter.
            _ => return Ok(PageOutcome::Declined),
        };
        self.answer.count(counts);
        Ok(outcome)
    }
}

fn refusal(reason: impl ToString) -> ScanError {
    ScanError(reason.to_string())
}
