//! What the receiver knows of its connection to one storage node.

use std::time::Duration;

use wire_format::stream::{HEARTBEAT, Window};

/// A node is silent after this long without a byte.
const SILENCE: Duration = HEARTBEAT.saturating_mul(4);
/// How often a node without subscriptions gets the window, which it needs only to spare batches in a crowded journal.
const STANDBY_INTERVAL: Duration = Duration::from_millis(500);

#[derive(Debug)]
pub(super) struct Connection {
    pub(super) heard_at: Duration,
    pub(super) commands_count: u64,
    /// The window that was last sent, and when.
    window: Option<(Window, Duration)>,
}

impl Connection {
    pub(super) fn new(now: Duration) -> Connection {
        Connection {
            heard_at: now,
            commands_count: 0,
            window: None,
        }
    }

    pub(super) fn is_heard(&self, now: Duration) -> bool {
        now < self.heard_at + SILENCE
    }

    /// Whether its heartbeats arrive on time. When the link fails, no node is punctual any more by the time that the first is silent.
    pub(super) fn is_punctual(&self, now: Duration) -> bool {
        now < self.heard_at + SILENCE / 2
    }

    pub(super) fn is_window_old(&self, now: Duration) -> bool {
        self.window.is_none_or(|(_, sent_at)| sent_at + STANDBY_INTERVAL <= now)
    }

    /// Returns whether the window has changed, and so has to be sent.
    pub(super) fn move_window(&mut self, now: Duration, window: Window) -> bool {
        let has_changed = self.window.is_none_or(|(sent, _)| sent != window);
        if has_changed {
            self.window = Some((window, now));
        }
        has_changed
    }
}
