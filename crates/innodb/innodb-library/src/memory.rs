//! Reports the state of the buffer pool and the counts of early commits. It runs no SQL, so it does not count as activity.

use std::io::{self, Write};
use std::os::unix::net::{UnixListener, UnixStream};

use innodb_messages::memory::Report;

use crate::commits::{dependencies, groups};
use crate::server::server;
use crate::{calls, maintenance};

/// Answers each connection with a report.
pub(crate) fn serve(listener: &UnixListener) {
    local_requests::blocking::serve(listener, answer, |error| {
        if maintenance::is_open() {
            calls::complain(format_args!("the buffer pool's state was not delivered: {error}"));
        }
    });
}

fn answer(mut stream: UnixStream) -> io::Result<()> {
    let report = Report {
        early_commits_count: groups::released_count(),
        early_waits_count: dependencies::waits_count(),
        ..maintenance::keep_open().and_then(|_open| server().memory())?
    };
    stream.write_all(report.encode().as_flattened())
}
