//! Up to which LSN of the volume a reader shows the writer's commits, and the socket on which sessions wait for that.
//!
//! Invariant: a connection to that socket is answered only when the reader shows every commit that was durable when it was made.
//! No other instance has shown more by then, so a session that moves here does not go back in time.

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::VecDeque;
use std::io;
use std::time::Duration;

use compute::pin::DurableEnd;
use local_requests::accept;
use tokio::io::AsyncWriteExt;
use tokio::net::UnixListener;
use tokio::time::{sleep, timeout};
use units::Lsn;

use super::position::AppliedPosition;
use super::source::FIRST_POSITION;
use crate::config::CATCH_UP_TIMEOUT;

const POLL_INTERVAL: Duration = Duration::from_millis(2);
const RETRY_PAUSE: Duration = Duration::from_millis(50);
/// The connections that share one request to the writer. Further ones wait for the next.
const BATCH_MAX: usize = 256;

pub(super) struct Progress {
    /// Set once the server replicates.
    pub(super) position: OnceCell<AppliedPosition>,
    /// The source's positions that the server has not reached, each with the LSN that it stands for.
    pending: RefCell<VecDeque<(u32, Lsn)>>,
    applied: Cell<Lsn>,
}

impl Progress {
    pub(super) fn starting_at(lsn: Lsn) -> Progress {
        Progress {
            position: OnceCell::new(),
            pending: RefCell::default(),
            applied: Cell::new(lsn),
        }
    }

    pub(super) fn note_sent(&self, position: u32, lsn: Lsn) {
        self.pending.borrow_mut().push_back((position, lsn));
    }

    /// The position that the server has to reach next.
    pub(super) fn awaited(&self) -> Option<u32> {
        self.pending.borrow().front().map(|(position, _)| *position)
    }

    /// The result of the last [`Progress::refresh`].
    pub(super) fn applied(&self) -> Lsn {
        self.applied.get()
    }

    pub(super) fn refresh(&self) -> io::Result<Lsn> {
        let mut pending = self.pending.borrow_mut();
        if let Some(position) = self.position.get().filter(|_| !pending.is_empty()) {
            let reached = position.read()?.unwrap_or(FIRST_POSITION);
            let count = pending.partition_point(|(position, _)| *position <= reached);
            pending.drain(..count).for_each(|(_, lsn)| self.applied.set(lsn));
        }
        Ok(self.applied())
    }

    /// Returns when the server has applied everything that was sent.
    pub(super) async fn drained(&self) -> io::Result<()> {
        while self.refresh().map(|_| self.awaited().is_some())? {
            sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// Serves [`innodb_messages::socket::CATCH_UP`] until it is dropped.
    pub(super) async fn serve(&self, listener: UnixListener, writer: DurableEnd) {
        loop {
            let mut waiting = vec![accept(|| listener.accept()).await.0];
            while waiting.len() < BATCH_MAX
                && let Ok((stream, _)) = timeout(Duration::ZERO, accept(|| listener.accept())).await
            {
                waiting.push(stream);
            }
            if let Err(error) = timeout(CATCH_UP_TIMEOUT, self.catch_up(&writer))
                .await
                .map_err(io::Error::from)
                .flatten()
            {
                tracing::warn!(%error, "reader.catch_up: sessions cannot move here");
                continue;
            }
            for mut stream in waiting {
                if let Err(error) = stream.write_u8(1).await {
                    tracing::debug!(%error, "reader.catch_up: the session has left");
                }
            }
        }
    }

    async fn catch_up(&self, writer: &DurableEnd) -> io::Result<()> {
        let durable = loop {
            match writer.ask().await {
                Ok(durable) => break durable,
                Err(error) => tracing::debug!(%error, "reader.catch_up: it waits for the writer"),
            }
            sleep(RETRY_PAUSE).await;
        };
        while self.refresh()? < durable {
            sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }
}
