//! Decides when the library asks for a run of pages with one question. InnoDB reads one page with each call, also in a scan.
//!
//! Invariant: a page is taken from a run only if InnoDB has not written it since the run was planned, which is before it is fetched.
//! InnoDB therefore never gets a version that is older than the one that a disk would have.

use std::collections::VecDeque;
use std::ops::Range;

/// A run ends with an extent, which is what InnoDB reads ahead at once. It has one bit of a `u64` for each page.
pub(crate) const RUN_PAGES: u32 = u64::BITS;
/// Beyond this many runs, the oldest is dropped.
const RUNS_MAX: usize = 8;
/// How many of the latest reads are remembered.
const HISTORY_READS: usize = 64;
/// A read belongs to a scan if this many of the [`SCAN_WINDOW_PAGES`] before it were read lately. Gaps are allowed, because
/// several threads of InnoDB read for one scan.
const SCAN_PAGES_MIN: u32 = 10;
/// The same for InnoDB's own threads, which do its read-ahead and skip the pages that it has.
const BACKGROUND_PAGES_MIN: u32 = 3;
const SCAN_WINDOW_PAGES: u32 = 14;

struct Run<T> {
    space: u32,
    blocks: Range<u32>,
    /// The pages that InnoDB has neither read nor written since the run was planned.
    usable: u64,
    buffer: T,
}

/// The runs of one server. `T` is a shared buffer, which the first thread that needs it fills.
#[derive(Default)]
pub struct ReadAhead<T> {
    history: VecDeque<(u32, u32)>,
    runs: VecDeque<Run<T>>,
}

impl<T: Clone + Default> ReadAhead<T> {
    /// Notes a read. Returns the blocks and the buffer of the run that has the page, or `None` if it must be fetched alone.
    /// `is_background` says that no statement waits in this thread.
    pub fn read(&mut self, space: u32, block: u32, is_background: bool) -> Option<(Range<u32>, T)> {
        if self.history.len() == HISTORY_READS {
            self.history.pop_front();
        }
        self.history.push_back((space, block));
        let pages_min = if is_background {
            BACKGROUND_PAGES_MIN
        } else {
            SCAN_PAGES_MIN
        };
        if self.find(space, block).is_none() && pages_min <= self.neighbors_count(space, block) {
            self.runs.truncate(RUNS_MAX - 1);
            self.runs.push_front(Run {
                space,
                blocks: block..(block | (RUN_PAGES - 1)).saturating_add(1),
                usable: u64::MAX << (block % RUN_PAGES),
                buffer: T::default(),
            });
        }
        self.take(space, block)
    }

    /// InnoDB has written this page.
    pub fn note_write(&mut self, space: u32, block: u32) {
        self.take(space, block);
    }

    /// InnoDB has truncated this tablespace.
    pub fn note_truncation(&mut self, space: u32) {
        self.runs.retain(|run| run.space != space);
    }

    fn neighbors_count(&self, space: u32, block: u32) -> u32 {
        let window = block.saturating_sub(SCAN_WINDOW_PAGES)..block;
        let near = self
            .history
            .iter()
            .filter(|(of, read)| *of == space && window.contains(read));
        near.fold(0_u32, |pages, (_, read)| pages | (1 << (block - read)))
            .count_ones()
    }

    fn find(&self, space: u32, block: u32) -> Option<usize> {
        let covers = |run: &Run<T>| run.space == space && run.blocks.start / RUN_PAGES == block / RUN_PAGES;
        self.runs.iter().position(covers)
    }

    fn take(&mut self, space: u32, block: u32) -> Option<(Range<u32>, T)> {
        let index = self.find(space, block)?;
        let (run, bit) = (&mut self.runs[index], 1 << (block % RUN_PAGES));
        let taken = (run.usable & bit != 0).then(|| (run.blocks.clone(), run.buffer.clone()));
        run.usable &= !bit;
        if run.usable == 0 {
            self.runs.remove(index);
        }
        taken
    }
}

#[cfg(test)]
mod tests {
    use std::cell::OnceCell;
    use std::rc::Rc;

    use super::*;

    #[test]
    fn a_scan_is_fetched_in_runs_and_scattered_reads_are_not() {
        let mut ahead = ReadAhead::<()>::default();
        let mut runs = Vec::from_iter((0..128).filter_map(|block| Some(ahead.read(5, block, false)?.0)));
        runs.dedup();
        assert_eq!((runs, ahead.runs.len()), (vec![10..64, 64..128], 0));
        assert!((0..1000).all(|step| ahead.read(6, step * 2, false).is_none()));
    }

    #[test]
    fn an_extent_that_innodb_reads_ahead_with_gaps_takes_one_run() {
        let mut ahead = ReadAhead::<()>::default();
        let runs = Vec::from_iter((64..128).step_by(3).map(|block| Some(ahead.read(5, block, true)?.0)));
        assert!(runs[..3].iter().all(Option::is_none) && runs[3..].iter().all(|run| *run == Some(73..128)));
        assert!((0..1000).all(|step| ahead.read(6, step * 5, true).is_none()));
    }

    #[test]
    fn a_run_gives_the_version_that_a_disk_has_after_any_writes_and_truncations() {
        const PAGES: u32 = 256;
        let mut ahead = ReadAhead::<Rc<OnceCell<Vec<u32>>>>::default();
        let (mut disk, mut cursors, mut hits_count, mut state) = ([[0; PAGES as usize]; 3], [0; 3], 0, 1_u64);
        let mut below = |limit: u32| {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            (state >> 33) as u32 % limit
        };
        for version in 1..100_000 {
            let (space, block) = (below(3), below(PAGES));
            let (file, cursor) = (&mut disk[space as usize], &mut cursors[space as usize]);
            match below(200) {
                0 => {
                    file[block as usize..].fill(0);
                    ahead.note_truncation(space);
                }
                1..5 => *cursor = block,
                5..60 => {
                    file[block as usize] = version;
                    ahead.note_write(space, block);
                }
                _ => {
                    *cursor = (*cursor + 1) % PAGES;
                    if let Some((run, buffer)) = ahead.read(space, *cursor, space == 0) {
                        let pages = buffer.get_or_init(|| file[run.start as usize..run.end as usize].to_vec());
                        assert_eq!(pages[(*cursor - run.start) as usize], file[*cursor as usize]);
                        hits_count += 1;
                    }
                }
            }
            assert!(ahead.runs.len() <= RUNS_MAX);
        }
        assert!(10_000 < hits_count, "{hits_count}");
    }
}
