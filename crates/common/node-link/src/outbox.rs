//! What is about to be written to a connection: many short parts together, long ones from where they lie.

use std::io::{self, IoSlice};

use bytes::{Bytes, BytesMut};
use tokio::io::{AsyncWrite, AsyncWriteExt};

/// Shorter parts are copied together: that costs less than one more place to write from.
const COPIED_BYTES_MAX: usize = 2 << 10;
/// Memory for short parts that is kept from one time to the next: there are many connections, and most are silent.
const KEPT_BYTES: usize = 4 << 10;

/// Parts in the order in which they go.
#[derive(Default)]
pub struct Outbox {
    parts: Vec<Bytes>,
    /// Short parts behind all of those.
    short: BytesMut,
    bytes: usize,
}

impl Outbox {
    /// Adds a part at the end.
    pub fn push(&mut self, part: Bytes) {
        self.bytes += part.len();
        if part.len() <= COPIED_BYTES_MAX {
            self.short.extend_from_slice(&part);
        } else {
            self.end_short();
            self.parts.push(part);
        }
    }

    /// Bytes that wait.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    fn end_short(&mut self) {
        if !self.short.is_empty() {
            self.parts.push(self.short.split().freeze());
        }
    }

    /// Writes everything, with as few calls as the stream allows, and is empty afterwards.
    pub async fn write_to(&mut self, stream: &mut (impl AsyncWrite + Unpin + ?Sized)) -> io::Result<()> {
        self.end_short();
        {
            let mut slices: Vec<IoSlice> = self.parts.iter().map(|part| IoSlice::new(part)).collect();
            let mut left = &mut slices[..];
            while !left.is_empty() {
                match stream.write_vectored(left).await? {
                    0 => return Err(io::ErrorKind::WriteZero.into()),
                    written => IoSlice::advance_slices(&mut left, written),
                }
            }
        }
        self.parts.clear();
        self.bytes = 0;
        if KEPT_BYTES < self.short.capacity() {
            self.short = BytesMut::new();
        }
        stream.flush().await
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncReadExt;

    use super::*;

    #[tokio::test]
    async fn parts_arrive_whole_and_in_order() {
        let lengths = [3, COPIED_BYTES_MAX, COPIED_BYTES_MAX + 1, 0, 9, 70_000, 8192, 8192, 1];
        let parts: Vec<Bytes> = (1..)
            .zip(lengths)
            .map(|(fill, length)| vec![fill; length].into())
            .collect();
        // Takes less at a time than any long part has.
        let (mut ours, mut theirs) = tokio::io::duplex(5000);
        let mut outbox = Outbox::default();
        let sent = async {
            for _ in 0..2 {
                parts.iter().cloned().for_each(|part| outbox.push(part));
                assert_eq!(outbox.bytes(), lengths.iter().sum::<usize>());
                outbox.write_to(&mut ours).await.expect("somebody reads");
                assert_eq!(outbox.bytes(), 0);
            }
            drop(ours);
        };
        let mut read = Vec::new();
        let (_, received) = tokio::join!(sent, theirs.read_to_end(&mut read));
        received.expect("it ends");
        assert!(read == parts.concat().repeat(2));
    }
}
