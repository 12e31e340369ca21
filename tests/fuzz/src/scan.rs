//! Parallel query: a storage node's scanner on any context and any page, and a backend on any reply.
//!
//! The scanner runs without the node's containment of panics, and the backend must accept whatever it answers.

mod samples;

use bytes::Bytes;
use engine::Scanner;
use pg_scan::answer::{Answer, PageOutcome};
use pg_scan::context::Opening;
use pg_scan::evaluator::Evaluator;
use pg_scan::page::{AlignedPage, Page};
use pg_scan::program::Program;
use pg_scan::rows::Rows;
use pg_scan::{HeapScanner, codec};
use units::PAGE_BYTES;
use wire_format::scan::{ANSWER_BYTES_MAX, ScanCommand, ScanReply};

use crate::input::{Input, part};
use samples::{PAGE_HEAD_BYTES, PROGRAMS_COUNT};

const BLOCKS: std::ops::Range<u32> = 7..9;

/// The input is two later parts, and then the first.
pub(crate) fn context(data: &[u8]) -> Option<Answer> {
    let mut input = Input::new(data);
    let (second, third) = (input.part(), input.part());
    checked_scan(
        &[input.rest(), second, third].map(Bytes::copy_from_slice),
        &samples::page(),
    )
}

/// The input is the number of a program, and a page without its free space.
pub(crate) fn page(data: &[u8]) -> Option<Answer> {
    let mut input = Input::new(data);
    checked_scan(&samples::context(input.u8()), input.rest())
}

/// The input is the number of a program, and a message of the backend's scan connection.
pub(crate) fn reply(data: &[u8]) -> Option<Answer> {
    let mut input = Input::new(data);
    let (program, message) = (samples::program(input.u8()), Bytes::copy_from_slice(input.rest()));
    if let Ok(command) = codec::decode::<ScanCommand>(message.clone(), "command") {
        assert_eq!(codec::decode(codec::encode(&command), "command"), Ok(command));
    }
    let mut pushdown = samples::pushdown(&program);
    pushdown.submit(BLOCKS);
    let received = codec::decode(message, "reply").and_then(|reply| pushdown.receive(reply));
    pushdown.decline_awaited();
    let answer = pushdown.take_answer().expect("no block is awaited");
    assert!(answer.pages.iter().map(|(block, _)| *block).eq(BLOCKS));
    (received.is_ok() && unpacks(&answer, &program)).then_some(answer)
}

pub(crate) fn context_seeds() -> Vec<Vec<u8>> {
    let contexts = (0..PROGRAMS_COUNT).map(samples::context);
    contexts
        .map(|parts| [part(&parts[1]), part(&parts[2]), parts[0].to_vec()].concat())
        .collect()
}

pub(crate) fn page_seeds() -> Vec<Vec<u8>> {
    (0..PROGRAMS_COUNT)
        .map(|number| [vec![number], samples::page()].concat())
        .collect()
}

pub(crate) fn reply_seeds() -> Vec<Vec<u8>> {
    let seed = |number| {
        let answer = scan(&samples::context(number), &samples::page());
        let reply = ScanReply {
            number: 0,
            first_block: BLOCKS.start,
            count: BLOCKS.len() as u32,
            answer,
        };
        [&[number], &*codec::encode(&reply)].concat()
    };
    (0..PROGRAMS_COUNT).map(seed).collect()
}

fn checked_scan(context: &[Bytes], compact_page: &[u8]) -> Option<Answer> {
    let bytes = scan(context, compact_page)?;
    assert!(bytes.len() <= ANSWER_BYTES_MAX);
    let program = Opening::decode(&context[0])
        .expect("the scanner has accepted it")
        .program;
    let evaluator = Evaluator::new(&program).expect("the scanner has accepted it");
    let (answer, _) = Answer::decode(bytes, BLOCKS, evaluator.shape()).expect("the backend accepts the answer");
    // Overlapping tuples may have more datums than one page holds.
    unpacks(&answer, &program).then_some(answer)
}

fn scan(context: &[Bytes], compact_page: &[u8]) -> Option<Bytes> {
    let (mut input, mut page): (_, Page) = (Input::new(compact_page), [0; PAGE_BYTES]);
    let (head, tail) = (input.take(PAGE_HEAD_BYTES), input.take(PAGE_BYTES - PAGE_HEAD_BYTES));
    page[..head.len()].copy_from_slice(head);
    page[PAGE_BYTES - tail.len()..].copy_from_slice(tail);
    let mut scan = HeapScanner(units::EngineId::POSTGRESQL_15).begin(context).ok()?;
    BLOCKS.for_each(|block| scan.evaluate(block, &page));
    Some(scan.finish())
}

fn unpacks(answer: &Answer, program: &Program) -> bool {
    answer.pages.iter().all(|(_, outcome)| match outcome {
        PageOutcome::Rows(packed) => Rows::new(program).unpack(packed, &mut AlignedPage::default()).is_ok(),
        _ => true,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_seed_has_rows_that_pass() {
        let answers = (context_seeds().into_iter().map(|seed| context(&seed)))
            .chain(page_seeds().into_iter().map(|seed| page(&seed)))
            .chain(reply_seeds().into_iter().map(|seed| reply(&seed)));
        for (number, answer) in answers.enumerate() {
            let has_result =
                |answer: &Answer| !answer.groups.is_empty() || matches!(answer.pages[0].1, PageOutcome::Rows(_));
            assert!(answer.as_ref().is_some_and(has_result), "seed {number}: {answer:?}");
        }
    }
}
