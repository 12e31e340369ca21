//! The program that delays the packets of a TUN device.

use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result};

use crate::{Lines, SOON, run_tool};

/// Compiles the program into `folder`, and runs it until it has created the device. `command` chooses the namespace.
pub fn start(folder: &Path, command: impl FnOnce(&Path) -> Command, device: &str, delay: Duration) -> Result<Child> {
    let program = folder.join("delay_line");
    if !program.exists() {
        let source = program.with_extension("c");
        std::fs::write(&source, include_str!("delay_line.c"))?;
        run_tool(Command::new("cc").args(["-O", "-o"]).args([&program, &source]))?;
    }
    let mut line = command(&program)
        .args([device, &delay.as_nanos().to_string()])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()?;
    let output = Lines::of(line.stdout.take().context("the output of the delay line")?);
    output.wait_for("that the delay line is ready", SOON, |_| true)?;
    Ok(line)
}
