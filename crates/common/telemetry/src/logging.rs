//! The log of a daemon: one line for each event, as text or JSON, in a file that is rotated by size.
//!
//! `BOREALIS_LOG` selects the events, for example `info` (the default) or `debug,page_store=warn`. `BOREALIS_LOG_FORMAT`
//! selects `text` or `json` and overrides [`set_format`].

use std::env::{self, VarError};
use std::fmt::{self, Display};
use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::sync::{Arc, Mutex, PoisonError};

use serde::{Deserialize, Serialize};
use tracing_subscriber::Layer;
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;

/// The size at which a log file is rotated.
pub const FILE_BYTES_MAX: u64 = 16 << 20;
/// The number of rotated log files that are kept. `NAME.log.1` is the newest of them.
pub const FILES_KEPT: u32 = 4;

const FILTER_VARIABLE: &str = "BOREALIS_LOG";
const FORMAT_VARIABLE: &str = "BOREALIS_LOG_FORMAT";

static CONFIGURED_FORMAT: Mutex<LogFormat> = Mutex::new(LogFormat::Text);

/// The format of the lines in a log file.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum LogFormat {
    /// A timestamp, the severity, the module, the message and `name=value` pairs.
    #[default]
    Text,
    /// One JSON object with the keys `timestamp`, `level`, `target` and `fields`. The message is `fields.message`.
    Json,
}

/// A name that is not the name of a [`LogFormat`].
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("unknown log format \"{0}\"; the formats are text and json")]
pub struct UnknownLogFormat(String);

impl FromStr for LogFormat {
    type Err = UnknownLogFormat;

    fn from_str(name: &str) -> Result<LogFormat, UnknownLogFormat> {
        match name {
            "text" => Ok(LogFormat::Text),
            "json" => Ok(LogFormat::Json),
            _ => Err(UnknownLogFormat(name.to_owned())),
        }
    }
}

impl Display for LogFormat {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            LogFormat::Text => "text",
            LogFormat::Json => "json",
        })
    }
}

/// An environment variable of the log has a value that cannot be parsed.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("invalid value of {variable}: {reason}")]
pub struct InvalidVariable {
    variable: &'static str,
    reason: String,
}

/// Sets the format that a later call of [`log_to`] uses unless `BOREALIS_LOG_FORMAT` is set.
pub fn set_format(format: LogFormat) {
    *CONFIGURED_FORMAT.lock().unwrap_or_else(PoisonError::into_inner) = format;
}

/// Validates `BOREALIS_LOG` and `BOREALIS_LOG_FORMAT`. A command calls this before it starts daemons that inherit them.
pub fn check_environment() -> Result<(), InvalidVariable> {
    parse_variable::<Targets>(FILTER_VARIABLE)?;
    parse_variable::<LogFormat>(FORMAT_VARIABLE)?;
    Ok(())
}

/// Sends all further events and panics to a file. Call it once, at the start of a daemon.
///
/// An invalid environment variable does not keep a daemon from starting: the log reports it, and the default applies.
pub fn log_to(path: &Path) -> io::Result<()> {
    let log = LogFile(Arc::new(Mutex::new(Rotated::open(path)?)));
    let (filter, format) = (parse_variable(FILTER_VARIABLE), parse_variable(FORMAT_VARIABLE));
    let errors = [filter.as_ref().err().cloned(), format.as_ref().err().cloned()];
    let default_filter = Targets::new().with_default(LevelFilter::INFO);
    let default_format = *CONFIGURED_FORMAT.lock().unwrap_or_else(PoisonError::into_inner);

    let lines = tracing_subscriber::fmt::layer()
        .with_ansi(false)
        .with_writer(move || log.clone());
    let lines = match format.ok().flatten().unwrap_or(default_format) {
        LogFormat::Text => lines.boxed(),
        LogFormat::Json => lines.json().boxed(),
    };
    let filter = filter.ok().flatten().unwrap_or(default_filter);
    tracing_subscriber::registry().with(lines).with(filter).init();
    for error in errors.iter().flatten() {
        tracing::warn!(%error, "log.configure: the default is used");
    }

    let to_standard_error = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        tracing::error!(panic = %panic.to_string().replace('\n', " "), "process.panic");
        to_standard_error(panic);
    }));
    Ok(())
}

/// Returns `None` if the variable is unset or empty.
fn parse_variable<T: FromStr<Err: Display>>(variable: &'static str) -> Result<Option<T>, InvalidVariable> {
    let invalid = |reason: String| InvalidVariable { variable, reason };
    match env::var(variable) {
        Err(VarError::NotPresent) => Ok(None),
        Err(error) => Err(invalid(error.to_string())),
        Ok(value) if value.is_empty() => Ok(None),
        Ok(value) => value
            .parse()
            .map(Some)
            .map_err(|error: T::Err| invalid(error.to_string())),
    }
}

