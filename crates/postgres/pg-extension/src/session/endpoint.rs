//! Calls to the endpoint, whose answers may bring files.

use std::io;
use std::os::fd::{BorrowedFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::time::{Duration, Instant};

use rustix::io::{Errno, retry_on_intr};
use rustix::net::{AddressFamily, SocketAddrUnix, SocketFlags, SocketType, connect, socket_with};
use wire_format::handover::{Call, YES};

use crate::configuration::settings;

/// How long the endpoint may take to answer.
const ANSWER_LIMIT: Duration = Duration::from_secs(2);

/// Makes a call, with these files. `None`: there is no endpoint, or it takes no calls just now.
pub fn call(call: Call, files: &[BorrowedFd<'_>]) -> io::Result<Option<UnixStream>> {
    let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
    let stream = UnixStream::from(socket_with(AddressFamily::UNIX, SocketType::STREAM, flags, None)?);
    match connect(&stream, &SocketAddrUnix::new(settings::endpoint_socket())?) {
        Err(Errno::NOENT | Errno::CONNREFUSED | Errno::AGAIN) => return Ok(None),
        connected => connected?,
    }
    stream.set_nonblocking(false)?;
    // A new socket takes a line whole.
    let line = call.to_string();
    retry_on_intr(|| file_passing::send(&stream, line.as_bytes(), files))?;
    Ok(Some(stream))
}

/// The files that come with the endpoint's answer, if that is yes.
pub fn answer(stream: &UnixStream) -> io::Result<Option<Vec<OwnedFd>>> {
    any_answer(stream).map(|(word, files)| (word == YES).then_some(files))
}

/// The endpoint's answer, and the files that come with it.
pub fn any_answer(stream: &UnixStream) -> io::Result<(u8, Vec<OwnedFd>)> {
    let deadline = Instant::now() + ANSWER_LIMIT;
    loop {
        let left = deadline.saturating_duration_since(Instant::now());
        if left.is_zero() {
            return Err(io::ErrorKind::TimedOut.into());
        }
        stream.set_read_timeout(Some(left))?;
        match hear(stream) {
            // A signal, or the end of the time.
            Err(Errno::INTR | Errno::AGAIN) => {}
            heard => return Ok(heard?),
        }
    }
}

/// The endpoint's next word, and the files that come with it.
pub fn hear(stream: &UnixStream) -> Result<(u8, Vec<OwnedFd>), Errno> {
    let mut word = [0];
    match file_passing::receive(stream, &mut word)? {
        (1, files) => Ok((word[0], files)),
        _ => Err(Errno::CONNRESET),
    }
}

/// A backend's word to the endpoint, with its number. Safe in a signal handler.
pub fn with_number(word: u8, number: u64) -> [u8; 9] {
    let mut words = [word; 9];
    words[1..].copy_from_slice(&number.to_le_bytes());
    words
}
