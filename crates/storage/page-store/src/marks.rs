//! What every read of a page asks for besides its versions: where its fork was cut or its database dropped, and which records
//! nobody could read. There are few of them, so they are looked for once and remembered.
//!
//! Invariant: what is remembered is everything that was there when it was looked for, and it is looked for again as soon as one
//! more has come.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use units::ForkKey;

use crate::key::{Key, Version};
use crate::lock::locked;

/// Forks whose marks are remembered at most.
const FORKS_MAX: usize = 4096;

/// The marks of one fork, on every path, each kind in the order of positions.
#[derive(Default)]
pub(crate) struct Marks {
    /// Its truncations, and the drops of its database.
    pub(crate) truncations: Vec<Version>,
    /// Records that may have changed any page.
    pub(crate) unreadable: Vec<Version>,
}

/// The marks of the forks that were read lately.
#[derive(Default)]
pub(crate) struct MarksMemory {
    /// Counts what came since the start.
    came: AtomicU64,
    known: Mutex<Known>,
}

#[derive(Default)]
struct Known {
    /// What [`MarksMemory::came`] was when they were looked for.
    at: u64,
    forks: HashMap<ForkKey, Arc<Marks>>,
}

impl MarksMemory {
    /// Whether versions of a key are marks.
    pub(crate) fn are_of(key: &Key) -> bool {
        matches!(key, Key::Truncation(_) | Key::DatabaseDrop { .. } | Key::Unreadable)
    }

    /// Marks came, or may have. They are where everybody finds them, or nobody finds anything before they are.
    pub(crate) fn note_more(&self) {
        self.came.fetch_add(1, Ordering::Release);
    }

    /// The marks of a fork; `find` looks for them.
    pub(crate) fn of<E>(&self, fork: ForkKey, find: impl FnOnce() -> Result<Marks, E>) -> Result<Arc<Marks>, E> {
        // Before they are looked for: what comes meanwhile makes the next one look again.
        let at = self.came.load(Ordering::Acquire);
        {
            let known = locked(&self.known);
            if let Some(marks) = known.forks.get(&fork).filter(|_| known.at == at) {
                return Ok(marks.clone());
            }
        }
        let marks = Arc::new(find()?);
        let mut known = locked(&self.known);
        if known.at < at || FORKS_MAX <= known.forks.len() {
            known.at = known.at.max(at);
            known.forks.clear();
        }
        if known.at == at {
            known.forks.insert(fork, marks.clone());
        }
        Ok(marks)
    }
}

#[cfg(test)]
mod tests {
    use units::{Epoch, Lsn, Position, RelationKey};

    use super::*;
    use crate::key::Value;

    #[test]
    fn marks_are_looked_for_again_once_more_came() {
        let fork = |relation| {
            let relation = RelationKey {
                tablespace: 1663,
                database: 5,
                relation,
            };
            relation.fork(0)
        };
        let cut_at = |lsns: &[u64]| Marks {
            truncations: lsns
                .iter()
                .map(|lsn| Version {
                    position: Position::new(Epoch::from_raw(1), Lsn::from_raw(*lsn)),
                    value: Value::Truncation { from_block: 0 },
                })
                .collect(),
            unreadable: Vec::new(),
        };
        let memory = MarksMemory::default();
        let found = |fork, lsns: &[u64]| -> usize {
            let marks = memory.of(fork, || Ok::<_, ()>(cut_at(lsns)));
            marks.expect("they are found").truncations.len()
        };
        assert_eq!(found(fork(1), &[5]), 1);
        assert_eq!(found(fork(1), &[5, 6]), 1, "remembered");
        assert_eq!(found(fork(2), &[]), 0, "another fork's are its own");
        memory.note_more();
        assert_eq!(found(fork(1), &[5, 6]), 2);
        // One more comes while a reader looks: what was found is not remembered.
        let meanwhile = memory.of(fork(3), || {
            memory.note_more();
            Ok::<_, ()>(cut_at(&[5]))
        });
        assert_eq!(meanwhile.expect("they are found").truncations.len(), 1);
        assert_eq!(found(fork(3), &[5, 6]), 2);
        for relation in 0..2 * FORKS_MAX as u32 {
            found(fork(relation), &[]);
        }
        assert!(locked(&memory.known).forks.len() <= FORKS_MAX);
    }
}
