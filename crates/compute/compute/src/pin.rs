//! A pin: the holder of the epoch leaves its floor where it is, while a fork is being made.
//!
//! A pin only spares a fork the refusal of the storage nodes. It ends with its connection, its writer, or after [`PIN_LIMIT`].

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::BytesMut;
use tokio::io::AsyncWriteExt;
use tokio::net::UnixStream;
use tokio::sync::watch;
use units::Lsn;
use wire_format::feed::{FeedEvent, FeedRequest};
use wire_format::frame::{HELLO_BYTES_MAX, encode_fed};

use crate::async_commits::NOT_DURABLE;
use crate::config::feed_socket;
use crate::socket::hear;

/// How long a pin lasts at most.
pub const PIN_LIMIT: Duration = Duration::from_secs(120);
/// How long the writer may take to answer.
const ANSWER_LIMIT: Duration = Duration::from_secs(2);
/// How much of that it waits for its asynchronous commits to become durable.
pub(crate) const BARRIER_LIMIT: Duration = Duration::from_millis(1500);

/// Keeps the floor until it is dropped.
pub struct Pin {
    /// Every commit that was acknowledged before the pin lies at or below this.
    pub durable: Lsn,
    /// The writer's floor. The storage nodes may not have learned of it yet, and will despite the pin.
    pub floor: Lsn,
    _connection: UnixStream,
}

impl Pin {
    /// Pins the floor of the writer that has this feed.
    pub async fn take(feed_socket: &Path) -> io::Result<Pin> {
        let asking = async {
            let mut stream = UnixStream::connect(feed_socket).await?;
            stream.write_all(&encode_fed(&FeedRequest::Pin)).await?;
            match hear(&mut stream, &mut BytesMut::new(), HELLO_BYTES_MAX).await? {
                FeedEvent::Progress { durable, floor } => Ok(Pin {
                    durable,
                    floor,
                    _connection: stream,
                }),
                FeedEvent::Refused(why) => Err(io::Error::new(NOT_DURABLE, why)),
                other => Err(io::Error::other(format!("it answers {other:?}"))),
            }
        };
        tokio::time::timeout(ANSWER_LIMIT, asking).await?
    }
}

/// Lets a reader ask whichever instance is the writer how far the log is durable now. Its feed may be behind that.
pub struct DurableEnd {
    pub(crate) status_socket: PathBuf,
    pub(crate) writer: watch::Receiver<Option<String>>,
}

impl DurableEnd {
    /// Fails while there is no writer.
    pub async fn ask(&self) -> io::Result<Lsn> {
        let writer = self.writer.borrow().clone().ok_or(io::ErrorKind::NotConnected)?;
        Ok(Pin::take(&feed_socket(&self.status_socket, &writer)).await?.durable)
    }
}
