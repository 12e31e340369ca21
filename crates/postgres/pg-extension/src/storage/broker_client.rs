//! This process's connection to the instance process, which reads pages from the volume.
//!
//! Made when first needed. A connection whose answer was not read to the end is closed and never used again, so an answer
//! always belongs to the question before it.

use std::cell::{Cell, RefCell};
use std::io::{self, BufReader, Read, Write};
use std::ops::ControlFlow;
use std::os::fd::AsRawFd;
use std::os::unix::net::UnixStream;

use units::{ForkKey, Lsn, PAGE_BYTES, PageKey, RelationKey, fork};
use wire_format::broker::{
    ANSWER_HEADER_BYTES, ANSWER_PAGES_MAX, ANSWER_PAYLOAD_BYTES_MAX, AnswerHeader, BROKER_VERSION, BrokerQuestion,
    BrokerRequest, FORK_SIZE_BYTES, FORKS_LISTED_MAX, ForkSize, PagesHead, Status,
};
use wire_format::feed::Directive;

use crate::binding::{PgSqlErrorCode, pg_sys};
use crate::configuration::settings;
use crate::memory::counters::count;
use crate::memory::shared_memory;
use crate::server::{errors, log_position, parent_death, process};
use crate::storage::page::PageBytes;
use crate::storage::readahead::Announced;
use crate::storage::size_entry::SizeEntry;

/// A question is asked this often before its failure is reported.
const ATTEMPTS_MAX: u32 = 3;
/// Announcements that the instance process has not taken yet. If there are more, it is about to end, or overloaded.
const UNSENT_BYTES_MAX: usize = 16 << 10;
/// How long a signal that arrives just before a wait may go unnoticed.
const SIGNAL_CHECK_MS: i32 = 100;
/// One system call takes a page with its header, or several pages of a scan.
const RECEIVE_BYTES: usize = 64 << 10;

thread_local! {
    static CONNECTION: RefCell<Option<Connection>> = const { RefCell::new(None) };
    static ANNOUNCED: RefCell<Announced> = const { RefCell::new(Announced::new()) };
    static IS_WITHOUT_PAGES: Cell<bool> = const { Cell::new(false) };
}

struct Connection {
    stream: BufReader<UnixStream>,
    last_number: u32,
    /// Announcements that go before the next question.
    unsent: Vec<u8>,
}

struct Answer {
    header: AnswerHeader,
    payload: Vec<u8>,
}

enum AskError {
    /// PostgreSQL wants this process's attention.
    Interrupted,
    Io(io::Error),
}

impl From<io::Error> for AskError {
    fn from(error: io::Error) -> AskError {
        AskError::Io(error)
    }
}

impl Connection {
    fn open() -> Result<Connection, AskError> {
        let mut stream = UnixStream::connect(settings::broker_socket())?;
        stream.set_nonblocking(true)?;
        let mut greeting = [0; 8];
        greeting[..4].copy_from_slice(&BROKER_VERSION.to_le_bytes());
        greeting[4..].copy_from_slice(&std::process::id().to_le_bytes());
        write_all(&mut stream, &greeting)?;
        let mut stream = BufReader::with_capacity(RECEIVE_BYTES, stream);
        let mut answer = [0; 8];
        read_exact(&mut stream, &mut answer)?;
        if answer[..4] != greeting[..4] {
            let text = "the instance process speaks another version of the broker protocol";
            return Err(io::Error::new(io::ErrorKind::InvalidData, text).into());
        }
        count(&shared_memory::counters().broker_connections);
        Ok(Connection {
            stream,
            last_number: 0,
            unsent: Vec::new(),
        })
    }

    /// Asks, and reads the answer up to its payload.
    fn ask(&mut self, question: BrokerQuestion) -> Result<AnswerHeader, AskError> {
        self.last_number = self.last_number.wrapping_add(1);
        let request = BrokerRequest {
            number: self.last_number,
            question,
        };
        self.add_announced();
        self.unsent.extend_from_slice(&request.encode());
        write_all(self.stream.get_mut(), &self.unsent)?;
        self.unsent.clear();
        // The answer is seldom there yet, so a read would be in vain.
        wait(self.stream.get_ref(), libc::POLLIN)?;
        let mut header = [0; ANSWER_HEADER_BYTES];
        read_exact(&mut self.stream, &mut header)?;
        let header = AnswerHeader::decode(&header).map_err(|error| invalid(error.to_string()))?;
        if header.number != request.number {
            return Err(invalid("the response belongs to another request".to_owned()).into());
        }
        Ok(header)
    }

