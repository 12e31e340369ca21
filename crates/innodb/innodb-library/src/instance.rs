//! The connections to the instance process, and the one order of all changes.
//!
//! Invariant: a system call that changes the data directory, and the message that tells of it, happen under one lock. So the changes
//! up to any count are a directory that `kill -9` could have left.

use std::cell::Cell;
use std::io::{self, Read, Write};
use std::os::unix::net::UnixStream;
use std::path::{Component, Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use innodb_messages::{ANSWER_ROOM_BYTES, Answer, Change, DATA, Need, Question, VERSION, socket, split_frame};
use rustix::event::{PollFd, PollFlags, poll};
use rustix::io::{Errno, Result};
use rustix::process::{Signal, set_parent_process_death_signal};

use crate::calls::{end, errno_of};
use crate::durability::Durability;
use crate::read_lease;

/// Postponed messages are sent once they have this size.
const POSTPONED_BYTES_MAX: usize = 32 << 10;
const DESCRIPTOR_PAUSE: Duration = Duration::from_millis(1);

static INSTANCE: OnceLock<Instance> = OnceLock::new();

thread_local! {
    /// [`Instance::sync_table_files`] covers the changes that this thread makes while this is set.
    pub(crate) static WRITES_TABLE_FILES: Cell<bool> = const { Cell::new(false) };
}

/// The instance process, as the library sees it.
pub struct Instance {
    /// The instance's folder.
    pub folder: PathBuf,
    /// The data directory, as the kernel names it and as the server is told; both are [`plain`].
    pub data: [PathBuf; 2],
    changes: UnixStream,
    /// The order's lock, with the messages that are postponed.
    order: Mutex<Vec<u8>>,
    /// How many changes there are, how many of them were sent, and how many there were when a name changed last.
    changes_count: AtomicU64,
    sent_count: AtomicU64,
    names_count: AtomicU64,
    /// How many changes there were after the last one of a statement that writes the files of tables.
    table_files_count: AtomicU64,
    /// The waits for changes.
    pub durability: Durability,
    /// Connections without a question, each with memory for its answers.
    idle: Mutex<Vec<(UnixStream, Vec<u8>)>>,
}

/// The right to change the data directory.
pub struct Order<'a> {
    instance: &'a Instance,
    messages: MutexGuard<'a, Vec<u8>>,
}

/// A panic ends the process, so no lock is ever poisoned.
pub fn locked<T>(lock: &Mutex<T>) -> MutexGuard<'_, T> {
    lock.lock().unwrap_or_else(PoisonError::into_inner)
}

/// `None` while other libraries begin.
pub fn instance() -> Option<&'static Instance> {
    INSTANCE.get()
}

/// Without `.` and `..`.
pub fn plain(mut base: PathBuf, path: &Path) -> PathBuf {
    for component in path.components() {
        match component {
            Component::CurDir => {}
            Component::ParentDir => drop(base.pop()),
            name => base.push(name),
        }
    }
    base
}

/// Connects to the instance with this folder, and ties the server's life to it. Ends the server if that fails.
pub fn connect(folder: PathBuf) {
    if let Err(error) = read_lease::install() {
        end(format_args!("the read lease cannot be mapped: {error}"));
    }
    // An instance that has died before this takes no connection.
    let begun = set_parent_process_death_signal(Some(Signal::KILL)).map_err(io::Error::from);
    if let Err(error) = begun.and_then(|()| try_connect(folder)) {
        end(format_args!("the instance process cannot be reached: {error}"));
    }
}

fn try_connect(folder: PathBuf) -> io::Result<()> {
    let data = folder.join(DATA);
    let changes = UnixStream::connect(folder.join(socket::CHANGES))?;
    let instance = Instance {
        data: [data.canonicalize()?, plain(PathBuf::new(), &data)],
        durability: Durability::new(changes.try_clone()?)?,
        changes,
        folder,
        order: Mutex::default(),
        changes_count: AtomicU64::new(0),
        sent_count: AtomicU64::new(0),
        names_count: AtomicU64::new(0),
        table_files_count: AtomicU64::new(0),
        idle: Mutex::default(),
    };
    let instance = INSTANCE.get_or_init(|| instance);
    instance.order().tell(Change::Hello { version: VERSION });
    Ok(())
}

fn lost(error: io::Error) -> ! {
    end(format_args!(
        "the instance process is gone, and nothing can be kept: {error}"
    ))
}

impl Order<'_> {
    /// Waits while the volume is far behind.
    pub fn tell(&mut self, change: Change<'_>) {
        self.add(change);
        self.send();
    }

    /// The same, but a short message leaves only with the next one, or when a thread waits for it. The log of a prepare and the events of
    /// the binlog then reach the storage nodes in one flush.
    pub fn postpone(&mut self, change: Change<'_>) {
        self.add(change);
        if POSTPONED_BYTES_MAX <= self.messages.len() {
            self.send();
        }
    }

    /// As [`Order::tell`], for a change that the instance has to know before it says what a path is.
    pub fn tell_of_name(&mut self, change: Change<'_>) {
        self.tell(change);
        (self.instance.names_count).store(self.instance.changes_count(), Ordering::SeqCst);
    }

    fn add(&mut self, change: Change<'_>) {
        change.encode(&mut self.messages);
        self.instance.changes_count.fetch_add(1, Ordering::SeqCst);
        if WRITES_TABLE_FILES.get() {
            (self.instance.table_files_count).store(self.instance.changes_count(), Ordering::SeqCst);
        }
    }

    fn send(&mut self) {
        let sent = (&self.instance.changes).write_all(&self.messages);
        sent.unwrap_or_else(|error| lost(error));
        self.messages.clear();
        (self.instance.sent_count).store(self.instance.changes_count(), Ordering::SeqCst);
    }
}

