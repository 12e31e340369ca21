//! Whether a backend waits for its client's next request while other clients wait for it.
//!
//! That pays for a client that goes on at once, and is lost on one that thinks. One late request says little on a busy machine, where
//! each needless change of clients makes the others later still. So patience ends by degrees.

use session_codec::fixed::fixed_fields;

/// A client that is always late is waited for once, and then not in so many time slices.
const SKIPPED_WAITS_MAX: u8 = 15;

/// How long a backend waits. A client that is late for a short wait may be in time for a long one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Wait {
    /// About a way to the client and back.
    Short,
    /// Also for the client to get a processor.
    Long,
}

/// See the module.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Patience {
    /// For so many more time slices no backend waits.
    skipped_waits: u8,
    /// What that becomes when the next wait is in vain.
    next_skipped_waits: u8,
}

fixed_fields! { Patience { skipped_waits: u8, next_skipped_waits: u8 } }

impl Patience {
    /// Whether the backend waits. If not, it takes only a request that is there.
    pub fn waits(self) -> bool {
        self.skipped_waits == 0
    }

    pub(crate) fn note_look(&mut self, was_silent: bool) {
        match (self.waits(), was_silent) {
            (true, true) => {
                self.skipped_waits = self.next_skipped_waits;
                self.next_skipped_waits = SKIPPED_WAITS_MAX.min(2 * self.skipped_waits + 1);
            }
            (true, false) => self.next_skipped_waits /= 2,
            (false, true) => self.skipped_waits -= 1,
            (false, false) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_late_request_costs_nothing_and_a_client_that_thinks_is_seldom_waited_for() {
        let mut patience = Patience::default();
        for was_silent in [true, false, true, false] {
            patience.note_look(was_silent);
            assert!(patience.waits());
        }
        let mut time_slice = || {
            let waits = patience.waits();
            patience.note_look(true);
            waits
        };
        assert_eq!(
            (0..50).filter(|_| time_slice()).collect::<Vec<_>>(),
            [0, 1, 3, 7, 15, 31, 47]
        );
    }
}