    fn payload(&mut self, header: AnswerHeader) -> Result<Answer, AskError> {
        // `decode` accepts no more than this.
        let mut payload = vec![0; (header.payload_bytes as usize).min(ANSWER_PAYLOAD_BYTES_MAX)];
        read_exact(&mut self.stream, &mut payload)?;
        Ok(Answer { header, payload })
    }

    /// Reads the page of `key` into `page`, and gives what comes with it to `early`. Answers how many pages from `key` on came in a
    /// row.
    fn pages(
        &mut self,
        key: PageKey,
        header: AnswerHeader,
        page: &mut PageBytes,
        early: &mut impl FnMut(PageKey, &mut PageBytes, Lsn),
    ) -> Result<u32, AskError> {
        let pages = header.value as usize;
        let head_bytes = PagesHead::bytes_of(pages.min(ANSWER_PAGES_MAX));
        if header.payload_bytes as usize != head_bytes + pages * PAGE_BYTES {
            return Err(invalid("the length of the response does not match its pages".to_owned()).into());
        }
        let mut head = vec![0; head_bytes];
        read_exact(&mut self.stream, &mut head)?;
        let head = PagesHead::decode(&head).filter(|head| head.blocks[0] == key.block);
        let head = head.ok_or_else(|| invalid("the response contains other pages than were requested".to_owned()))?;
        read_exact(&mut self.stream, page)?;
        let mut in_a_row = 1;
        for block in &head.blocks[1..] {
            let mut other: PageBytes = [0; PAGE_BYTES];
            read_exact(&mut self.stream, &mut other)?;
            early(key.fork.page(*block), &mut other, head.complete);
            if key.block.checked_add(in_a_row) == Some(*block) {
                in_a_row += 1;
            }
        }
        Ok(in_a_row)
    }

    fn add_announced(&mut self) {
        for (key, count) in ANNOUNCED.with_borrow_mut(|announced| announced.take().collect::<Vec<_>>()) {
            let request = BrokerRequest {
                number: 0,
                question: BrokerQuestion::ReadAhead { key, count },
            };
            self.unsent.extend_from_slice(&request.encode());
        }
    }

    /// Sends what is announced as far as that takes no waiting. The rest goes with the next question.
    fn announce(&mut self) -> io::Result<()> {
        if UNSENT_BYTES_MAX < self.unsent.len() {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        self.add_announced();
        match self.stream.get_mut().write(&self.unsent) {
            Ok(written) => drop(self.unsent.drain(..written)),
            Err(error) if matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::Interrupted) => {}
            Err(error) => return Err(error),
        }
        Ok(())
    }
}

fn invalid(text: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, text)
}

fn write_all(stream: &mut UnixStream, mut bytes: &[u8]) -> Result<(), AskError> {
    while !bytes.is_empty() {
        match stream.write(bytes) {
            Ok(0) => return Err(io::Error::from(io::ErrorKind::WriteZero).into()),
            Ok(written) => bytes = &bytes[written..],
            Err(error) => wait_after(stream, error, libc::POLLOUT)?,
        }
    }
    Ok(())
}

fn read_exact(stream: &mut BufReader<UnixStream>, mut bytes: &mut [u8]) -> Result<(), AskError> {
    while !bytes.is_empty() {
        match stream.read(bytes) {
            Ok(0) => return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into()),
            Ok(read) => bytes = &mut bytes[read..],
            Err(error) => wait_after(stream.get_ref(), error, libc::POLLIN)?,
        }
    }
    Ok(())
}

/// Waits until the stream may go on, if that is what `error` says.
fn wait_after(stream: &UnixStream, error: io::Error, events: i16) -> Result<(), AskError> {
    match error.kind() {
        io::ErrorKind::Interrupted => Ok(()),
        io::ErrorKind::WouldBlock => wait(stream, events),
        _ => Err(error.into()),
    }
}

/// A signal ends the wait of `poll`, so a cancel is seen.
fn wait(stream: &UnixStream, events: i16) -> Result<(), AskError> {
    if is_interrupted() {
        return Err(AskError::Interrupted);
    }
    let mut poll = libc::pollfd {
        fd: stream.as_raw_fd(),
        events,
        revents: 0,
    };
    // SAFETY: one descriptor, which the borrowed stream keeps open.
    unsafe { libc::poll(&raw mut poll, 1, SIGNAL_CHECK_MS) };
    Ok(())
}