struct Rotated {
    path: PathBuf,
    file: File,
    bytes: u64,
}

impl Rotated {
    fn open(path: &Path) -> io::Result<Rotated> {
        let file = OpenOptions::new().create(true).append(true).open(path)?;
        let bytes = file.metadata()?.len();
        Ok(Rotated {
            path: path.to_owned(),
            file,
            bytes,
        })
    }

    fn rotate(&mut self) -> io::Result<()> {
        let numbered = |number: u32| {
            let mut name = self.path.clone().into_os_string();
            name.push(format!(".{number}"));
            PathBuf::from(name)
        };
        for number in (1..FILES_KEPT).rev() {
            // A gap in the numbers is no error.
            let _ = std::fs::rename(numbered(number), numbered(number + 1));
        }
        std::fs::rename(&self.path, numbered(1))?;
        *self = Rotated::open(&self.path)?;
        Ok(())
    }
}

/// A log file shared by all threads.
#[derive(Clone)]
struct LogFile(Arc<Mutex<Rotated>>);

impl Write for LogFile {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let mut log = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if FILE_BYTES_MAX < log.bytes {
            log.rotate()?;
        }
        log.file.write_all(line)?;
        log.bytes += line.len() as u64;
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::process::{Command, Stdio};

    use super::*;

    /// Holds the path of the log file in a child process. A process can install only one subscriber.
    const CHILD: &str = "BOREALIS_TELEMETRY_TEST_LOG";
    /// Holds the format that the child process passes to `set_format`.
    const CHILD_FORMAT: &str = "BOREALIS_TELEMETRY_TEST_FORMAT";

    /// Runs `the_environment_selects_the_format_and_the_events` in a child process and returns its log.
    fn log_with(environment: &[(&str, &str)]) -> String {
        let path = env::temp_dir().join(format!("borealis-telemetry-format-{}.log", std::process::id()));
        let status = Command::new(env::current_exe().expect("this program"))
            .args([
                "--exact",
                "logging::tests::the_environment_selects_the_format_and_the_events",
            ])
            .env_remove(FILTER_VARIABLE)
            .env_remove(FORMAT_VARIABLE)
            .env(CHILD, &path)
            .envs(environment.iter().copied())
            .stdout(Stdio::null())
            .status()
            .expect("the child starts");
        assert!(status.success());
        let log = std::fs::read_to_string(&path).expect("the child's log");
        std::fs::remove_file(&path).expect("the file is ours");
        log
    }

    #[test]
    fn the_environment_selects_the_format_and_the_events() {
        if let Some(path) = env::var_os(CHILD) {
            set_format(parse_variable(CHILD_FORMAT).expect("a format").unwrap_or_default());
            log_to(Path::new(&path)).expect("a log file");
            tracing::info!(
                valid = check_environment().is_ok(),
                text = "two\n\"lines\"",
                "test.event"
            );
            tracing::debug!("test.detail");
            return;
        }
        for variable in [FORMAT_VARIABLE, CHILD_FORMAT] {
            let log = log_with(&[(variable, "json")]);
            assert_eq!(log.lines().count(), 1, "{log}");
            let event: serde_json::Value = serde_json::from_str(&log).expect("one object");
            assert_eq!(event["level"], "INFO");
            assert_eq!(event["fields"]["message"], "test.event");
            assert_eq!(event["fields"]["text"], "two\n\"lines\"");
            assert!(event["timestamp"].is_string() && event["target"].is_string(), "{log}");
        }
        let log = log_with(&[
            (CHILD_FORMAT, "json"),
            (FORMAT_VARIABLE, "text"),
            (FILTER_VARIABLE, "debug"),
        ]);
        assert!(
            log.contains("test.event valid=true") && log.contains("test.detail"),
            "{log}"
        );

        for (variable, value) in [(FILTER_VARIABLE, "page_store=loud"), (FORMAT_VARIABLE, "xml")] {
            let log = log_with(&[(variable, value)]);
            assert!(log.contains(&format!("invalid value of {variable}: ")), "{log}");
            assert!(
                log.contains("test.event valid=false") && !log.contains("test.detail"),
                "{log}"
            );
        }
    }

    #[test]
    fn a_full_log_file_is_rotated() {
        let folder = std::env::temp_dir().join(format!("borealis-telemetry-{}", std::process::id()));
        std::fs::create_dir_all(&folder).expect("a temporary folder");
        let path = folder.join("storage-1.log");
        let mut log = LogFile(Arc::new(Mutex::new(Rotated::open(&path).expect("a log file"))));
        log.0.lock().expect("nobody panicked").bytes = FILE_BYTES_MAX + 1;
        log.write_all(b"new\n").expect("room");
        assert_eq!(std::fs::read(&path).expect("the new file"), b"new\n");
        assert!(folder.join("storage-1.log.1").exists());
        std::fs::remove_dir_all(&folder).expect("the folder is ours");
    }
}
