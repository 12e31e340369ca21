//! Lets a planned failover, a fork or a backup wait for the commits that the server has acknowledged before they were durable.

use std::cell::RefCell;
use std::io;
use std::pin::Pin;
use std::rc::{Rc, Weak};
use std::time::Duration;

/// The kind of error that a pin or a step of a failover ends with if such commits do not become durable in time.
pub const NOT_DURABLE: io::ErrorKind = io::ErrorKind::ResourceBusy;

/// What becomes of the commits that follow a barrier.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LaterCommits {
    /// They may be asynchronous as before.
    Unchanged,
    /// They wait for their quorum, because the server is about to be stopped or replaced.
    Synchronous,
}

/// Ends when all commits are durable that were acknowledged before it was first polled.
pub type Barrier = Pin<Box<dyn Future<Output = io::Result<()>>>>;

/// A writer's server that can commit asynchronously.
pub trait AsyncCommitter {
    /// Makes its acknowledged commits durable.
    fn barrier(self: Rc<Self>, later: LaterCommits) -> Barrier;
}

/// The instance's [`AsyncCommitter`], while it has one.
#[derive(Default)]
pub struct AsyncCommits(RefCell<Option<Weak<dyn AsyncCommitter>>>);

impl AsyncCommits {
    /// Registers the server that has just started, until it is dropped.
    pub fn register(&self, server: &Rc<impl AsyncCommitter + 'static>) {
        let server = Rc::downgrade(server);
        self.0.replace(Some(server));
    }

    pub(crate) fn barrier(&self, later: LaterCommits) -> Barrier {
        match self.0.borrow().as_ref().and_then(Weak::upgrade) {
            Some(server) => server.barrier(later),
            None => Box::pin(std::future::ready(Ok(()))),
        }
    }

    /// Waits for a barrier. The error is the reason with which the request is refused.
    pub(crate) async fn make_durable(&self, later: LaterCommits, limit: Duration) -> Result<(), String> {
        match tokio::time::timeout(limit, self.barrier(later)).await {
            Ok(passed) => passed.map_err(|error| error.to_string()),
            Err(_) => Err("asynchronous commits are still waiting for the write quorum".to_owned()),
        }
    }
}
