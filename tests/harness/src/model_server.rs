//! A server on loopback that speaks the protocols of the model gateway, records its requests, and fails on demand.
//!
//! | Protocol | Response |
//! |---|---|
//! | SageMaker | The rows of the request. |
//! | Bedrock | `{"input": BODY, "embedding": [LENGTH, 0.5]}`, with the length of `inputText`, or else of the body. |
//! | OpenAI | The same vectors, or a chat completion that repeats the last message. |
//! | Comprehend | `POSITIVE` for a text with "good", `NEGATIVE` for one with "bad", and else `NEUTRAL`, each with 0.75. |
//! | Lambda | The payload. It is a function's error if it has `errorMessage`. |
//!
//! A body that contains [`ModelServer::REJECTED`] gets the status 400.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::{Result, ensure};
use serde_json::{Value, json};

/// It stops when it is dropped.
pub struct ModelServer {
    address: SocketAddr,
    state: Arc<Mutex<State>>,
}

/// How the server misbehaves.
#[derive(Clone, Copy, PartialEq, Debug)]
pub enum ModelFault {
    /// It closes the connection without a response.
    Disconnect,
    /// It waits until the client closes the connection.
    Hang,
    /// It answers with this status, `Retry-After: 0`, a `Location`, and a message that repeats the request's credentials.
    Status(u16),
    /// It answers with this status and this body.
    Response(u16, &'static str),
    /// It omits the last row of a batch.
    TooFewRows,
    /// It sends 7 MiB.
    TooManyBytes,
}

/// A request as the server has received it.
#[derive(Clone, Debug)]
pub struct ModelRequest {
    /// The request line and the headers.
    pub head: String,
    /// The body.
    pub body: String,
}

#[derive(Default)]
struct State {
    requests: Vec<ModelRequest>,
    /// The fault, and the number of requests that it still affects.
    fault: Option<(ModelFault, usize)>,
    delay: Duration,
    hanging_count: usize,
    is_stopped: bool,
}

impl ModelServer {
    /// The input that every model rejects.
    pub const REJECTED: &str = "reject me";

    /// Listens on a free port.
    pub fn start() -> Result<ModelServer> {
        let (listener, state) = (TcpListener::bind("127.0.0.1:0")?, Arc::<Mutex<State>>::default());
        let server = ModelServer {
            address: listener.local_addr()?,
            state: state.clone(),
        };
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten().take_while(|_| !lock(&state).is_stopped) {
                let state = state.clone();
                std::thread::spawn(move || serve(&stream, &state));
            }
        });
        Ok(server)
    }

    /// The value for `--url`.
    pub fn url(&self) -> String {
        format!("http://{}", self.address)
    }

    /// The requests since the last call.
    pub fn take_requests(&self) -> Vec<ModelRequest> {
        std::mem::take(&mut lock(&self.state).requests)
    }

    /// Applies a fault to all further requests, or ends it.
    pub fn set_fault(&self, fault: Option<ModelFault>) {
        lock(&self.state).fault = fault.map(|fault| (fault, usize::MAX));
    }

    /// Applies a fault to the next requests.
    pub fn fail_next(&self, requests_count: usize, fault: ModelFault) {
        lock(&self.state).fault = Some((fault, requests_count));
    }

    /// Delays each response.
    pub fn set_delay(&self, delay: Duration) {
        lock(&self.state).delay = delay;
    }

    /// The requests that [`ModelFault::Hang`] is holding.
    pub fn hanging_count(&self) -> usize {
        lock(&self.state).hanging_count
    }
}

impl Drop for ModelServer {
    fn drop(&mut self) {
        lock(&self.state).is_stopped = true;
        // The connection only wakes the listener's thread.
        let _ = TcpStream::connect(self.address);
    }
}

impl ModelRequest {
    /// The path and the query.
    pub fn path(&self) -> &str {
        self.head.split(' ').nth(1).unwrap_or_default()
    }

    /// A header, by its name in lower case.
    pub fn header(&self, name: &str) -> Option<&str> {
        self.head
            .lines()
            .find_map(|line| line.strip_prefix(name)?.strip_prefix(": "))
    }

    fn read(reader: &mut impl BufRead) -> Result<ModelRequest> {
        let mut request = ModelRequest {
            head: String::new(),
            body: String::new(),
        };
        while !request.head.ends_with("\r\n\r\n") {
            ensure!(0 < reader.read_line(&mut request.head)?, "the connection is closed");
        }
        let length = request.header("content-length").unwrap_or("0").parse()?;
        reader.take(length).read_to_string(&mut request.body)?;
        Ok(request)
    }
}

