//! Runs programs within a time limit, so that a hang fails the run instead of stopping it.

use std::process::{Command, Output, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::SOON;
use harness::hosts::Host;
use serde_json::Value;

/// The exit code of `timeout` when the limit has passed.
const TIMED_OUT: i32 = 124;

/// Runs a program until it ends or the limit has passed. It does not see the developer's AWS and proxy variables.
pub fn output_within(command: &Command, limit: Duration) -> Result<Output> {
    let mut limited = Command::new("timeout");
    limited
        .args(["--kill-after=10", &limit.as_secs_f64().to_string()])
        .arg(command.get_program())
        .args(command.get_args())
        .envs(command.get_envs().filter_map(|(name, value)| Some((name, value?))))
        .stdin(Stdio::null());
    let output = harness::bucket::isolate(&mut limited).output();
    output.with_context(|| format!("start {:?}", command.get_program()))
}

/// The standard output of a program that must succeed within the limit.
pub fn run_within(what: &str, command: &Command, limit: Duration) -> Result<String> {
    let output = output_within(command, limit)?;
    let (status, text) = (output.status, stock_postgresql::text(&output));
    ensure!(
        status.code() != Some(TIMED_OUT),
        "{what} did not end within {limit:?}: {}",
        text.trim()
    );
    ensure!(status.success(), "{what} failed ({status}): {}", text.trim());
    Ok(String::from_utf8(output.stdout)?.trim().to_owned())
}

/// The same with the usual limit.
pub fn run(what: &str, command: &Command) -> Result<String> {
    run_within(what, command, SOON)
}

/// Runs `borealis` on a host. Spaces separate the arguments.
pub fn borealis(host: &Host, arguments: &str) -> Result<String> {
    let command = host.borealis_command(&Vec::from_iter(arguments.split(' ')));
    run(&format!("`borealis {arguments}` on {}", host.name()?), &command)
}

/// The same with `--json`.
pub fn borealis_json(host: &Host, arguments: &str) -> Result<Value> {
    Ok(serde_json::from_str(&borealis(host, &format!("{arguments} --json"))?)?)
}

/// One of PostgreSQL's client programs.
pub fn postgresql(program: &str) -> Command {
    Command::new(format!("{}/{program}", stock_postgresql::bin()))
}
