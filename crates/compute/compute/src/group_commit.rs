//! Takes a server's log at the times that [`CommitDelay`] chooses.

use std::pin::pin;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use tokio::time::{Instant, sleep_until};
use units::Lsn;
use volume::commit_delay::{CommitDelay, Pressure};

use crate::cpu_idle::CpuIdle;
use crate::database::{Received, Server};
use crate::ended::Ended;
use crate::metrics::COMMIT_DELAY_SECONDS;
use crate::pages::ReadState;

/// The group commit of one server.
pub(crate) struct GroupCommit {
    delay: CommitDelay,
    cpu_idle: CpuIdle,
    began: Instant,
    /// What the server had ready when the last flush became durable.
    early: Option<Received>,
    delayed_until: Option<Instant>,
}

impl GroupCommit {
    pub(crate) fn new(delay_max: Duration) -> GroupCommit {
        GroupCommit {
            delay: CommitDelay::new(delay_max),
            cpu_idle: CpuIdle::default(),
            began: Instant::now(),
            early: None,
            delayed_until: None,
        }
    }

    /// Decides on the delay when a flush has made room for the next. Its commits must not be released yet, or their clients' next
    /// commits would count as concurrent.
    pub(crate) fn after_flush(
        &mut self,
        server: &mut impl Server,
        durable: Lsn,
        reads: &ReadState,
    ) -> Result<(), Ended> {
        if self.early.is_none() {
            self.early = receive_ready(server)?;
        }
        let (now, has_overlapped) = (Instant::now(), self.early == Some(Received::Log));
        let measure = || Pressure {
            idle_percent: self.cpu_idle.percent(),
            reads_count: reads.under_way_count(),
        };
        let delay = self
            .delay
            .after_flush(now - self.began, durable, has_overlapped, measure);
        if !delay.is_zero() {
            COMMIT_DELAY_SECONDS.observe_duration(delay);
            self.delayed_until = Some(now + delay);
        }
        Ok(())
    }

    /// Waits for the delay to end, and then does what [`Server::receive`] does. Cancel-safe.
    pub(crate) async fn receive(&mut self, server: &mut impl Server) -> Result<Received, Ended> {
        if let Some(until) = self.delayed_until.filter(|until| Instant::now() < *until) {
            sleep_until(until).await;
        }
        self.delayed_until = None;
        match self.early.take() {
            Some(Received::Log) => Ok(receive_ready(server)?.unwrap_or(Received::Log)),
            Some(received) => Ok(received),
            None => server.receive().await,
        }
    }
}

/// Takes what needs no waiting.
fn receive_ready(server: &mut impl Server) -> Result<Option<Received>, Ended> {
    match pin!(server.receive()).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(received) => received.map(Some),
        Poll::Pending => Ok(None),
    }
}
