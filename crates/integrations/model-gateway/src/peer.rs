//! The gateway's end of a connection from the database server.

use std::io::{self, BufWriter, Read, Write};
use std::os::unix::net::UnixStream;
use std::sync::Arc;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use serde::Serialize;
use serde::de::DeserializeOwned;
use service_messages::frame::{self, HEADER_BYTES, Kind};
use service_messages::{Class, Failure, Request, Rows};

use crate::config::REQUEST_TIMEOUT;

/// A blocking connection. Its clones share the socket.
#[derive(Clone)]
pub(crate) struct Peer(Arc<UnixStream>);

impl Peer {
    pub(crate) fn new(stream: UnixStream) -> Peer {
        Peer(Arc::new(stream))
    }

    /// Only the first message has a timeout, because the query of an export may take any time for its next row.
    pub(crate) fn receive_request(&mut self) -> Result<Request, Failure> {
        self.0.set_read_timeout(Some(REQUEST_TIMEOUT)).map_err(closed)?;
        let request = self.receive()?;
        self.0.set_read_timeout(None).map_err(closed)?;
        Ok(request)
    }

    pub(crate) fn receive<Message: DeserializeOwned>(&mut self) -> Result<Message, Failure> {
        frame::decode(&self.receive_bytes()?)
    }

    pub(crate) fn receive_bytes(&mut self) -> Result<Vec<u8>, Failure> {
        let mut header = [0; HEADER_BYTES];
        self.0.as_ref().read_exact(&mut header).map_err(closed)?;
        let (Kind::Data, length) = frame::decode_header(header)? else {
            return Err(frame::malformed());
        };
        let mut body = vec![0; length];
        self.0.as_ref().read_exact(&mut body).map_err(closed)?;
        Ok(body)
    }

    pub(crate) fn send(&mut self, message: &impl Serialize) -> Result<(), Failure> {
        self.send_bytes(&frame::encode(message)?)
    }

    pub(crate) fn send_bytes(&mut self, body: &[u8]) -> Result<(), Failure> {
        write_frame(self.0.as_ref(), Ok(body))
    }

    /// Sends the reply to a batch.
    pub(crate) fn send_rows(&mut self, rows: &Rows<Vec<u8>>) -> Result<(), Failure> {
        let mut buffered = BufWriter::new(self.0.as_ref());
        write_frame(&mut buffered, Ok(&[]))?;
        rows.iter()
            .try_for_each(|row| write_frame(&mut buffered, row.as_deref()))?;
        buffered.flush().map_err(closed)
    }

    /// Ends the request with a failure.
    pub(crate) fn refuse(self, failure: &Failure) {
        // The write fails only if the server no longer waits for the reply.
        let _ = write_frame(self.0.as_ref(), Err(failure));
    }

    /// Whether the server has cancelled the request.
    pub(crate) fn is_closed(&self) -> bool {
        let mut socket = [PollFd::new(&self.0, PollFlags::empty())];
        poll(&mut socket, Some(&Timespec::default())) == Ok(1)
    }
}

/// The outcome of a request whose connection the server has closed.
pub(crate) fn cancelled() -> Failure {
    Failure::new(Class::Cancelled, "the request was cancelled")
}

fn closed(_: io::Error) -> Failure {
    cancelled()
}

fn write_frame(mut socket: impl Write, content: Result<&[u8], &Failure>) -> Result<(), Failure> {
    let mut bytes = Vec::new();
    match content {
        Ok(body) => frame::append(&mut bytes, Kind::Data, body)?,
        Err(failure) => frame::append(&mut bytes, Kind::Failure, &frame::encode(failure)?)?,
    }
    socket.write_all(&bytes).map_err(closed)
}
