//! Clients that ask for encryption go to PostgreSQL a few at a time.
//!
//! Each is a process there before it has a pool slot, and PostgreSQL refuses everybody once it has too many. A line that stands still is
//! left, though: the next one in it may want to cancel what the others wait for, or another database. A line that waits for a server
//! is kept for a while, or all its clients would reach the next server at once.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use tokio::sync::{Semaphore, SemaphorePermit};

/// PostgreSQL has room for at least twice `max_connections` and `max_wal_senders` processes, and 18 for no more (`InitPostmasterChildSlots`).
const PLACES_COUNT: usize = 32;
/// How long the line may stand still, and a handshake may keep its place.
pub(crate) const STILL_LIMIT: Duration = Duration::from_secs(1);

/// See the module.
pub(crate) struct Doorway {
    places: Semaphore,
    entries_count: AtomicU64,
    /// How often a client has found no server.
    holds_count: AtomicU64,
}

/// Kept until the client has a pool slot, or needs none. `None`: it has left the line.
pub(crate) type Place<'a> = Option<SemaphorePermit<'a>>;

impl Default for Doorway {
    fn default() -> Doorway {
        Doorway {
            places: Semaphore::new(PLACES_COUNT),
            entries_count: AtomicU64::new(0),
            holds_count: AtomicU64::new(0),
        }
    }
}

impl Doorway {
    /// A client has found no server, and tries again.
    pub(crate) fn note_held(&self) {
        self.holds_count.fetch_add(1, Ordering::Relaxed);
    }

    /// Waits for as long as the line moves, and up to `server_timeout` while there is no server.
    pub(crate) async fn enter(&self, server_timeout: Duration) -> Place<'_> {
        let began = Instant::now();
        let mut entering = std::pin::pin!(self.places.acquire());
        loop {
            let holds_before = self.holds_count.load(Ordering::Relaxed);
            let before = self.entries_count.load(Ordering::Relaxed);
            if let Ok(place) = tokio::time::timeout(STILL_LIMIT, &mut entering).await {
                self.entries_count.fetch_add(1, Ordering::Relaxed);
                return Some(place.expect("nobody closes it"));
            }
            let awaits_server =
                self.holds_count.load(Ordering::Relaxed) != holds_before && began.elapsed() < server_timeout;
            if self.entries_count.load(Ordering::Relaxed) == before && !awaits_server {
                return None;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_line_that_stands_still_is_left() {
        let (doorway, mut places) = (Doorway::default(), Vec::new());
        for _ in 0..PLACES_COUNT {
            places.push(doorway.enter(Duration::MAX).await.expect("a place"));
        }
        assert!(doorway.enter(Duration::MAX).await.is_none());
        let (place, ()) = tokio::join!(doorway.enter(Duration::MAX), async { drop(places.pop()) });
        assert!(place.is_some());
    }
}
