//! What a command says. In this crate the macros here stand in the place of the standard ones, which panic when nobody reads any more:
//! `borealis up | head -1` has to make the whole cluster all the same.
//!
//! These macros mask the passwords in URLs, because people share what a terminal shows, and other output ends up in logs.

use std::io::{ErrorKind, IsTerminal, Write};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Result, bail};
use control_api::mask_passwords;
use units::injected_bugs::is_injected;

/// Why standard output lacks something that somebody wanted.
static LOSS: OnceLock<std::io::Error> = OnceLock::new();
static HAS_MASKED: AtomicBool = AtomicBool::new(false);

macro_rules! print {
    ($($text:tt)+) => {{ $crate::output::show_text(&format!($($text)+)); }};
}

macro_rules! println {
    ($($text:tt)+) => { print!("{}\n", format_args!($($text)+)) };
}

macro_rules! eprintln {
    ($($text:tt)+) => { $crate::output::remark(&format!("{}\n", format_args!($($text)+))) };
}

/// Writes text to standard output, without passwords.
pub(crate) fn show_text(text: &str) {
    if is_injected("unmasked-passwords") {
        show(text.as_bytes());
        return;
    }
    let masked = mask_passwords(text);
    HAS_MASKED.fetch_or(masked != text, Ordering::Relaxed);
    show(masked.as_bytes());
}

/// Prints JSON, with its keys in alphabetical order and nothing masked.
pub(crate) fn json(value: &impl serde::Serialize) -> Result<()> {
    show(format!("{:#}\n", serde_json::to_value(value)?).as_bytes());
    Ok(())
}

/// Aligns rows in columns below a heading.
pub(crate) fn table<const N: usize>(heading: [&str; N], rows: impl Iterator<Item = [String; N]>) -> String {
    let rows: Vec<_> = std::iter::once(heading.map(str::to_owned)).chain(rows).collect();
    let width = |column: usize| rows.iter().map(|row| row[column].chars().count()).max().unwrap_or(0);
    let widths: [usize; N] = std::array::from_fn(width);
    let line = |row: &[String; N]| {
        let cells: Vec<_> = row
            .iter()
            .zip(widths)
            .map(|(cell, width)| format!("{cell:<width$}"))
            .collect();
        cells.join("  ").trim_end().to_owned() + "\n"
    };
    rows.iter().map(line).collect()
}

/// Writes to standard output. `false`: that takes nothing any more.
pub(crate) fn show(bytes: &[u8]) -> bool {
    let mut out = std::io::stdout().lock();
    let Err(error) = out.write_all(bytes).and_then(|()| out.flush()) else {
        return true;
    };
    if error.kind() != ErrorKind::BrokenPipe {
        LOSS.get_or_init(|| error);
    }
    false
}

/// Writes to standard error, without passwords. If that fails, there is no place to say so.
pub(crate) fn remark(text: &str) {
    let _ = std::io::stderr().write_all(mask_passwords(text).as_bytes());
}

/// Ends a command's output. Fails if something that was shown did not arrive, on a full disk for one.
pub(crate) fn finish() -> Result<()> {
    if HAS_MASKED.load(Ordering::Relaxed) && std::io::stdout().is_terminal() {
        remark("hint:  `borealis connection-string` prints the URL with its password\n");
    }
    match LOSS.get() {
        Some(error) => bail!("write to standard output: {error}"),
        None => Ok(()),
    }
}

/// An instance's identifier, followed by the name that its files and its log entries have.
pub fn instance_name(name: &str, identifier: Option<&str>) -> String {
    identifier.map_or(name.to_owned(), |identifier| format!("{identifier} ({name})"))
}
