//! The connections on which threads of MariaDB wait for pages and files.

use std::cell::RefCell;
use std::io;
use std::rc::Rc;

use bytes::BytesMut;
use compute::pages::PageSource;
use compute::socket::QuietStream;
use compute::topology::Topology;
use innodb_log::PageId;
use innodb_redo::FileId;
use local_requests::accept;
use mariadb_messages::{ANSWER_ROOM_BYTES, Answer, Question, split_frame};
use rustix::io::Errno;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::changed_pages::ChangedPages;
use crate::comparison::Comparison;
use crate::local::Local;
use crate::pages;
use crate::reserve::Reserve;

/// What the answers come from.
pub(crate) struct Answerer {
    pub(crate) topology: Rc<Topology>,
    pub(crate) source: Rc<PageSource>,
    pub(crate) local: Local,
    /// Set on a reader.
    pub(crate) changed: Option<Rc<ChangedPages>>,
    pub(crate) reserve: Rc<Reserve>,
    /// How many changes the directory knows of.
    pub(crate) changes_count: watch::Receiver<u64>,
    pub(crate) comparison: Option<Rc<RefCell<Comparison>>>,
}

/// Answers until it is dropped.
pub(crate) async fn serve(listener: UnixListener, answerer: Answerer) {
    let (answerer, mut connections) = (Rc::new(answerer), JoinSet::new());
    loop {
        let (stream, answerer) = (accept(|| listener.accept()).await.0, answerer.clone());
        while connections.try_join_next().is_some() {}
        connections.spawn_local(async move {
            if let Err(error) = answerer.converse(stream).await
                && error.kind() == io::ErrorKind::InvalidData
            {
                tracing::warn!(%error, "library.ask: the connection is closed");
            }
        });
    }
}

impl Answerer {
    async fn converse(&self, stream: UnixStream) -> io::Result<()> {
        let mut stream = QuietStream::new(stream)?;
        let unreadable = |error| io::Error::new(io::ErrorKind::InvalidData, error);
        let (mut heard, mut answer) = (BytesMut::with_capacity(256), Vec::new());
        while stream.read_buf(&mut heard).await? != 0 {
            let Some((frame, _)) = split_frame(&heard).map_err(unreadable)? else {
                continue;
            };
            if let Err(error) = self
                .answer(Question::decode(frame).map_err(unreadable)?, &mut answer)
                .await
            {
                tracing::warn!(%error, "library.answer: MariaDB gets an error");
                Answer::Failed(Errno::from_io_error(&error).unwrap_or(Errno::IO).raw_os_error()).encode(&mut answer);
            }
            stream.write_all(&answer).await?;
            heard.clear();
            answer.clear();
            answer.shrink_to(ANSWER_ROOM_BYTES);
        }
        Ok(())
    }

    async fn answer(&self, question: Question<'_>, out: &mut Vec<u8>) -> io::Result<()> {
        let read = async |space, block, count| {
            let pages = pages::read(&self.source, FileId::page_of(PageId { space, block }), count).await;
            pages.map_err(io::Error::other)
        };
        match (&self.changed, question) {
            (Some(changed), Question::Read { space, block, count }) => {
                Answer::Pages(&changed.read(&self.source, PageId { space, block }, count).await?).encode(out);
            }
            (Some(changed), Question::Write { space, block, page }) => {
                changed.write(PageId { space, block }, page)?;
                Answer::Pages(&[]).encode(out);
            }
            (_, Question::Prepare { after, need, path }) => {
                let mut changes_count = self.changes_count.clone();
                drop(
                    changes_count
                        .wait_for(|count| after <= *count)
                        .await
                        .map_err(io::Error::other)?,
                );
                let lay_out = async || self.local.prepare(path, need, &self.source).await;
                self.reserve.insist(path, lay_out).await?.encode(out);
            }
            (None, Question::Read { space, block, count }) => match &read(space, block, count).await?[..] {
                [page] => Answer::Pages(page).encode(out),
                pages => Answer::Pages(&pages.iter().map(|page| page.bytes()).collect::<Vec<_>>().concat()).encode(out),
            },
            (_, Question::Topology) => Answer::Topology(self.topology.to_json().as_bytes()).encode(out),
            (None, Question::Write { space, block, page }) => {
                let made = read(space, block, 1).await?;
                let made = made[0].bytes().try_into().map_err(io::Error::other)?;
                if let Some(comparison) = &self.comparison {
                    comparison.borrow_mut().compare(PageId { space, block }, made, page);
                }
                Answer::Pages(&[]).encode(out);
            }
        }
        Ok(())
    }
}
