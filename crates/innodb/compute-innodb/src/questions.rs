//! The connections on which threads of the server wait for pages and files. Read threads serve them, and ask the main thread for all but pages.

use std::io;
use std::os::unix::net::UnixStream;
use std::rc::Rc;
use std::sync::Arc;

use bytes::BytesMut;
use compute::pages::{PageSource, ReadState};
use compute::read_threads::{ReadThread, ReadThreads};
use compute::remote::Remote;
use compute::socket::QuietStream;
use compute::task::Task;
use compute::topology::Topology;
use innodb_messages::{ANSWER_ROOM_BYTES, Answer, Need, Question, split_frame};
use innodb_page::{Page, PageId};
use innodb_volume::FileId;
use local_requests::accept;
use rustix::io::Errno;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixListener;
use tokio::sync::watch;
use wire_format::SentPage;

use crate::changed_pages::ChangedPages;
use crate::local::Local;
use crate::pages;
use crate::reserve::Reserve;

/// The answers that only one server needs. `()` has none.
pub trait Extension: 'static {
    /// Lays out a file that is not in the volume, if the path is one.
    fn prepare(
        &self,
        _path: &[u8],
        _: Need,
        _: &PageSource,
    ) -> impl Future<Output = io::Result<Option<Answer<'static>>>> {
        async { Ok(None) }
    }

    /// Compares the volume's version of a page with the one that InnoDB writes.
    fn compare(&self, _: PageId, _made: Page, _written: &[u8]) {}
}

impl Extension for () {}

/// What the main thread answers from.
pub struct Answerer<E> {
    /// The cluster's instances.
    pub topology: Rc<Topology>,
    /// The volume's pages.
    pub source: Rc<PageSource>,
    /// The data directory.
    pub local: Local,
    /// Set on a reader.
    pub changed: Option<Arc<ChangedPages>>,
    /// What is given up when the local disk is full.
    pub reserve: Rc<Reserve>,
    /// How many changes the directory knows of.
    pub changes_count: watch::Receiver<u64>,
    /// The server's own answers.
    pub extension: E,
}

/// A connection on a read thread.
struct Connection<E> {
    state: Arc<ReadState>,
    changed: Option<Arc<ChangedPages>>,
    main: Remote<Answerer<E>>,
}

/// Answers until the task is dropped.
pub fn serve<E: Extension>(listener: UnixListener, answerer: Answerer<E>) -> io::Result<Task> {
    let (mut threads, (main, jobs)) = (ReadThreads::start(&answerer.source)?, Remote::channel());
    let (state, changed) = (answerer.source.state().clone(), answerer.changed.clone());
    let accepting = async move {
        loop {
            let stream = accept(|| listener.accept()).await.0;
            let connection = Connection {
                state: state.clone(),
                changed: changed.clone(),
                main: Remote::clone(&main),
            };
            let served = stream.into_std().and_then(|stream| {
                threads.serve(async move |thread| {
                    if let Err(error) = connection.converse(&thread, stream).await
                        && error.kind() == io::ErrorKind::InvalidData
                    {
                        tracing::warn!(%error, "library.ask: the connection is closed");
                    }
                })
            });
            if let Err(error) = served {
                tracing::error!(%error, "library.accept");
            }
        }
    };
    Ok(Task::spawn(async move {
        tokio::join!(accepting, jobs.run(Rc::new(answerer)));
    }))
}

fn decode(frame: &[u8]) -> io::Result<Question<'_>> {
    Question::decode(frame).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
}

async fn read(source: &PageSource, first: PageId, count: u32) -> io::Result<Vec<SentPage>> {
    let pages = pages::read(source, FileId::page_of(first), count).await;
    pages.map_err(io::Error::other)
}

impl<E: Extension> Connection<E> {
    async fn converse(&self, thread: &ReadThread, stream: UnixStream) -> io::Result<()> {
        let (mut stream, source) = (QuietStream::from_std(stream)?, thread.source(&self.state));
        let unreadable = |error| io::Error::new(io::ErrorKind::InvalidData, error);
        let (mut heard, mut answer) = (BytesMut::with_capacity(256), Vec::new());
        while stream.read_buf(&mut heard).await? != 0 {
            let Some((frame, _)) = split_frame(&heard).map_err(unreadable)? else {
                continue;
            };
            if let Err(error) = self.answer(&source, (decode(frame)?, frame), &mut answer).await {
                tracing::warn!(%error, "library.answer: the server gets an error");
                Answer::Failed(Errno::from_io_error(&error).unwrap_or(Errno::IO).raw_os_error()).encode(&mut answer);
            }
            stream.write_all(&answer).await?;
            heard.clear();
            answer.clear();
            answer.shrink_to(ANSWER_ROOM_BYTES);
        }
        Ok(())
    }

    async fn answer(
        &self,
        source: &PageSource,
        (question, frame): (Question<'_>, &[u8]),
        out: &mut Vec<u8>,
    ) -> io::Result<()> {
        match (&self.changed, question) {
            (Some(changed), Question::Read { space, block, count }) => {
                Answer::Pages(&changed.read(source, PageId { space, block }, count).await?).encode(out);
            }
            (Some(changed), Question::Write { space, block, page }) => {
                changed.write(PageId { space, block }, page)?;
                Answer::Pages(&[]).encode(out);
            }
            (None, Question::Read { space, block, count }) => match &read(source, PageId { space, block }, count)
                .await?[..]
            {
                [page] => Answer::Pages(page).encode(out),
                pages => Answer::Pages(&pages.iter().map(|page| page.bytes()).collect::<Vec<_>>().concat()).encode(out),
            },
            _ => {
                let frame = frame.to_vec();
                let answered = self
                    .main
                    .call(async move |answerer| answerer.answer(decode(&frame)?).await);
                out.extend(answered.await??);
            }
        }
        Ok(())
    }
}

impl<E: Extension> Answerer<E> {
    async fn answer(&self, question: Question<'_>) -> io::Result<Vec<u8>> {
        let mut out = Vec::new();
        match question {
            Question::Prepare { after, need, path } => {
                let mut changes_count = self.changes_count.clone();
                drop(
                    changes_count
                        .wait_for(|count| after <= *count)
                        .await
                        .map_err(io::Error::other)?,
                );
                let lay_out = async || match self.extension.prepare(path, need, &self.source).await? {
                    Some(answer) => Ok(answer),
                    None => self.local.prepare(path, need, &self.source).await,
                };
                self.reserve.insist(path, lay_out).await?.encode(&mut out);
            }
            Question::Topology => Answer::Topology(self.topology.to_json().as_bytes()).encode(&mut out),
            Question::Write { space, block, page } => {
                let made = read(&self.source, PageId { space, block }, 1).await?;
                let made = made[0].bytes().try_into().map_err(io::Error::other)?;
                self.extension.compare(PageId { space, block }, made, page);
                Answer::Pages(&[]).encode(&mut out);
            }
            Question::Read { .. } => unreachable!("a read thread answers reads"),
        }
        Ok(out)
    }
}
