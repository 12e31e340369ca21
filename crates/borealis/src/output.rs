//! What a command says. In this crate the macros here stand in the place of the standard ones, which panic when nobody reads any more:
//! `borealis up | head -1` has to make the whole cluster all the same.

use std::io::{ErrorKind, Write};
use std::sync::OnceLock;

use anyhow::{Result, bail};

/// Why standard output lacks something that somebody wanted.
static LOSS: OnceLock<std::io::Error> = OnceLock::new();

macro_rules! print {
    ($($text:tt)+) => {{ $crate::output::show(format!($($text)+).as_bytes()); }};
}

macro_rules! println {
    ($($text:tt)+) => { print!("{}\n", format_args!($($text)+)) };
}

macro_rules! eprintln {
    ($($text:tt)+) => { $crate::output::remark(&format!("{}\n", format_args!($($text)+))) };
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

/// Writes to standard error. If that fails, there is no place to say so.
pub(crate) fn remark(text: &str) {
    let _ = std::io::stderr().write_all(text.as_bytes());
}

/// Fails if something that was shown did not arrive, on a full disk for one.
pub(crate) fn require_whole() -> Result<()> {
    match LOSS.get() {
        Some(error) => bail!("write to standard output: {error}"),
        None => Ok(()),
    }
}
