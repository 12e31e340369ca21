//! The instance process's end of the [`commit_channel`].
//!
//! The server opens each file anew, so it cannot make a descriptor of this process block. Both ends of each pipe stay open here, so
//! neither ever reports its end.

use std::cell::Cell;
use std::fs::File;
use std::io::{self, ErrorKind, Read, Write};
use std::os::unix::fs::FileExt;
use std::rc::Rc;

use commit_channel::{ACKNOWLEDGED_VARIABLE, Acknowledged, NOTICES_VARIABLE, WAKE_UPS_VARIABLE, highest_notice};
use rustix::fs::{Mode, fchmod};
use rustix::pipe::{PipeFlags, pipe_with};
use server_user::InheritedFile;
use tokio::net::unix::pipe::Receiver;
use units::Lsn;

use crate::cache::{path_of, sealed_memory};

/// The capacity of a pipe, so that one read takes all notices.
const PIPE_BYTES: usize = 64 << 10;

/// The channel of one run of PostgreSQL. A reader uses it from its promotion on.
pub(crate) struct Channel {
    notices: Pipe,
    acknowledged: File,
    wake_ups: Pipe,
    /// The positions in `acknowledged`.
    published: Cell<(Lsn, Lsn)>,
}

impl Channel {
    pub(crate) fn new() -> io::Result<Channel> {
        Ok(Channel {
            notices: Pipe::new()?,
            acknowledged: sealed_memory("borealis-acknowledged", size_of::<Acknowledged>())?,
            wake_ups: Pipe::new()?,
            published: Cell::new((Lsn::ZERO, Lsn::ZERO)),
        })
    }

    /// The files for a server that is about to start, each with the environment variable that names it.
    pub(crate) fn share(&self) -> [(&'static str, InheritedFile); 3] {
        [
            (NOTICES_VARIABLE, &self.notices.writer),
            (ACKNOWLEDGED_VARIABLE, &self.acknowledged),
            (WAKE_UPS_VARIABLE, &self.wake_ups.writer),
        ]
        .map(|(variable, file)| (variable, InheritedFile::new(path_of(file))))
    }

    pub(crate) fn notices(&self) -> Notices {
        Notices {
            pipe: self.notices.reader.clone(),
            watched: None,
            buffer: vec![0; PIPE_BYTES],
        }
    }

    /// Releases the commits up to these positions. The published ones never move back.
    pub(crate) fn acknowledge(&self, durable: Lsn, applied: Lsn) -> io::Result<()> {
        let before = self.published.get();
        let (durable, applied) = (durable.max(before.0), applied.max(before.1));
        if (durable, applied) == before {
            return Ok(());
        }
        let contents = Acknowledged::encode(durable, applied);
        self.acknowledged.write_all_at(contents.as_flattened(), 0)?;
        self.published.set((durable, applied));
        match (&self.wake_ups.writer).write_all(&[0]) {
            // No backend has waited for a long time, and the next one finds the pipe readable.
            Err(error) if error.kind() == ErrorKind::WouldBlock => Ok(()),
            written => written,
        }
    }
}

/// The positions up to which the server has flushed its WAL.
pub(crate) struct Notices {
    pipe: Rc<File>,
    /// The runtime watches the pipe only until the next notice. Later commits do not wake this process before it wants more WAL.
    watched: Option<Receiver>,
    buffer: Vec<u8>,
}

impl Notices {
    /// The highest position since the last call. Cancel-safe.
    pub(crate) async fn next(&mut self) -> io::Result<Lsn> {
        loop {
            if let Some(watched) = &self.watched {
                watched.readable().await?;
                self.watched = None;
            }
            match (&*self.pipe).read(&mut self.buffer) {
                Ok(bytes) => return highest_notice(&self.buffer[..bytes]).ok_or(ErrorKind::InvalidData.into()),
                Err(error) if error.kind() == ErrorKind::WouldBlock => {
                    self.watched = Some(Receiver::from_file_unchecked(self.pipe.try_clone()?)?);
                }
                Err(error) => return Err(error),
            }
        }
    }
}

struct Pipe {
    reader: Rc<File>,
    writer: File,
}

impl Pipe {
    fn new() -> io::Result<Pipe> {
        let (reader, writer) = pipe_with(PipeFlags::CLOEXEC | PipeFlags::NONBLOCK)?;
        // An isolated server opens it as another user. The pipe has no name, so only a process with a descriptor can reach it.
        fchmod(&writer, Mode::from_raw_mode(0o666))?;
        Ok(Pipe {
            reader: Rc::new(reader.into()),
            writer: writer.into(),
        })
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[tokio::test]
    async fn no_notice_is_lost_whether_or_not_the_pipe_is_watched() {
        let channel = Channel::new().unwrap();
        let mut notices = channel.notices();
        for (flushed, is_watched) in [(100, false), (200, true), (300, true), (400, false)] {
            if is_watched {
                assert!(tokio::time::timeout(Duration::ZERO, notices.next()).await.is_err());
            }
            let sent = [flushed, flushed - 8].map(Lsn::from_raw).map(commit_channel::notice);
            (&channel.notices.writer).write_all(sent.as_flattened()).unwrap();
            assert_eq!(notices.next().await.unwrap(), Lsn::from_raw(flushed));
            assert!(notices.watched.is_none());
        }
    }

    #[test]
    fn positions_only_advance_and_a_full_pipe_is_no_obstacle() {
        let channel = Channel::new().unwrap();
        while (&channel.wake_ups.writer).write_all(&[0; 4096]).is_ok() {}
        let [low, middle, high] = [8, 16, 24].map(Lsn::from_raw);
        channel.acknowledge(middle, middle).unwrap();
        channel.acknowledge(high, low).unwrap();
        let contents = std::fs::read(path_of(&channel.acknowledged)).unwrap();
        assert_eq!(contents, Acknowledged::encode(high, middle).as_flattened());
    }
}
