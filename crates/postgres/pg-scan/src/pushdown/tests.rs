//! The backend's state machine against the node's scanner.

use engine::Scanner;
use units::{PAGE_BYTES, RelationKey};

use super::*;
use crate::answer::PageOutcome;
use crate::outcome::HandBack;
use crate::page::Page;
use crate::program::Output;
use crate::scanner::HeapScanner;
use crate::verdicts::Horizon;

/// The table's transactions wrap around.
const OLDEST: u32 = (100 * TILE_IDS).wrapping_neg();
const END: u32 = 4000 * TILE_IDS;
const ALL_COMMITTED: Option<u8> = Some(0x55);

/// Every byte of `pg_xact` has this value, or it cannot be read.
impl Transactions for Option<u8> {
    fn status_page(&self, _: u32) -> Option<Page> {
        self.map(|codes| [codes; PAGE_BYTES])
    }

    fn was_running(&self, _: u32) -> bool {
        false
    }

    fn is_own(&self, _: u32) -> bool {
        false
    }
}

struct Scan {
    pushdown: Pushdown<Option<u8>>,
    context: Vec<Bytes>,
}

impl Scan {
    fn new(status: Option<u8>, has_overflowed: bool) -> Scan {
        let program = Program {
            columns: Vec::new(),
            conditions: Vec::new(),
            join_keys: Vec::new(),
            bound: None,
            output: Output::Rows(Vec::new()),
        };
        let horizon = Horizon {
            oldest: OLDEST,
            xmin: OLDEST,
            end: END,
            trusts_all_visible: true,
        };
        let snapshot = Snapshot {
            horizon,
            xmax: END,
            running: Vec::new(),
            has_overflowed,
            own: None,
        };
        let fork = RelationKey {
            tablespace: 1663,
            database: 5,
            relation: 16384,
        }
        .fork(0);
        Scan {
            pushdown: Pushdown::new(fork, Lsn::ZERO, &program, snapshot, status).unwrap(),
            context: Vec::new(),
        }
    }

    /// A node's replies to the pending commands, each for at most `pages_max` pages.
    fn replies(&mut self, pages_max: usize) -> Vec<ScanReply> {
        let mut replies = Vec::new();
        for command in self.pushdown.take_commands() {
            match command {
                ScanCommand::Append(part) => self.context.push(part),
                ScanCommand::Scan {
                    number, first, count, ..
                } => {
                    for blocks in Vec::from_iter(first.block..first.block + count).chunks(pages_max) {
                        let mut scan = HeapScanner(units::EngineId::POSTGRESQL_15)
                            .begin(&self.context)
                            .unwrap();
                        blocks.iter().for_each(|&block| scan.evaluate(block, &page(block)));
                        replies.push(ScanReply {
                            number,
                            first_block: blocks[0],
                            count: blocks.len() as u32,
                            answer: Some(scan.finish()),
                        });
                    }
                }
            }
        }
        replies
    }

    /// Later requests are answered first, and every reply arrives twice.
    fn run(&mut self, runs_count: u32, pages_max: usize) -> Answer {
        (0..runs_count).for_each(|run| self.pushdown.submit(run * RUN_PAGES_MAX..(run + 1) * RUN_PAGES_MAX));
        for _ in 0..=REPEATS_MAX {
            let mut replies = self.replies(pages_max);
            replies.sort_by_key(|reply| std::cmp::Reverse(reply.number));
            for reply in replies {
                assert_eq!(self.pushdown.receive(reply.clone()), Ok(()));
                assert!(self.pushdown.receive(reply).is_err());
            }
        }
        let answer = std::iter::from_fn(|| self.pushdown.take_answer())
            .reduce(Answer::followed_by)
            .unwrap();
        assert!(
            answer
                .pages
                .iter()
                .map(|(block, _)| *block)
                .eq(0..runs_count * RUN_PAGES_MAX)
        );
        answer
    }
}

/// Each block has one row, whose transaction lies in a tile of its own.
fn page(block: u32) -> Page {
    let (mut page, start) = ([0; PAGE_BYTES], PAGE_BYTES - 24);
    page[12..20].copy_from_slice([28, start as u16, 8192, 8196].map(u16::to_le_bytes).as_flattened());
    page[24..28].copy_from_slice(&(start as u32 | 1 << 15 | 24 << 17).to_le_bytes());
    page[start..][..4].copy_from_slice(&OLDEST.wrapping_add(block * TILE_IDS + 8).to_le_bytes());
    page[start + 22] = 24;
    page
}

#[test]
fn each_page_counts_once_although_tiles_are_missing_and_replies_are_split() {
    for pages_max in [256, 200, 100, 7] {
        let answer = Scan::new(ALL_COMMITTED, false).run(3, pages_max);
        assert_eq!(answer.counts.visible as usize + answer.declined_count(), 768);
        assert_eq!(answer.declined_count() == 0, 256 <= REPEATS_MAX * pages_max);
    }
}

#[test]
fn pages_are_declined_when_their_tiles_take_too_much_room() {
    let every_other_aborted = Some(0x99);
    let answer = Scan::new(every_other_aborted, false).run(3, 256);
    assert_eq!((answer.counts.visible, answer.declined_count()), (256, 512));
}

#[test]
fn lookups_of_subtransactions_are_limited() {
    let mut scan = Scan::new(ALL_COMMITTED, true);
    assert_eq!((scan.run(1, 256).declined_count(), scan.pushdown.tiles.len()), (256, 3));
}

#[test]
fn pages_are_handed_back_when_their_status_is_gone() {
    let answer = Scan::new(None, false).run(1, 256);
    assert!(
        answer
            .pages
            .iter()
            .all(|(_, outcome)| *outcome == PageOutcome::HandedBack(HandBack::Visibility))
    );
}

#[test]
fn a_lost_connection_declines_only_the_unanswered_blocks() {
    let mut scan = Scan::new(ALL_COMMITTED, false);
    scan.pushdown.submit(4080..4090);
    let replies = scan.replies(4);
    assert!(
        scan.pushdown
            .receive(ScanReply {
                first_block: 4080,
                ..replies[1].clone()
            })
            .is_err()
    );
    scan.pushdown.receive(replies[0].clone()).unwrap();
    assert_eq!(scan.pushdown.take_answer(), None);
    scan.pushdown.decline_awaited();
    let answer = scan.pushdown.take_answer().unwrap();
    assert_eq!((answer.counts.visible, answer.declined_count()), (4, 6));
}

#[test]
fn a_node_refuses_another_version() {
    let mut scan = Scan::new(ALL_COMMITTED, false);
    scan.replies(1);
    let mut opening = scan.context[0].to_vec();
    opening[0] += 1;
    assert!(
        HeapScanner(units::EngineId::POSTGRESQL_15)
            .begin(&[opening.into()])
            .is_err()
    );
}