/// As [`wait_after`], for a connection that stays usable: an interrupt is processed here, and may raise an error.
pub fn wait_or_interrupt(stream: &UnixStream, error: io::Error, events: i16) -> io::Result<()> {
    match wait_after(stream, error, events) {
        Ok(()) => {}
        // SAFETY: `is_interrupted` has found that interrupts can be processed.
        Err(AskError::Interrupted) => unsafe { pg_sys::ProcessInterrupts() },
        Err(AskError::Io(error)) => return Err(error),
    }
    Ok(())
}

/// Whether PostgreSQL wants attention and this is a place to give it (`INTERRUPTS_CAN_BE_PROCESSED`).
fn is_interrupted() -> bool {
    // SAFETY: plain variables of this process; the first is set by signal handlers, hence volatile.
    unsafe {
        (&raw const pg_sys::InterruptPending).read_volatile() != 0
            && pg_sys::InterruptHoldoffCount == 0
            && pg_sys::CritSectionCount == 0
            && pg_sys::QueryCancelHoldoffCount == 0
    }
}

fn ask_once<T>(
    question: BrokerQuestion,
    receive: &mut impl FnMut(&mut Connection, AnswerHeader) -> Result<T, AskError>,
) -> Result<T, AskError> {
    CONNECTION.with_borrow_mut(|connection| {
        // Put back only after a whole answer: whatever goes wrong before closes it.
        let mut open = connection.take().map_or_else(Connection::open, Ok)?;
        let header = open.ask(question)?;
        let received = receive(&mut open, header)?;
        *connection = Some(open);
        Ok(received)
    })
}

fn ask(question: BrokerQuestion) -> Answer {
    ask_for(question, |connection, header| connection.payload(header))
}

/// Asks until `receive` has read a whole answer.
fn ask_for<T>(
    question: BrokerQuestion,
    mut receive: impl FnMut(&mut Connection, AnswerHeader) -> Result<T, AskError>,
) -> T {
    let mut attempts = 0;
    loop {
        match ask_once(question, &mut receive) {
            Ok(answer) => return answer,
            Err(AskError::Interrupted) => {
                // SAFETY: `is_interrupted` said that this is a place for it. It raises an error, or returns and we ask again.
                unsafe { pg_sys::ProcessInterrupts() };
            }
            Err(AskError::Io(error)) => {
                attempts += 1;
                if attempts == ATTEMPTS_MAX {
                    parent_death::await_kill();
                    errors::raise(
                        PgSqlErrorCode::ERRCODE_IO_ERROR,
                        format!(
                            "the instance process does not answer at {}: {error}",
                            settings::broker_socket()
                        ),
                        "The instance is stopping or restarting. Retry when it is available.",
                    );
                }
            }
        }
    }
}

fn refuse(answer: &Answer, what: String) -> ! {
    let code = match answer.header.status {
        Status::Corrupt => PgSqlErrorCode::ERRCODE_DATA_CORRUPTED,
        Status::Fenced => PgSqlErrorCode::ERRCODE_ADMIN_SHUTDOWN,
        Status::Ok | Status::Absent | Status::ReadFailed => PgSqlErrorCode::ERRCODE_IO_ERROR,
    };
    errors::raise(
        code,
        format!("cannot read {what}: {}", String::from_utf8_lossy(&answer.payload)),
        "",
    );
}

/// What is asked for besides a page.
#[derive(Clone, Copy)]
pub struct Soon {
    /// How many pages from the one on are likely to be read.
    pub wanted: u16,
    /// Whether there is a place for pages that come early.
    pub has_room: bool,
}

/// Reads a page from the volume that is at least as new as `needed`. One that no record ever touched consists of zeros. `early` gets
/// pages that will be wanted soon, each with an LSN up to which it has all log. Answers how many pages from `key` on came in a row.
pub fn read_page(
    key: PageKey,
    needed: Lsn,
    soon: Soon,
    page: &mut PageBytes,
    mut early: impl FnMut(PageKey, &mut PageBytes, Lsn),
) -> u32 {
    if IS_WITHOUT_PAGES.get() {
        errors::raise(
            PgSqlErrorCode::ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE,
            format!("{key} is not in memory any more"),
            "",
        );
    }
    let question = BrokerQuestion::ReadPage {
        key,
        // What a record that is being redone has changed, the buffers or the overlay have.
        needed: needed.min(log_position::replayed().unwrap_or(Lsn::MAX)),
        count: soon.wanted,
        together: if soon.has_room { ANSWER_PAGES_MAX as u16 } else { 1 },
    };
    loop {
        let received = ask_for(question, |connection, header| match header.status {
            Status::Ok => connection.pages(key, header, page, &mut early).map(Ok),
            _ => connection.payload(header).map(Err),
        });
        let is_replay = process::backend_type() == pg_sys::BackendType::B_STARTUP;
        match received {
            Ok(in_a_row) => return in_a_row,
            // An error there would end the server. The instance process has waited, and has logged why.
            Err(answer) if is_replay && answer.header.status == Status::ReadFailed => {}
            Err(answer) => refuse(&answer, key.to_string()),
        }
    }
}

