//! A database engine for tests of the storage layer, whose records are easy to write by hand.

use engine::{Engine, EngineError, Excerpt, Touch};
use units::{EngineId, ForkKey, Lsn, PageKey, RelationKey};

/// The only relation fork that records change.
pub const FORK: ForkKey = ForkKey {
    relation: RelationKey {
        tablespace: 1663,
        database: 5,
        relation: 16384,
    },
    fork: 0,
};

/// The pair `[TRUNCATE, block]` truncates the fork at that block.
pub const TRUNCATE: u8 = 255;
/// A record that begins with this byte is malformed.
pub const UNREADABLE: u8 = 254;
/// A record that begins with this byte makes the engine panic.
pub const PANICKING: u8 = 253;
/// The pair `[block, UNSUPPORTED]` can be parsed but not applied.
pub const UNSUPPORTED: u8 = 13;
/// A longer record has no excerpts, so tests can search for it in files.
const DIVIDED_BYTES_MAX: usize = 8;

/// The engine. A record is a sequence of pairs `[block, byte]`, each of which mixes the byte into that block's page.
pub struct Toy;

impl Engine for Toy {
    fn id(&self) -> EngineId {
        EngineId::new("toy", 1, 8 << 10).expect("a name and a page size")
    }

    fn touches(&self, record: &[u8], end: Lsn, touches: &mut Vec<Touch>) -> Result<(), EngineError> {
        assert!(record.first() != Some(&PANICKING), "a bug of the engine");
        if record.first() == Some(&UNREADABLE) {
            let what = "254".to_owned();
            return Err(EngineError::Malformed { end, what });
        }
        for pair in record.as_chunks::<2>().0 {
            touches.push(match pair {
                [TRUNCATE, from] => Touch::Truncate {
                    fork: FORK,
                    from_block: u32::from(*from),
                },
                [block, _] => Touch::Page {
                    key: FORK.page(u32::from(*block)),
                    from_nothing: false,
                },
            });
        }
        Ok(())
    }

    fn apply(&self, record: &[u8], end: Lsn, key: PageKey, page: &mut [u8]) -> Result<(), EngineError> {
        for pair in record.as_chunks::<2>().0 {
            if u32::from(pair[0]) == key.block {
                if pair[1] == UNSUPPORTED {
                    return Err(EngineError::Unsupported {
                        end,
                        kind: "thirteen".to_owned(),
                    });
                }
                // The result depends on the previous contents, so a lost or repeated record changes the page.
                let bytes = &mut *page;
                let at = usize::from(bytes[0]) % 100 + 1;
                bytes[0] = bytes[0].wrapping_mul(31).wrapping_add(pair[1]);
                bytes[at] = bytes[at].wrapping_add(pair[1] ^ bytes[0]);
            }
        }
        Ok(())
    }

    fn excerpt(&self, record: &[u8], key: PageKey) -> Option<Excerpt> {
        if DIVIDED_BYTES_MAX < record.len() {
            return None;
        }
        let pairs = record.as_chunks::<2>().0.iter().enumerate();
        let mut own = pairs.filter(|(_, pair)| u32::from(pair[0]) == key.block);
        let (index, pair) = own.next().filter(|_| own.next().is_none())?;
        Some(Excerpt {
            record: pair.to_vec(),
            shared: 2 * index + 1..2 * index + 2,
        })
    }
}
