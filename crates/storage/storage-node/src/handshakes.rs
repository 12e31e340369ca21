//! Callers that have not proved yet that they belong to the cluster.

use std::collections::VecDeque;

use tokio::task::AbortHandle;

/// Their greetings, the longest first. One too many ends the first of them: a caller that belongs here needs a moment only, so nobody
/// keeps it out by connecting and saying nothing.
pub(crate) struct PendingHandshakes {
    greetings: VecDeque<AbortHandle>,
    count_max: usize,
}

impl PendingHandshakes {
    pub(crate) fn new(count_max: usize) -> PendingHandshakes {
        PendingHandshakes {
            greetings: VecDeque::new(),
            count_max,
        }
    }

    /// Takes note of one more; `false`: another one had to go.
    pub(crate) fn admit(&mut self, greeting: AbortHandle) -> bool {
        if self.count_max <= self.greetings.len() {
            self.greetings.retain(|greeting| !greeting.is_finished());
        }
        let longest = if self.count_max <= self.greetings.len() {
            self.greetings.pop_front()
        } else {
            None
        };
        if let Some(longest) = &longest {
            longest.abort();
        }
        self.greetings.push_back(greeting);
        longest.is_none()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn who_says_nothing_makes_way_and_who_is_through_takes_no_place() {
        let mut handshakes = PendingHandshakes::new(2);
        let silent = || tokio::spawn(std::future::pending::<()>());
        let (first, second, third) = (silent(), silent(), silent());
        assert!(handshakes.admit(first.abort_handle()));
        assert!(handshakes.admit(second.abort_handle()));
        assert!(!handshakes.admit(third.abort_handle()), "the first had to go");
        assert!(first.await.expect_err("it was given up").is_cancelled());
        second.abort();
        assert!(second.await.is_err());
        assert!(
            handshakes.admit(silent().abort_handle()),
            "the second has gone by itself"
        );
        assert!(!third.is_finished());
    }
}
