//! A consistent snapshot in a local session, which has a thread of its own.

use std::sync::mpsc::{self, Sender};
use std::time::Duration;

use crate::replication::definitions;
use crate::server::{LocalSession, server};
use crate::{calls, maintenance, threads};

/// Commits wait for at most this long.
const OPEN_TIMEOUT: Duration = Duration::from_millis(100);
/// An unused snapshot is closed after this time. A shutdown waits for that.
const IDLE_TIMEOUT: Duration = Duration::from_secs(2);

type Work = Box<dyn FnOnce(&View<'_>) + Send>;

pub(super) struct Snapshot(Sender<Work>);

pub(super) struct View<'a> {
    pub(super) session: &'a dyn LocalSession,
    definitions: u64,
}

impl View<'_> {
    /// Whether all results so far were those of the snapshot's position. An error may have ended its transaction.
    pub(super) fn is_valid(&self) -> bool {
        definitions::are_unchanged_since(self.definitions) && maintenance::is_open() && self.session.is_in_transaction()
    }
}

impl Snapshot {
    /// `None` if the server is busy, starting or stopping.
    pub(super) fn open() -> Option<Snapshot> {
        let definitions = definitions::ended_count();
        let (sender, opened) = mpsc::channel();
        let serve = move |session: &dyn LocalSession| {
            session.query(server().statements().comparison_settings)?;
            session.query("START TRANSACTION READ ONLY, WITH CONSISTENT SNAPSHOT")?;
            let (handle, work) = mpsc::channel::<Work>();
            if sender.send(Snapshot(handle)).is_ok()
                && let Ok(work) = work.recv_timeout(IDLE_TIMEOUT)
            {
                work(&View { session, definitions });
            }
            session.query("ROLLBACK AND NO CHAIN NO RELEASE")
        };
        let complain = |error| calls::note(format_args!("a round of the comparison has failed: {error}"));
        threads::without_signals(move || maintenance::in_session(serve).map_or_else(complain, drop))
            .map_err(complain)
            .ok()?;
        opened.recv_timeout(OPEN_TIMEOUT).ok()
    }

    /// Returns at once. The work is dropped if the snapshot has expired.
    pub(super) fn read(self, work: impl FnOnce(&View<'_>) + Send + 'static) {
        drop(self.0.send(Box::new(work)));
    }
}
