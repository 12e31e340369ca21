//! The server's end of a connection. The caller supplies the waiting, so that its engine can interrupt it.

use std::io::{self, BufReader, ErrorKind, Read, Write};
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::net::UnixStream;
use std::path::Path;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::failure::{Class, Failure};
use crate::frame::{self, HEADER_BYTES, Kind};
use crate::request::{
    BedrockInput, EmbeddingInput, Invocation, InvocationResult, Output, Request, Rows, Sentiment, SentimentInput,
};

/// What a connection waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Interest {
    /// The socket has bytes, or is closed.
    Read,
    /// The socket has room, or is closed.
    Write,
}

/// A connection for one request. Dropping it cancels the request.
pub struct Connection<Wait> {
    stream: BufReader<UnixStream>,
    wait: Wait,
}

impl<Wait: FnMut(BorrowedFd<'_>, Interest) -> Result<(), Failure>> Connection<Wait> {
    /// Connects to the gateway. `wait` is called whenever the socket is not ready. It may return early, and it ends the request by
    /// returning an error or by unwinding.
    pub fn open(socket: &Path, wait: Wait) -> Result<Self, Failure> {
        let stream = UnixStream::connect(socket).map_err(disconnected)?;
        stream.set_nonblocking(true).map_err(disconnected)?;
        let stream = BufReader::new(stream);
        Ok(Connection { stream, wait })
    }

    /// Classifies texts.
    pub fn detect_sentiment(self, rows: Vec<SentimentInput>) -> Result<Rows<Sentiment>, Failure> {
        self.batch(rows.len(), &Request::Sentiment(rows))
    }

    /// Sends CSV rows to a SageMaker endpoint.
    pub fn invoke_endpoint(self, endpoint: &str, rows: Vec<String>) -> Result<Rows<String>, Failure> {
        let endpoint = endpoint.to_owned();
        self.batch(rows.len(), &Request::SageMaker { endpoint, rows })
    }

    /// Returns a model's response to each input.
    pub fn invoke_model(self, model: &str, rows: Vec<BedrockInput>) -> Result<Rows<String>, Failure> {
        let model = model.to_owned();
        self.batch(rows.len(), &Request::Bedrock { model, rows })
    }

    /// Returns a model's vector for each input.
    pub fn get_embeddings(self, model: &str, rows: Vec<EmbeddingInput>) -> Result<Rows<Vec<f64>>, Failure> {
        let model = model.to_owned();
        self.batch(rows.len(), &Request::Embeddings { model, rows })
    }

    /// Calls a Lambda function at most once.
    pub fn invoke_function(mut self, invocation: Invocation) -> Result<InvocationResult, Failure> {
        self.send(&Request::Lambda(invocation))?;
        let reply = self.receive_frame();
        frame::decode(&reply.map_err(|lost| lost.hint("The function may have run. Check before you call it again."))??)
    }

    /// Sends a message.
    pub fn send(&mut self, message: &impl Serialize) -> Result<(), Failure> {
        self.send_bytes(&frame::encode(message)?)
    }

    /// Sends one frame. If the gateway has ended the request, the error is its reason.
    pub fn send_bytes(&mut self, body: &[u8]) -> Result<(), Failure> {
        let mut bytes = Vec::new();
        frame::append(&mut bytes, Kind::Data, body)?;
        let mut unsent = bytes.as_slice();
        while !unsent.is_empty() {
            match self.stream.get_mut().write(unsent) {
                Ok(count) => unsent = &unsent[count..],
                Err(error) if matches!(error.kind(), ErrorKind::BrokenPipe | ErrorKind::ConnectionReset) => {
                    return self.receive_bytes().and(Err(disconnected(error)));
                }
                Err(error) => self.wait_after(error, Interest::Write)?,
            }
        }
        Ok(())
    }

    /// Receives a message, or the failure that the gateway sent in its place.
    pub fn receive<Message: DeserializeOwned>(&mut self) -> Result<Message, Failure> {
        frame::decode(&self.receive_bytes()?)
    }

    /// Receives the body of one frame, or the failure that the gateway sent in its place.
    pub fn receive_bytes(&mut self) -> Result<Vec<u8>, Failure> {
        self.receive_frame()?
    }

    fn batch<T: Output>(mut self, rows_count: usize, request: &Request) -> Result<Rows<T>, Failure> {
        self.send(request)?;
        self.receive_bytes()?;
        (0..rows_count)
            .map(|_| Ok(self.receive_frame()?.and_then(|body| T::decode(&body))))
            .collect()
    }

    /// The outer error ends the connection. The inner one is the content of a frame.
    fn receive_frame(&mut self) -> Result<Result<Vec<u8>, Failure>, Failure> {
        let mut header = [0; HEADER_BYTES];
        self.fill(&mut header)?;
        let (kind, length) = frame::decode_header(header)?;
        let mut body = vec![0; length];
        self.fill(&mut body)?;
        Ok(match kind {
            Kind::Data => Ok(body),
            Kind::Failure => Err(frame::decode(&body)?),
        })
    }

    fn fill(&mut self, buffer: &mut [u8]) -> Result<(), Failure> {
        let mut filled = 0;
        while filled < buffer.len() {
            match self.stream.read(&mut buffer[filled..]) {
                Ok(0) => return Err(disconnected(ErrorKind::UnexpectedEof.into())),
                Ok(count) => filled += count,
                Err(error) => self.wait_after(error, Interest::Read)?,
            }
        }
        Ok(())
    }

    fn wait_after(&mut self, error: io::Error, interest: Interest) -> Result<(), Failure> {
        match error.kind() {
            ErrorKind::WouldBlock | ErrorKind::Interrupted => (self.wait)(self.stream.get_ref().as_fd(), interest),
            _ => Err(disconnected(error)),
        }
    }
}

fn disconnected(error: io::Error) -> Failure {
    let message = format!("the connection to the model gateway failed: {error}");
    Failure::new(Class::Unavailable, message).hint("Run the statement again. The next call starts a new gateway.")
}
