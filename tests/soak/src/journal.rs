//! The run's clock, and its two logs: the events, and the errors that clients have seen.

use std::fmt::Display;
use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result};

/// Writes each line at once, with the time of day in UTC, which the hosts' logs have too, and the seconds since the start.
#[derive(Clone)]
pub struct Journal {
    started: Instant,
    folder: PathBuf,
    events: Arc<File>,
    errors: Arc<File>,
}

impl Journal {
    /// Starts the clock, and empties the logs in the output folder.
    pub fn start(folder: &Path) -> Result<Journal> {
        Ok(Journal {
            started: Instant::now(),
            folder: folder.to_owned(),
            events: Arc::new(create(&folder.join("events.log"))?),
            errors: Arc::new(create(&folder.join("client-errors.log"))?),
        })
    }

    /// The time since the start.
    pub fn now(&self) -> Duration {
        self.started.elapsed()
    }

    /// Creates another file in the output folder.
    pub fn create_file(&self, name: &str) -> Result<File> {
        create(&self.folder.join(name))
    }

    /// Records and prints what the run does.
    pub fn event(&self, text: impl Display) -> Result<()> {
        let line = self.line(text)?;
        std::io::stdout().write_all(line.as_bytes())?;
        (&*self.events).write_all(line.as_bytes()).context("write the events")
    }

    /// Records an error that a fault may explain.
    pub fn client_error(&self, client: &str, error: &anyhow::Error) -> Result<()> {
        let line = self.line(format_args!("{client}: {error:#}"))?;
        (&*self.errors)
            .write_all(line.as_bytes())
            .context("write the clients' errors")
    }

    fn line(&self, text: impl Display) -> Result<String> {
        let unix = SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs();
        let (hour, minute, second) = (unix / 3600 % 24, unix / 60 % 60, unix % 60);
        Ok(format!(
            "{hour:02}:{minute:02}:{second:02} {:>5} s  {text}\n",
            self.now().as_secs()
        ))
    }
}

fn create(path: &Path) -> Result<File> {
    File::create(path).with_context(|| format!("create {}", path.display()))
}