impl State {
    fn record(&mut self, request: &ModelRequest) -> (Option<ModelFault>, Duration) {
        self.requests.push(request.clone());
        self.fault = self
            .fault
            .and_then(|(fault, count)| Some((fault, count.checked_sub(1)?)));
        let stopped = self.is_stopped.then_some(ModelFault::Disconnect);
        (stopped.or(self.fault.map(|(fault, _)| fault)), self.delay)
    }
}

fn lock(state: &Mutex<State>) -> MutexGuard<'_, State> {
    state.lock().unwrap_or_else(PoisonError::into_inner)
}

fn serve(mut stream: &TcpStream, state: &Mutex<State>) -> Result<()> {
    stream.set_nodelay(true)?;
    let mut reader = BufReader::new(stream);
    loop {
        let request = ModelRequest::read(&mut reader)?;
        let (fault, delay) = lock(state).record(&request);
        std::thread::sleep(delay);
        let (status, headers, body) = match fault {
            Some(ModelFault::Disconnect) => return Ok(()),
            Some(ModelFault::Hang) => {
                lock(state).hanging_count += 1;
                let closed = reader.fill_buf().map(drop);
                lock(state).hanging_count -= 1;
                return Ok(closed?);
            }
            Some(ModelFault::Status(status)) => {
                let message = format!("fault {}", request.header("authorization").unwrap_or_default());
                (
                    status,
                    "retry-after: 0\r\nlocation: /elsewhere\r\n".to_owned(),
                    json!({"message": message}).to_string(),
                )
            }
            Some(ModelFault::Response(status, body)) => (status, String::new(), body.to_owned()),
            Some(ModelFault::TooManyBytes) => (200, String::new(), "1".repeat(7 << 20)),
            _ if request.body.contains(ModelServer::REJECTED) => {
                (400, String::new(), "the row is malformed".to_owned())
            }
            _ if request.path().starts_with("/2015-03-31/") => invoke_function(&request),
            _ => (200, String::new(), invoke_model(&request, usize::from(fault.is_some()))),
        };
        let length = body.len();
        stream
            .write_all(format!("HTTP/1.1 {status} \r\n{headers}content-length: {length}\r\n\r\n{body}").as_bytes())?;
    }
}

fn invoke_function(request: &ModelRequest) -> (u16, String, String) {
    let mut headers = "x-amz-executed-version: $LATEST\r\n".to_owned();
    headers.extend((request.header("x-amz-log-type") == Some("Tail")).then_some("x-amz-log-result: bG9n\r\n"));
    headers.extend(
        request
            .body
            .contains("errorMessage")
            .then_some("x-amz-function-error: Unhandled\r\n"),
    );
    match request.header("x-amz-invocation-type") {
        Some("Event") => (202, String::new(), String::new()),
        Some("DryRun") => (204, String::new(), String::new()),
        _ => (200, headers, request.body.clone()),
    }
}

fn invoke_model(request: &ModelRequest, omitted_count: usize) -> String {
    let input: Value = serde_json::from_str(&request.body).unwrap_or_default();
    // The items are in reverse order, which their indexes allow.
    let items = |field: &str, item: fn(usize, &str) -> Value| {
        let texts = input[field]
            .as_array()
            .map_or(std::slice::from_ref(&input[field]), Vec::as_slice);
        let texts = texts.iter().enumerate().rev().skip(omitted_count);
        Value::from_iter(texts.map(|(index, text)| item(index, text.as_str().unwrap_or_default())))
    };
    let output = match request.path().rsplit('/').next() {
        Some("invocations") => {
            let lines = request.body.split_inclusive('\n');
            return lines.clone().take(lines.count() - omitted_count).collect();
        }
        Some("invoke") => {
            json!({"input": request.body, "embedding": vector(input["inputText"].as_str().unwrap_or(&request.body))})
        }
        Some("embeddings") => json!({
            "data": items("input", |index, text| json!({"index": index, "embedding": vector(text)})),
            "usage": {"prompt_tokens": 1},
        }),
        Some("completions") => json!({
            "choices": [{"message": input["messages"].as_array().and_then(|all| all.last()), "finish_reason": "stop"}],
            "usage": {"prompt_tokens": 1, "completion_tokens": 2},
        }),
        _ => json!({"ResultList": items("TextList", sentiment), "ErrorList": []}),
    };
    output.to_string()
}

fn vector(text: &str) -> Value {
    json!([text.len(), 0.5])
}

fn sentiment(index: usize, text: &str) -> Value {
    let known = [("good", "Positive"), ("bad", "Negative")]
        .into_iter()
        .find(|(word, _)| text.contains(word));
    let score = known.map_or("Neutral", |(_, score)| score);
    json!({"Index": index, "Sentiment": score.to_uppercase(), "SentimentScore": {score: 0.75}})
}