/// Runs `body`, in which a page that the volume would have to be asked for is an error.
pub fn without_pages<R>(body: impl FnOnce() -> R) -> R {
    struct Until;
    impl Drop for Until {
        fn drop(&mut self) {
            IS_WITHOUT_PAGES.set(false);
        }
    }
    IS_WITHOUT_PAGES.set(true);
    let _until = Until;
    body()
}

/// Has the instance process read a page that PostgreSQL will ask for soon. Waits for nothing and raises nothing: if it fails, the page
/// is read when it is asked for.
pub fn read_ahead(key: PageKey) {
    if ANNOUNCED.with_borrow_mut(|announced| announced.add(key)) {
        send_announced();
    }
}

/// Starts those reads now, instead of with the next question.
pub fn send_announced() {
    if ANNOUNCED.with_borrow(Announced::is_empty) {
        return;
    }
    CONNECTION.with_borrow_mut(|connection| {
        match connection.as_mut().map(Connection::announce) {
            Some(Ok(())) => {}
            Some(Err(_)) => *connection = None,
            // The first question opens it.
            None => ANNOUNCED.with_borrow_mut(|announced| drop(announced.take())),
        }
    });
}

/// What the volume knows about a fork, once it knows of the log up to `needed`; on a reader, as of what that has replayed.
pub fn fork_blocks(fork: ForkKey, needed: Lsn) -> SizeEntry {
    count(&shared_memory::counters().size_questions);
    let needed = log_position::replayed().unwrap_or(needed);
    let answer = ask(BrokerQuestion::ForkBlocks { fork, needed });
    // The INIT fork itself is logged: it is what an unlogged relation begins with.
    let unlogged = fork.fork != fork::INIT && answer.payload.first() == Some(&1);
    match answer.header.status {
        Status::Ok => SizeEntry::from_volume(Some(answer.header.value), unlogged),
        Status::Absent => SizeEntry::from_volume(None, unlogged),
        _ => refuse(&answer, format!("the size of {fork}")),
    }
}

/// Who takes part in the cluster, as JSON.
pub fn topology() -> String {
    String::from_utf8_lossy(&ask(BrokerQuestion::Topology).payload).into_owned()
}

/// Has the instance process pass this on to the readers that it feeds.
pub fn direct(directive: Directive) {
    ask(BrokerQuestion::Direct(directive));
}

/// Has the instance process release a part of the disk's reserve, and returns whether it has. It raises no error, and has a connection of
/// its own, because the caller may be evicting a buffer in the middle of another answer.
pub fn release_reserve() -> bool {
    let header = Connection::open().and_then(|mut connection| connection.ask(BrokerQuestion::ReleaseReserve));
    header.is_ok_and(|header| header.value != 0)
}

/// The forks that the volume knows of a tablespace and of a database, if one is given. Notices interrupts.
pub fn for_each_fork(tablespace: Option<u32>, database: Option<u32>, mut body: impl FnMut(ForkSize)) {
    let first = RelationKey {
        tablespace: 0,
        database: 0,
        relation: 0,
    };
    for_forks_after(first.fork(0), tablespace, database, |size| {
        body(size);
        ControlFlow::Continue(())
    });
}

/// As above, those that come after this one, until `body` has enough.
pub fn for_forks_after(
    mut after: ForkKey,
    tablespace: Option<u32>,
    database: Option<u32>,
    mut body: impl FnMut(ForkSize) -> ControlFlow<()>,
) {
    loop {
        let answer = ask(BrokerQuestion::ListForks {
            tablespace,
            database,
            after,
        });
        if answer.header.status != Status::Ok {
            refuse(&answer, "the list of forks".to_owned());
        }
        let (sizes, _) = answer.payload.as_chunks::<FORK_SIZE_BYTES>();
        for size in sizes.iter().filter_map(ForkSize::decode) {
            after = size.fork;
            if body(size).is_break() {
                return;
            }
        }
        if sizes.len() < FORKS_LISTED_MAX {
            return;
        }
    }
}
