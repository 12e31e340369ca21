//! The connections on which threads of MariaDB wait for pages and files.

use std::cell::RefCell;
use std::io;
use std::rc::Rc;
use std::time::Duration;

use bytes::BytesMut;
use compute::pages::PageSource;
use compute::socket::{QuietStream, accept};
use innodb_log::PageId;
use innodb_redo::FileId;
use mariadb_messages::{Answer, Need, Question, split_frame};
use rustix::io::Errno;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::comparison::Comparison;
use crate::local::Local;
use crate::pages;

/// Errors that pass when somebody makes room,
const WANTS: [Errno; 4] = [Errno::NOSPC, Errno::DQUOT, Errno::MFILE, Errno::NFILE];
/// and the pause after one.
const ROOM_PAUSE: Duration = Duration::from_millis(200);

/// What the answers come from.
pub(crate) struct Answerer {
    pub(crate) source: Rc<PageSource>,
    pub(crate) local: Local,
    /// How many changes the directory knows of.
    pub(crate) changes_count: watch::Receiver<u64>,
    pub(crate) comparison: Option<Rc<RefCell<Comparison>>>,
}

/// Answers until it is dropped.
pub(crate) async fn serve(listener: UnixListener, answerer: Answerer) {
    let (answerer, mut connections) = (Rc::new(answerer), JoinSet::new());
    loop {
        let (stream, answerer) = (accept(&listener).await, answerer.clone());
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
            answer.clear();
            if let Err(error) = self
                .answer(Question::decode(frame).map_err(unreadable)?, &mut answer)
                .await
            {
                tracing::warn!(%error, "library.answer: MariaDB gets an error");
                Answer::Failed(Errno::from_io_error(&error).unwrap_or(Errno::IO).raw_os_error()).encode(&mut answer);
            }
            stream.write_all(&answer).await?;
            heard.clear();
        }
        Ok(())
    }

    /// Waits while the local disk is full: MariaDB would take the file for missing, and InnoDB would pass over its undo.
    async fn prepare(&self, path: &[u8], need: Need) -> io::Result<Answer<'static>> {
        let mut has_warned = false;
        loop {
            match self.local.prepare(path, need, &self.source).await {
                Err(error) if Errno::from_io_error(&error).is_some_and(|errno| WANTS.contains(&errno)) => {
                    if !std::mem::replace(&mut has_warned, true) {
                        tracing::warn!(%error, path = %path.escape_ascii(), "directory.lay_out: MariaDB waits for room");
                    }
                    tokio::time::sleep(ROOM_PAUSE).await;
                }
                prepared => return prepared,
            }
        }
    }

    async fn answer(&self, question: Question<'_>, out: &mut Vec<u8>) -> io::Result<()> {
        let read = async |space, block, count| {
            let pages = pages::read(&self.source, FileId::page_of(PageId { space, block }), count).await;
            pages.map_err(io::Error::other)
        };
        match question {
            Question::Prepare { after, need, path } => {
                let mut changes_count = self.changes_count.clone();
                drop(
                    changes_count
                        .wait_for(|count| after <= *count)
                        .await
                        .map_err(io::Error::other)?,
                );
                self.prepare(path, need).await?.encode(out);
            }
            Question::Read { space, block, count } => match &read(space, block, count).await?[..] {
                [page] => Answer::Pages(page).encode(out),
                pages => Answer::Pages(&pages.iter().map(|page| page.bytes()).collect::<Vec<_>>().concat()).encode(out),
            },
            Question::Compare { space, block, page } => {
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
