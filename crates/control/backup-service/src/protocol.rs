//! Asking the backup process.

use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow};

use cluster_config::layout::Layout;
use cluster_config::surface::backup::{Question, Reply, Report};

/// How long it may take to tell what it knows, and to do something: a round may have a backlog to upload.
const REPORT_LIMIT: Duration = Duration::from_secs(2);
const WORK_LIMIT: Duration = Duration::from_secs(600);
/// Work waits so long for a process that is starting, with these pauses.
const START_LIMIT: Duration = Duration::from_secs(3);
const START_PAUSE: Duration = Duration::from_millis(20);

/// How things are once it has done that.
pub fn ask(layout: &Layout, question: &Question) -> Result<Report> {
    let (limit, deadline) = match question {
        Question::Report => (REPORT_LIMIT, Instant::now()),
        _ => (WORK_LIMIT, Instant::now() + START_LIMIT),
    };
    let connect = || loop {
        match UnixStream::connect(layout.status_socket(super::NAME)) {
            Err(_) if Instant::now() < deadline => std::thread::sleep(START_PAUSE),
            connected => return connected,
        }
    };
    let converse = || -> Result<Reply> {
        let mut stream = connect()?;
        stream.set_read_timeout(Some(limit))?;
        stream.write_all(format!("{}\n", serde_json::to_string(question)?).as_bytes())?;
        let mut text = String::new();
        stream.read_to_string(&mut text)?;
        serde_json::from_str(&text).context("it has ended")
    };
    let hint = "`borealis up` or `borealis start backup` starts it, `borealis logs backup` shows what it does";
    let reply = converse().map_err(|error| anyhow!("the backup process does not answer: {error}\nhint:  {hint}"))?;
    reply.map_err(anyhow::Error::msg)
}
