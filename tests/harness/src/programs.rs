//! Programs that a test has started: their output and their end, waited for within a limit.

use std::io::{BufRead, BufReader, Read};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};

use crate::{PAUSE, checked};

/// How long a tool such as `mount` or `cp` may take.
const TOOL_LIMIT: Duration = Duration::from_secs(20);

/// The lines of a program's output. A thread reads them to the end, wanted or not: the program never waits for its reader.
pub struct Lines {
    received: Receiver<String>,
}

impl Lines {
    /// Begins to read.
    pub fn of(output: impl Read + Send + 'static) -> Lines {
        let (sent, received) = channel();
        std::thread::spawn(move || {
            for line in BufReader::new(output).lines().map_while(Result::ok) {
                // Whoever has seen enough listens no more.
                let _ = sent.send(line);
            }
        });
        Lines { received }
    }

    /// The next line that is `wanted`; the error says what was seen instead.
    pub fn wait_for(&self, what: &str, limit: Duration, wanted: impl Fn(&str) -> bool) -> Result<String> {
        let deadline = Instant::now() + limit;
        let mut last = None;
        loop {
            match self
                .received
                .recv_timeout(deadline.saturating_duration_since(Instant::now()))
            {
                Ok(line) if wanted(&line) => return Ok(line),
                Ok(line) => last = Some(line),
                Err(error) => bail!("no line shows {what} ({error}); the last one was {last:?}"),
            }
        }
    }
}

/// How a program ends by itself; one that does not within `limit` is killed, and that is an error.
pub fn end_of(child: &mut Child, what: &str, limit: Duration) -> Result<ExitStatus> {
    let started = Instant::now();
    loop {
        if let Some(status) = child.try_wait()? {
            return Ok(status);
        }
        if limit < started.elapsed() {
            child.kill()?;
            child.wait()?;
            bail!("{what} did not end within {limit:?}");
        }
        std::thread::sleep(PAUSE);
    }
}

/// Runs a tool that must succeed, and soon.
pub fn run_tool(command: &mut Command) -> Result<()> {
    run_tool_within(command, TOOL_LIMIT)
}

/// The same, with another time limit.
pub fn run_tool_within(command: &mut Command, limit: Duration) -> Result<()> {
    let what = format!("{command:?}");
    let started = command
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn();
    let mut tool = started.with_context(|| format!("start {what}"))?;
    end_of(&mut tool, &what, limit)?;
    checked(&what, tool.wait_with_output()?).map(drop)
}

/// Declares the restart of the daemon or the database server that has this process.
pub fn expect_end_of(pid: &str) {
    let read = |file| std::fs::read_to_string(format!("/proc/{pid}/{file}")).unwrap_or_default();
    match Vec::from_iter(read("cmdline").split('\0'))[..] {
        [_, "role", "agent" | "model-gateway", ..] => {}
        [_, "role", _, name, ..] => crash_check::expect_restart(name),
        _ if matches!(read("comm").trim(), "postgres" | "mariadbd") => {
            crash_check::expect_restart(crash_check::INSTANCES)
        }
        _ => {}
    }
}

/// Sends a process a signal, named as for `kill`, and declares the restart that may follow.
pub fn signal(name: &str, pid: &str) -> Result<()> {
    expect_end_of(pid);
    let status = Command::new("kill").args([name, pid]).status()?;
    ensure!(status.success(), "kill {name} {pid}: {status}");
    Ok(())
}
