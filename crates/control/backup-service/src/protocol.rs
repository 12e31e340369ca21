//! The backup process's socket: one line of JSON for a request, and JSON up to the end of the stream for its reply.

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::time::Duration;

use anyhow::{Context, Result};
use cluster_records::layout::Layout;
use control_api::backups::Report;
use control_api::{Error, ErrorCode};
use daemon_clients::daemon;
use daemon_clients::wait::Wait;
use local_requests::Limits;
use local_requests::blocking::Connection;
use serde::{Deserialize, Serialize};

/// The daemon's name.
pub const NAME: &str = "backup";
const REPORT_TIMEOUT: Duration = Duration::from_secs(2);
/// An incremental backup may have a backlog to upload.
const WORK_TIMEOUT: Duration = Duration::from_secs(600);
/// A request waits this long for a process that may be starting, and longer if the agent confirms that it is.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
const START_TIMEOUT: Duration = Duration::from_secs(60);
/// Of a request, which may name a million lost objects.
pub(crate) const MESSAGE_BYTES_MAX: u64 = 64 << 20;

/// What the backup process can be asked.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Request {
    /// Only report.
    Report,
    /// Upload everything that was committed by now.
    Upload,
    /// Upload, and check a sample of the objects that a restore would read.
    #[serde(rename = "round")]
    UploadAndCheck,
    /// Upload, check all of those objects, and keep the state under this name.
    CreateSnapshot(String),
    /// Remove the snapshot of this name.
    RemoveSnapshot(String),
    /// Read the manifests and these objects again.
    Recheck(BTreeSet<String>),
}

/// The state after the request, or why it failed.
pub(crate) type Reply = Result<Report, Error>;

/// The error in a reply. The process of an earlier release sends text.
#[derive(Deserialize)]
#[serde(untagged)]
enum ReceivedError {
    Typed(Error),
    Text(String),
}

/// Sends a request, and returns the state after it. It waits for a process that is starting.
pub fn ask(layout: &Layout, request: &Request) -> Result<Report> {
    let report = wait_for_start(layout);
    match request {
        Request::Report => report,
        _ => send(layout, request, WORK_TIMEOUT),
    }
}

/// The state of the process if it answers now. This is for status displays, which must not wait.
pub fn probe(layout: &Layout) -> Result<Report> {
    send(layout, &Request::Report, REPORT_TIMEOUT)
}

fn send(layout: &Layout, request: &Request, timeout: Duration) -> Result<Report> {
    let exchange = || -> Result<Reply> {
        let mut connection = Connection::open(&layout.status_socket(NAME), Limits::new(MESSAGE_BYTES_MAX, timeout))?;
        connection.send(request)?;
        decode(str::from_utf8(&connection.receive_line()?)?)
    };
    Ok(exchange().map_err(|cause| unanswered(&cause))??)
}

/// It waits for a report, because the socket of another host's process accepts connections before that process has started.
fn wait_for_start(layout: &Layout) -> Result<Report> {
    let is_starting = || {
        let mut daemons = daemon::list(layout).into_iter().flatten();
        daemons.any(|daemon| daemon.name == NAME && daemon.is_enabled() && !daemon.failing)
    };
    let wait = Wait::up_to(START_TIMEOUT);
    loop {
        match probe(layout) {
            Err(_) if (wait.elapsed() < CONNECT_TIMEOUT || is_starting()) && wait.pause() => {}
            outcome => return outcome,
        }
    }
}

fn decode(text: &str) -> Result<Reply> {
    let reply: Result<Report, ReceivedError> = serde_json::from_str(text).context("it has exited")?;
    Ok(reply.map_err(|error| match error {
        ReceivedError::Typed(error) => error,
        ReceivedError::Text(text) => Error::from_text(ErrorCode::Internal, &text),
    }))
}

fn unanswered(cause: &anyhow::Error) -> Error {
    let code = match cause.downcast_ref::<std::io::Error>().map(std::io::Error::kind) {
        Some(ErrorKind::WouldBlock | ErrorKind::TimedOut) => ErrorCode::Timeout,
        Some(ErrorKind::PermissionDenied) => ErrorCode::PermissionDenied,
        _ => ErrorCode::Unavailable,
    };
    Error::new(code, format!("the backup process does not answer: {cause}"))
        .with_hint("`borealis up` or `borealis start backup` starts it, and `borealis logs backup` shows its log")
}

#[cfg(test)]
mod tests {
    use control_api::error;

    use super::*;

    #[test]
    fn an_error_keeps_its_code_and_the_process_of_an_earlier_release_is_understood() {
        let typed = error!(NotFound, "there is no snapshot a"; "list them");
        let sent = serde_json::to_string(&Reply::Err(typed.clone())).unwrap();
        assert_eq!(decode(&sent).unwrap().unwrap_err(), typed);

        let earlier = decode(r#"{"Err": "it failed\nhint:  retry"}"#).unwrap();
        assert_eq!(earlier.unwrap_err(), error!(Internal, "it failed"; "retry"));
        assert_eq!(serde_json::to_value(Request::UploadAndCheck).unwrap(), "round");
    }
}
