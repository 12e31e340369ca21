//! Clients that ask for encryption go to PostgreSQL a few at a time.
//!
//! Each is a process there before it has a pool slot, and PostgreSQL refuses everybody once it has too many. A line that stands still is
//! left, though: the next one in it may want to cancel what the others wait for, or another database. A line that waits for a server
//! is kept for a while, or all its clients would reach the next server at once.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use tokio::sync::{Mutex, watch};

/// PostgreSQL has room for at least twice `max_connections` and `max_wal_senders` processes, and 18 for no more (`InitPostmasterChildSlots`).
const PLACES_COUNT: usize = 32;
/// How long the line may stand still, and a handshake may keep its place.
const STILL_LIMIT: Duration = Duration::from_secs(1);

/// See the module.
#[derive(Default)]
pub(crate) struct Doorway {
    /// The first client in the line holds it.
    line: Mutex<()>,
    occupied_count: watch::Sender<usize>,
    /// How often a place was taken or released.
    moves_count: AtomicU64,
    /// How often a client has found no server.
    holds_count: AtomicU64,
}

/// Kept until the client has a pool slot, or needs none. `None`: it has left the line.
pub(crate) type Place<'a> = Option<Occupied<'a>>;

/// Releases its place when it is dropped.
pub(crate) struct Occupied<'a>(&'a Doorway);

impl Drop for Occupied<'_> {
    fn drop(&mut self) {
        self.0.moves_count.fetch_add(1, Ordering::Relaxed);
        self.0.occupied_count.send_modify(|count| *count -= 1);
    }
}

impl Doorway {
    fn occupy(&self) -> Occupied<'_> {
        self.moves_count.fetch_add(1, Ordering::Relaxed);
        self.occupied_count.send_modify(|count| *count += 1);
        Occupied(self)
    }

    /// Waits for a client's handshake. A slow one releases its place meanwhile, because it may never end. Afterwards it counts again,
    /// even beyond the limit. Otherwise a busy host would collect processes that wait for a pool slot.
    pub(crate) async fn wait_for_handshake<'a, T>(
        &'a self,
        place: &mut Place<'a>,
        handshake: impl Future<Output = T>,
    ) -> T {
        let mut handshake = std::pin::pin!(handshake);
        if let Ok(outcome) = tokio::time::timeout(STILL_LIMIT, &mut handshake).await {
            return outcome;
        }
        let had_place = place.take().is_some();
        let outcome = handshake.await;
        *place = had_place.then(|| self.occupy());
        outcome
    }

    /// A client has found no server, and tries again.
    pub(crate) fn note_held(&self) {
        self.holds_count.fetch_add(1, Ordering::Relaxed);
    }

    /// Waits for as long as the line moves, and up to `server_timeout` while there is no server.
    pub(crate) async fn enter(&self, server_timeout: Duration) -> Place<'_> {
        let began = Instant::now();
        let mut entering = std::pin::pin!(async {
            let (_first, mut occupied) = (self.line.lock().await, self.occupied_count.subscribe());
            let has_room = occupied.wait_for(|count| *count < PLACES_COUNT).await.is_ok();
            has_room.then(|| self.occupy())
        });
        loop {
            let holds_before = self.holds_count.load(Ordering::Relaxed);
            let before = self.moves_count.load(Ordering::Relaxed);
            if let Ok(place) = tokio::time::timeout(STILL_LIMIT, &mut entering).await {
                return place;
            }
            let awaits_server =
                self.holds_count.load(Ordering::Relaxed) != holds_before && began.elapsed() < server_timeout;
            if self.moves_count.load(Ordering::Relaxed) == before && !awaits_server {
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

    #[tokio::test]
    async fn a_slow_handshake_releases_its_place_and_counts_again_when_it_has_ended() {
        let doorway = Doorway::default();
        let mut places = Vec::from_iter((0..PLACES_COUNT).map(|_| Some(doorway.occupy())));
        let handshake = async {
            loop {
                if let Some(next) = doorway.enter(Duration::MAX).await {
                    return next;
                }
            }
        };
        drop(doorway.wait_for_handshake(&mut places[0], handshake).await);
        assert!(doorway.enter(Duration::MAX).await.is_none());
    }
}
