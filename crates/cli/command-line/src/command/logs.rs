//! `borealis logs`.

use std::fs::File;
use std::io::{Read, Seek, SeekFrom};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, Result};
use clap::Args;
use control_api::hosts::FindLog;
use control_api::require;

use crate::output;
use crate::session::Session;

const HELP: &str = "\
The database server's log is part of its instance's log. This command shows DIR/log/NAME.log; older lines are in NAME.log.1 to
NAME.log.4. BOREALIS_LOG in the environment of `up` sets the level: `info` (the default), `debug`, or `debug,page_store=warn`.
`borealis config set log-format json` makes the daemons write one JSON object per line.

Examples:
  borealis logs writer
  borealis logs -n 50 -f storage-1";

const POLL: Duration = Duration::from_millis(200);
const CHUNK_BYTES: usize = 64 << 10;

#[derive(Args)]
#[command(after_help = HELP)]
pub struct LogsArguments {
    /// Keep printing new lines until interrupted.
    #[arg(short, long)]
    follow: bool,
    /// Start with the last N lines [default: the whole file]
    #[arg(short = 'n', long, value_name = "N")]
    lines: Option<usize>,
    /// A daemon: writer, instance-1, reader-1, storage-1, control, proxy, backup, agent and so on.
    name: String,
}

pub fn run(session: &Session, arguments: LogsArguments) -> Result<ExitCode> {
    require!(!(session.is_json && arguments.follow), InvalidArgument, "--json cannot be combined with --follow";
        "`borealis config set log-format json` makes each line of the log a JSON object");
    let log = session.query(FindLog { name: arguments.name })?;
    let reading = || format!("read {}", log.path.display());
    let mut file = File::open(&log.path).with_context(reading)?;
    if let Some(count) = arguments.lines {
        seek_to_last_lines(&mut file, count).with_context(reading)?;
    }
    if session.is_json {
        let mut bytes = Vec::new();
        file.read_to_end(&mut bytes).with_context(reading)?;
        let text = String::from_utf8_lossy(&bytes);
        let lines: Vec<&str> = text.lines().collect();
        output::json(&serde_json::json!({ "name": log.name, "path": log.path, "lines": lines }))?;
    } else {
        print(file, &log.path, arguments.follow).with_context(reading)?;
    }
    Ok(ExitCode::SUCCESS)
}

/// Prints the rest of the file, and optionally what is appended later, also after a rotation.
fn print(mut file: File, path: &Path, follows: bool) -> Result<()> {
    loop {
        // The next file is opened first, so that the last lines of the old one are not missed. It is absent during a rotation.
        let next = File::open(path).ok();
        if !print_rest(&mut file)? || !follows {
            return Ok(());
        }
        match next {
            Some(next) if next.metadata()?.ino() != file.metadata()?.ino() => file = next,
            _ => std::thread::sleep(POLL),
        }
    }
}

/// Returns `false` if standard output is closed.
fn print_rest(file: &mut File) -> Result<bool> {
    let mut chunk = vec![0; CHUNK_BYTES];
    while let bytes @ 1.. = file.read(&mut chunk)? {
        if !output::show(&chunk[..bytes]) {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Positions the file at the start of its last `count` lines.
fn seek_to_last_lines(file: &mut (impl Read + Seek), count: usize) -> std::io::Result<()> {
    let length = file.seek(SeekFrom::End(0))?;
    let Some(mut breaks_to_skip) = count.checked_sub(1) else {
        return Ok(());
    };
    // A final line break starts no line.
    let mut end = length.saturating_sub(1);
    while 0 < end {
        let start = file.seek(SeekFrom::Start(end.saturating_sub(CHUNK_BYTES as u64)))?;
        let mut chunk = Vec::new();
        file.take(end - start).read_to_end(&mut chunk)?;
        for (index, _) in chunk.iter().enumerate().rev().filter(|(_, byte)| **byte == b'\n') {
            if breaks_to_skip == 0 {
                return file.seek(SeekFrom::Start(start + index as u64 + 1)).map(drop);
            }
            breaks_to_skip -= 1;
        }
        end = start;
    }
    file.rewind()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn last(text: &str, count: usize) -> String {
        let mut file = std::io::Cursor::new(text);
        seek_to_last_lines(&mut file, count).expect("it is in memory");
        std::io::read_to_string(file).expect("it is text")
    }

    #[test]
    fn the_last_lines_are_found_as_tail_finds_them() {
        assert_eq!(
            [0, 1, 2, 9].map(|count| last("a\n\nc\n", count)),
            ["", "c\n", "\nc\n", "a\n\nc\n"]
        );
        assert_eq!([last("a\nb", 1), last("", 1)], ["b", ""]);
        let long = format!("{}\nz\n", "y".repeat(2 * CHUNK_BYTES));
        assert_eq!(last(&format!("x\n{long}"), 2), long);
    }
}
