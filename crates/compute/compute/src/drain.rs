//! The agent's side of a failover: it asks the writer to let its transactions end, and tells the readers of the next one.

use std::io;
use std::path::Path;
use std::time::Duration;

use bytes::BytesMut;
use rustix::process::Signal;
use tokio::io::AsyncWriteExt;
use tokio::net::UnixStream;
use wire_format::feed::{Drain, FeedEvent, FeedRequest};
use wire_format::frame::{HELLO_BYTES_MAX, encode_fed};

use crate::async_commits::NOT_DURABLE;
use crate::socket::hear;

/// Has a reader ask at once who the writer is. A process that does not listen for it yet ignores it.
pub const WRITER_NAMED: Signal = Signal::URG;

/// What the writer may take beyond a step's own limit.
const ANSWER_LIMIT: Duration = Duration::from_millis(500);

/// Returns when the writer that has this feed has taken the step.
pub async fn ask(feed_socket: &Path, step: Drain) -> io::Result<()> {
    let asking = async {
        let mut stream = UnixStream::connect(feed_socket).await?;
        stream.write_all(&encode_fed(&FeedRequest::Drain(step))).await?;
        match hear(&mut stream, &mut BytesMut::new(), HELLO_BYTES_MAX).await? {
            FeedEvent::Drained => Ok(()),
            FeedEvent::Refused(why) => Err(io::Error::new(NOT_DURABLE, why)),
            other => Err(io::Error::other(format!("it answers {other:?}"))),
        }
    };
    tokio::time::timeout(step.limit() + ANSWER_LIMIT, asking).await?
}
