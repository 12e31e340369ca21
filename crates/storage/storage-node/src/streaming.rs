//! A stream of durable batches to another region.
//!
//! Each stream has its own thread, which reads the journal and compresses, so that no commit or page read waits for it. It holds one
//! update at a time: while the link or the receiver is slow, the backlog stays in the journal.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use node_core::subscriber::Subscriber;
use node_link::compression::Compressor;
use node_link::stream::{Reader, Writer};
use node_link::{Stream, handshake};
use tokio::io::AsyncWriteExt;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, sleep_until};
use units::VolumeId;
use wire_format::frame::{FRAME_BYTES_MAX, decode_fed, encode_fed, take_frame};
use wire_format::stream::{Command, HEARTBEAT, Update};

use crate::metrics::{STREAM_BATCH_BYTES, STREAM_SENT_BYTES, STREAMS};
use crate::node::Node;

/// The pause between two looks at the segments, during which batches accumulate.
const COALESCING: Duration = Duration::from_millis(8);
/// A long update is compressed and sent in pieces of this size, so that the receiver hears the node meanwhile.
const PIECE_BYTES: usize = 256 << 10;

/// Serves an opened stream until it breaks or the future is dropped. `buffer` has what was read after the opening request.
pub(crate) async fn serve(
    node: Arc<Node>,
    connection: u64,
    volume: VolumeId,
    stream: Stream,
    buffer: BytesMut,
) -> io::Result<()> {
    let (mut outcome, ended) = oneshot::channel();
    let work = async move {
        let _counted = STREAMS.hold();
        let (reader, writer) = stream.into_current_runtime()?.into_split();
        let mut sender = Sender {
            node,
            connection,
            volume,
            subscriber: Subscriber::new(volume),
            writer,
            compressor: Compressor::default(),
        };
        sender.run(reader, buffer).await
    };
    std::thread::Builder::new().name("stream".to_owned()).spawn(move || {
        let until_cancelled = async {
            tokio::select! {
                ended = work => ended,
                () = outcome.closed() => Ok(()),
            }
        };
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let ended = runtime.and_then(|runtime| runtime.block_on(until_cancelled));
        // The outcome of a cancelled stream is of no interest.
        let _ = outcome.send(ended);
    })?;
    ended.await.map_err(io::Error::other)?
}

struct Sender {
    node: Arc<Node>,
    connection: u64,
    volume: VolumeId,
    subscriber: Subscriber,
    writer: Writer,
    compressor: Compressor,
}

impl Sender {
    async fn run(&mut self, mut reader: Reader, mut buffer: BytesMut) -> io::Result<()> {
        let mut group_commits = self.node.subscribers.group_commits();
        let mut heartbeat_at = Instant::now();
        loop {
            self.apply_commands(&mut buffer)?;
            group_commits.mark_unchanged();
            let plan = self.subscriber.plan(&self.node.segments());
            let update = self.subscriber.read(plan, &self.node.store);
            if !update.batches.is_empty() || !update.refusals.is_empty() || heartbeat_at <= Instant::now() {
                self.send(&update).await?;
                heartbeat_at = Instant::now() + HEARTBEAT;
            }
            let is_drained = update.drained.is_some();
            drop(update);
            if is_drained && self.subscriber.has_subscriptions() {
                sleep(COALESCING).await;
            }
            tokio::select! {
                biased;
                read = handshake::read_more(&mut reader, &mut buffer) => read?,
                () = tokio::task::yield_now(), if !is_drained => {}
                _ = group_commits.changed(), if self.subscriber.has_subscriptions() => {}
                () = sleep_until(heartbeat_at) => {}
            }
        }
    }

    fn apply_commands(&mut self, buffer: &mut BytesMut) -> io::Result<()> {
        while let Some(frame) = take_frame(buffer, FRAME_BYTES_MAX).map_err(io::Error::other)? {
            let command = decode_fed(frame).map_err(io::Error::other)?;
            if let Command::Advance(window) = command {
                self.node.subscribers.note_window(self.connection, self.volume, window);
            }
            self.subscriber.apply(command).map_err(io::Error::other)?;
        }
        Ok(())
    }

    async fn send(&mut self, update: &Update) -> io::Result<()> {
        for piece in encode_fed(update).chunks(PIECE_BYTES) {
            let compressed = self.compressor.compress(piece);
            self.writer.write_all(&compressed).await?;
            self.writer.flush().await?;
            STREAM_SENT_BYTES.add(compressed.len() as u64);
        }
        STREAM_BATCH_BYTES.add(update.batches.iter().map(|batch| batch.bytes().len() as u64).sum());
        Ok(())
    }
}

impl Drop for Sender {
    fn drop(&mut self) {
        self.node.subscribers.remove(self.connection);
    }
}