impl Instance {
    /// Waits for the right to change the data directory.
    pub fn order(&self) -> Order<'_> {
        Order {
            instance: self,
            messages: locked(&self.order),
        }
    }

    /// How many changes there are so far.
    pub fn changes_count(&self) -> u64 {
        self.changes_count.load(Ordering::SeqCst)
    }

    /// Returns when every change so far is durable.
    pub fn sync(&self) {
        self.wait_for(self.changes_count());
    }

    /// Returns when everything is durable that a statement can have read in the files of tables.
    pub(crate) fn sync_table_files(&self) {
        // A write is in the local file before it is counted, and both happen under this lock.
        drop(self.order());
        self.wait_for(self.table_files_count.load(Ordering::SeqCst));
    }

    /// Returns when so many changes are durable.
    pub fn wait_for(&self, count: u64) {
        self.wait_for_or_until(count, || false);
    }

    /// The same, but it also returns once `is_cut_short`, which is asked at first and after each [`Durability::interrupt`]. The result
    /// says whether the changes are durable.
    pub fn wait_for_or_until(&self, count: u64, is_cut_short: impl FnMut() -> bool) -> bool {
        if self.sent_count.load(Ordering::SeqCst) < count {
            self.order().send();
        }
        (self.durability.wait(count, is_cut_short)).unwrap_or_else(|error| lost(error))
    }

    /// Has a path of the data directory laid out on the local disk, and answers what it is.
    pub fn prepare(&self, path: &[u8], need: Need) -> Result<Answer<'static>> {
        let after = self.names_count.load(Ordering::SeqCst);
        self.ask(Question::Prepare { after, need, path }, |answer| match answer {
            Answer::Absent => Some(Answer::Absent),
            Answer::Tablespace(space) => Some(Answer::Tablespace(space)),
            Answer::Plain => Some(Answer::Plain),
            Answer::Foreign => Some(Answer::Foreign),
            Answer::Log(end) => Some(Answer::Log(end)),
            Answer::Pages(_) | Answer::Topology(_) | Answer::Failed(_) => None,
        })
    }

    /// Asks a question. `take` says `None` to an answer that does not fit it.
    pub fn ask<T>(&self, question: Question<'_>, take: impl FnOnce(Answer<'_>) -> Option<T>) -> Result<T> {
        let (stream, mut memory) = self.connection();
        let taken = match exchange(&stream, question, &mut memory).unwrap_or_else(|error| lost(error)) {
            Answer::Failed(errno) => Err(Errno::from_raw_os_error(errno)),
            answer => Ok(take(answer).unwrap_or_else(|| end("the instance has answered another question"))),
        };
        memory.truncate(ANSWER_ROOM_BYTES);
        memory.shrink_to_fit();
        locked(&self.idle).push((stream, memory));
        taken
    }

    /// Waits while the process has no file descriptor left: InnoDB would take a page that cannot be read for a damaged one.
    fn connection(&self) -> (UnixStream, Vec<u8>) {
        loop {
            if let Some(idle) = locked(&self.idle).pop() {
                return idle;
            }
            match UnixStream::connect(self.folder.join(socket::QUESTIONS)) {
                Ok(stream) => return (stream, vec![0; ANSWER_ROOM_BYTES]),
                Err(error) if matches!(errno_of(&error), Errno::MFILE | Errno::NFILE) => {
                    std::thread::sleep(DESCRIPTOR_PAUSE)
                }
                Err(error) => lost(error),
            }
        }
    }
}

fn exchange<'a>(mut stream: &UnixStream, question: Question<'_>, memory: &'a mut Vec<u8>) -> io::Result<Answer<'a>> {
    let mut message = Vec::with_capacity(128);
    question.encode(&mut message);
    stream.write_all(&message)?;
    let mut filled = 0;
    while split_frame(&memory[..filled]).map_err(io::Error::other)?.is_none() {
        if filled == memory.len() {
            memory.resize(2 * filled, 0);
        }
        filled += read(stream, &mut memory[filled..])?;
    }
    Answer::decode(&memory[size_of::<u32>()..filled]).map_err(io::Error::other)
}

/// At least one byte.
fn read(mut stream: &UnixStream, into: &mut [u8]) -> io::Result<usize> {
    loop {
        // A thread that waits in `read` is also woken whenever the other side takes a message.
        let waited = poll(&mut [PollFd::new(stream, PollFlags::IN)], None).map_err(io::Error::from);
        match waited.and_then(|_| stream.read(into)) {
            Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            read => return read,
        }
    }
}
