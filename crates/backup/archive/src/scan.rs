//! Slow, read-only work on the store, which the archiver hands to its caller so that uploads never wait for it.

use std::sync::mpsc::{self, Receiver, TryRecvError};

use object_store::Store;

use crate::error::ArchiveError;

type Work = dyn FnOnce(&dyn Store) + Send;

/// Work that may run on any thread, at any later time. Its task waits until it has run.
pub struct Scan(Box<Work>);

/// The archiver's end of a [`Scan`]. Dropping it discards the result.
pub(crate) struct Pending<T>(Receiver<Result<T, ArchiveError>>);

impl Scan {
    pub(crate) fn new<T: Send + 'static>(
        work: impl FnOnce(&dyn Store) -> Result<T, ArchiveError> + Send + 'static,
    ) -> (Scan, Pending<T>) {
        let (sender, receiver) = mpsc::channel();
        // Sending fails only if the archiver has discarded the scan.
        let scan = Scan(Box::new(move |store| drop(sender.send(work(store)))));
        (scan, Pending(receiver))
    }

    /// Does the work. The next step of its task returns any error.
    pub fn run(self, store: &dyn Store) {
        (self.0)(store);
    }
}

impl<T> Pending<T> {
    /// Takes the result and empties the slot; `None` while the scan runs.
    pub(crate) fn poll(slot: &mut Option<Pending<T>>) -> Result<Option<T>, ArchiveError> {
        let result = match slot.as_ref().map(|pending| pending.0.try_recv()) {
            None | Some(Err(TryRecvError::Empty)) => return Ok(None),
            Some(Err(TryRecvError::Disconnected)) => {
                Err(ArchiveError::Source("a scan of the store was aborted".into()))
            }
            Some(Ok(result)) => result,
        };
        *slot = None;
        result.map(Some)
    }
}
