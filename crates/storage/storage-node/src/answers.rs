//! The way back for the answers of one connection.
//!
//! Invariant: who writes a part of an answer leaves the rest in the outbox, and nobody writes past an outbox that is not empty.

use std::io::IoSlice;
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, Waker};

use bytes::{Buf, Bytes};
use node_link::{Outbox, stream};
use tokio::io::AsyncWrite;
use tokio::sync::{Mutex, Notify, mpsc};

/// Answers waiting to be written to one connection; a caller that does not read them is cut off.
const ANSWERS_MAX: usize = 4096;
/// Bytes written to the socket at once, about.
const WRITE_BYTES: usize = 64 << 10;

/// A frame, in the two parts that it is encoded in.
type Answer = [Bytes; 2];

struct Writer {
    socket: stream::Writer,
    outbox: Outbox,
}

/// The answers of one connection.
pub(crate) struct Answers {
    queue: mpsc::Sender<Answer>,
    /// The connection ends with its task, whoever still has something to answer.
    writer: Weak<Mutex<Writer>>,
    /// Told when an answer could not be queued: a caller that waits for it would wait for ever.
    pub(crate) stuck: Notify,
}

impl Answers {
    /// With the task that writes what is queued.
    pub(crate) fn new(socket: stream::Writer) -> (Answers, impl Future<Output = ()>) {
        let (queue, queued) = mpsc::channel(ANSWERS_MAX);
        let outbox = Outbox::default();
        let writer = Arc::new(Mutex::new(Writer { socket, outbox }));
        let answers = Answers {
            queue,
            writer: Arc::downgrade(&writer),
            stuck: Notify::new(),
        };
        (answers, write(writer, queued))
    }

    /// Whether the connection has ended.
    pub(crate) fn is_closed(&self) -> bool {
        self.queue.is_closed()
    }

    /// The connection's task writes it, together with others.
    pub(crate) fn queue(&self, answer: Answer) {
        if let Err(mpsc::error::TrySendError::Full(_)) = self.queue.try_send(answer) {
            self.stuck.notify_one();
        }
    }

    /// The calling thread writes what the socket takes without waiting, and wakes the connection's thread only for the rest. It may
    /// overtake answers that are queued.
    pub(crate) fn write(&self, mut answer: Answer) {
        let Some(writer) = self.writer.upgrade() else { return };
        let Some(mut writer) = writer.try_lock().ok().filter(|writer| writer.outbox.bytes() == 0) else {
            return self.queue(answer);
        };
        let parts = answer.each_ref().map(|part| IoSlice::new(part));
        // The task waits for the socket only while it holds the lock, so this waker displaces none.
        let context = &mut Context::from_waker(Waker::noop());
        // The task meets the same error, or waits for room.
        let mut written = match Pin::new(&mut writer.socket).poll_write_vectored(context, &parts) {
            Poll::Ready(Ok(written)) => written,
            Poll::Ready(Err(_)) | Poll::Pending => 0,
        };
        let is_flushed = Pin::new(&mut writer.socket).poll_flush(context).is_ready();
        for part in &mut answer {
            let count = written.min(part.len());
            part.advance(count);
            written -= count;
        }
        if !is_flushed || answer.iter().any(|part| !part.is_empty()) {
            answer.into_iter().for_each(|part| writer.outbox.push(part));
            self.queue(Answer::default());
        }
    }
}

async fn write(writer: Arc<Mutex<Writer>>, mut queue: mpsc::Receiver<Answer>) {
    while let Some(first) = queue.recv().await {
        let Writer { socket, outbox } = &mut *writer.lock().await;
        first.into_iter().for_each(|part| outbox.push(part));
        while outbox.bytes() < WRITE_BYTES
            && let Ok(next) = queue.try_recv()
        {
            next.into_iter().for_each(|part| outbox.push(part));
        }
        if outbox.write_to(socket).await.is_err() {
            // The reading side sees the same end and reports it.
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncReadExt;
    use tokio::net::{TcpListener, TcpStream};

    use super::*;

    /// Long ones are more than a socket takes at once.
    fn length_of(number: u8) -> usize {
        [9, 8192, 0, 70_000, 6 << 20, 100, 8192][usize::from(number) % 7]
    }

    #[tokio::test]
    async fn answers_of_several_threads_arrive_whole() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut caller = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let (_reader, socket) = listener.accept().await.unwrap().0.into_split();
        socket.writable().await.unwrap();
        let (answers, writing) = Answers::new(Box::new(socket));
        let answer = |number: u8| [vec![number].into(), vec![number; length_of(number)].into()];
        // Before the task runs: the first ones go whole, one in part, and the others must wait behind it.
        (0..7).for_each(|number| answers.write(answer(number)));
        assert!((3..7).contains(&(ANSWERS_MAX - answers.queue.capacity())));
        tokio::spawn(writing);
        let answers = Arc::new(answers);
        for (first, send) in (7..).zip([Answers::write, Answers::write, Answers::queue]) {
            let answers = answers.clone();
            std::thread::spawn(move || (first..70).step_by(3).for_each(|number| send(&answers, answer(number))));
        }
        let mut numbers = Vec::new();
        for _ in 0..70 {
            let number = caller.read_u8().await.unwrap();
            let mut content = vec![0; length_of(number)];
            caller.read_exact(&mut content).await.unwrap();
            assert!(content.iter().all(|byte| *byte == number), "answer {number}");
            numbers.push(number);
        }
        numbers.sort_unstable();
        assert_eq!(numbers, Vec::from_iter(0..70));
    }
}
