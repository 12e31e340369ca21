//! Decides when an idle server pads its WAL. The GC horizon stays below the last WAL page, so a drop in that page frees no space.

use std::time::{Duration, Instant};

use units::Lsn;

const DROPPED_BYTES_MIN: u64 = 8 << 20;
/// A busy server leaves the page by itself within this time.
const DELAY: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(crate) struct WalPadding {
    volume_bytes: u64,
    /// What was dropped since the log entered `page`.
    dropped_bytes: u64,
    page: Option<(Lsn, Instant)>,
}

impl WalPadding {
    /// Takes the volume's size and the start of the last WAL page.
    pub(crate) fn is_due(&mut self, volume_bytes: u64, page: Lsn) -> bool {
        if self.page.take_if(|(known, _)| *known != page).is_some() {
            self.dropped_bytes = 0;
        }
        self.dropped_bytes += std::mem::replace(&mut self.volume_bytes, volume_bytes).saturating_sub(volume_bytes);
        let (_, since) = self.page.get_or_insert_with(|| (page, Instant::now()));
        let is_due = DROPPED_BYTES_MIN <= self.dropped_bytes && DELAY <= since.elapsed();
        if is_due {
            *since = Instant::now();
        }
        is_due
    }
}
