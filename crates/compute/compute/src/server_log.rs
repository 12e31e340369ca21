//! What a server writes to its standard error, as lines.

use std::io::{self, BufRead, Read};

/// The longest line in our log; what is longer is broken into several. Clients decide how long a statement is.
pub const LINE_BYTES_MAX: u64 = 16 << 10;

/// Gives `piece` each line with its end, and a longer one in pieces, until the log ends. Clients write into it, and not all of them
/// write UTF-8.
pub fn read_lines(mut log: impl BufRead, mut piece: impl FnMut(&[u8])) -> io::Result<()> {
    let mut bytes = Vec::new();
    while log.by_ref().take(LINE_BYTES_MAX).read_until(b'\n', &mut bytes)? != 0 {
        piece(&bytes);
        bytes.clear();
    }
    Ok(())
}
