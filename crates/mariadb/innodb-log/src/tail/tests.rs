use super::*;
use crate::file::RECORDS_OFFSET;
use crate::number;

const RING_BYTES: usize = 16 * BLOCK_BYTES;
const FIRST_LSN: u64 = 50_001;
const FRESH_LOG_BYTES: u64 = 16;

/// Writes as InnoDB does: from two buffers by turns, and from the same one while less than a block is pending.
struct Server {
    file: LogFile,
    tail: Tail,
    buffers: [Vec<u8>; 2],
    /// The LSN of the first buffer's start, and how much of it is filled.
    base: u64,
    filled: usize,
    logged: Vec<u8>,
    taken: Vec<u8>,
    wipes: bool,
}

impl Server {
    fn new(wipes: bool) -> Server {
        let file = LogFile::new(FIRST_LSN, RECORDS_OFFSET + RING_BYTES as u64).unwrap();
        Server {
            file,
            tail: Tail::of(file, FIRST_LSN + FRESH_LOG_BYTES),
            buffers: [vec![0; 2 * RING_BYTES], vec![0; 2 * RING_BYTES]],
            base: FIRST_LSN,
            filled: FRESH_LOG_BYTES as usize,
            logged: Vec::new(),
            taken: Vec::new(),
            wipes,
        }
    }

    /// One mini-transaction of so many bytes, 32 at least.
    fn log(&mut self, bytes_count: usize) {
        let mut log = vec![0x30];
        number::put(bytes_count as u32 - 21, &mut log);
        log.resize(bytes_count - 5, (self.logged.len() % 100) as u8);
        let lap_byte = self.file.lap_byte(self.base + (self.filled + log.len()) as u64);
        MiniTransaction::seal(&mut log, 0, lap_byte);
        self.buffers[0][self.filled..][..bytes_count].copy_from_slice(&log);
        self.filled += bytes_count;
        self.logged.extend(log);
    }

    /// Another thread logs `meanwhile`, after the end was marked.
    fn write(&mut self, meanwhile: Option<usize>) -> Result<(), TailError> {
        let (mut offset, bytes_count) = (
            self.file.offset_of(self.base),
            self.filled.next_multiple_of(BLOCK_BYTES),
        );
        let (promised, is_swapped) = (self.logged.len(), BLOCK_BYTES <= self.filled);
        self.buffers[0][self.filled] = 0;
        if is_swapped {
            let whole = self.filled - self.filled % BLOCK_BYTES;
            let last = self.buffers[0][whole..self.filled.next_multiple_of(16)].to_vec();
            self.buffers.swap(0, 1);
            self.buffers[0][..last.len()].copy_from_slice(&last);
            (self.base, self.filled) = (self.base + whole as u64, self.filled - whole);
        }
        meanwhile.into_iter().for_each(|bytes_count| self.log(bytes_count));
        let buffer = &mut self.buffers[usize::from(is_swapped)][..bytes_count];
        let parts = buffer.split_at_mut(bytes_count.min((self.file.file_bytes() - offset) as usize));
        for part in <[_; 2]>::from(parts).into_iter().filter(|part| !part.is_empty()) {
            let taken = self
                .tail
                .take(offset, part.len(), |from, into| into.extend(&part[from..]))?;
            self.taken.extend(taken.log);
            if self.wipes {
                part[..taken.spent_bytes].fill(0);
            }
            offset = RECORDS_OFFSET;
        }
        assert!(promised <= self.taken.len() || !self.wipes, "all that a sync promises");
        Ok(())
    }

    /// Whether all that is taken was logged, in thousands of writes and hundreds of laps.
    fn stays_true(mut self) -> bool {
        let mut state = 7_u64;
        let mut below = |limit: usize| {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            (state >> 33) as usize % limit
        };
        (0..10_000).all(|_| {
            // Few lengths: old mini-transactions lie where new ones end, and writes end with blocks.
            let long = [256, 384, 512, 512, 1024, 4096, 16_384];
            (0..=below(3)).for_each(|_| self.log(long[below(long.len())]));
            let checked = self.taken.len();
            self.write([None, Some(256), Some(512)][below(3)]).is_ok()
                && self.logged[checked..].starts_with(&self.taken[checked..])
        })
    }
}

#[test]
fn exactly_the_log_is_taken_across_wraps_full_blocks_and_threads_that_go_on() {
    assert!(Server::new(true).stays_true());
}

#[test]
fn without_wiping_old_mini_transactions_pass_for_new_ones() {
    assert!(!Server::new(false).stays_true());
}

#[test]
fn a_write_that_was_missed_or_cannot_be_read_is_an_error() {
    let mut server = Server::new(true);
    for (offset, bytes_count) in [(4096, 4096), (8192, 4096), (0, 512), (0, 0), (0, RING_BYTES + 4096)] {
        let taken = server.tail.take(RECORDS_OFFSET + offset, bytes_count, |_, _| ());
        assert!(matches!(taken, Err(TailError::Misplaced { .. })), "{offset}");
    }
    server.log(5000);
    server.buffers[0][100] ^= 1;
    assert_eq!(
        server.write(None),
        Err(TailError::Unreadable(FIRST_LSN + FRESH_LOG_BYTES))
    );
}
