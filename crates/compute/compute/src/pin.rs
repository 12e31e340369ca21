//! A pin: the holder of the epoch leaves its floor where it is, while a fork is being made.
//!
//! A pin only spares a fork the refusal of the storage nodes. It ends with its connection, its writer, or after [`PIN_LIMIT`].

use std::io;
use std::path::Path;
use std::time::Duration;

use bytes::BytesMut;
use tokio::io::AsyncWriteExt;
use tokio::net::UnixStream;
use units::Lsn;
use wire_format::feed::{FeedEvent, FeedRequest};
use wire_format::frame::{HELLO_BYTES_MAX, encode_fed};

use crate::async_commits::NOT_DURABLE;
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
    _connection: UnixStream,
}

impl Pin {
    /// Pins the floor of the writer that has this feed.
    pub async fn take(feed_socket: &Path) -> io::Result<Pin> {
        let asking = async {
            let mut stream = UnixStream::connect(feed_socket).await?;
            stream.write_all(&encode_fed(&FeedRequest::Pin)).await?;
            match hear(&mut stream, &mut BytesMut::new(), HELLO_BYTES_MAX).await? {
                FeedEvent::Progress { durable, .. } => Ok(Pin {
                    durable,
                    _connection: stream,
                }),
                FeedEvent::Refused(why) => Err(io::Error::new(NOT_DURABLE, why)),
                other => Err(io::Error::other(format!("it answers {other:?}"))),
            }
        };
        tokio::time::timeout(ANSWER_LIMIT, asking).await?
    }
}
