//! The progress of a long step: a bar on a terminal, and an occasional line elsewhere.

use std::time::{Duration, Instant};

use units::ByteCount;

/// The shortest time between two drawings of the bar.
const BAR_INTERVAL: Duration = Duration::from_millis(100);
/// The shortest time between two lines.
const LINE_INTERVAL: Duration = Duration::from_secs(2);
const BAR_COLUMNS: usize = 24;
/// Returns the cursor to the first column and erases the line (ECMA-48, EL).
const ERASE_LINE: &str = "\r\x1b[K";

/// Turns reports of progress into text for standard error.
pub struct Progress {
    is_terminal: bool,
    /// When text was last produced, or the first report arrived.
    shown_at: Option<Instant>,
    is_bar_visible: bool,
}

impl Progress {
    pub fn new(is_terminal: bool) -> Progress {
        Progress {
            is_terminal,
            shown_at: None,
            is_bar_visible: false,
        }
    }

    /// The text for this report. It is empty if the last text is recent.
    pub fn advance(&mut self, now: Instant, label: &str, done_bytes: u64, total_bytes: u64) -> String {
        let interval = if self.is_terminal { BAR_INTERVAL } else { LINE_INTERVAL };
        let is_first_bar = self.is_terminal && !self.is_bar_visible;
        if now < *self.shown_at.get_or_insert(now) + interval && !is_first_bar {
            return String::new();
        }
        self.shown_at = Some(now);
        let has_total = total_bytes != 0 || done_bytes == 0;
        let done_bytes = if has_total {
            done_bytes.min(total_bytes)
        } else {
            done_bytes
        };
        let mut amounts = format!("{label} {}", ByteCount(done_bytes));
        if has_total {
            amounts += &format!(" of {}", ByteCount(total_bytes));
        }
        if !self.is_terminal {
            return format!("{amounts}\n");
        }
        self.is_bar_visible = true;
        if !has_total {
            return format!("{ERASE_LINE}{amounts}");
        }
        let percent = (u128::from(done_bytes) * 100).checked_div(total_bytes.into());
        let percent = percent.and_then(|percent| usize::try_from(percent).ok()).unwrap_or(100);
        let bar = "#".repeat(percent * BAR_COLUMNS / 100);
        format!("{ERASE_LINE}[{bar:-<BAR_COLUMNS$}] {percent:>3}%  {amounts}")
    }

    /// The text that removes the bar, so that other output starts on an empty line.
    pub fn clear(&mut self) -> &'static str {
        match std::mem::take(&mut self.is_bar_visible) {
            true => ERASE_LINE,
            false => "",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_terminal_gets_a_bar_that_is_erased_once() {
        let (mut progress, now) = (Progress::new(true), Instant::now());
        let half = progress.advance(now, "fetched", 1, 2);
        assert!(half.contains("[############------------]  50%  fetched"), "{half}");
        assert_eq!(progress.advance(now, "fetched", 2, 2), "");
        assert!(progress.advance(now + BAR_INTERVAL, "fetched", 0, 0).contains("100%"));
        assert_eq!([progress.clear(), progress.clear()], [ERASE_LINE, ""]);
    }

    #[test]
    fn a_script_gets_occasional_plain_lines() {
        let (mut progress, now) = (Progress::new(false), Instant::now());
        assert_eq!(progress.advance(now, "copied", 0, 9), "");
        let line = progress.advance(now + LINE_INTERVAL, "copied", 10, 9);
        assert_eq!(line, format!("copied {0} of {0}\n", ByteCount(9)));
        assert_eq!(progress.clear(), "");
    }
}
