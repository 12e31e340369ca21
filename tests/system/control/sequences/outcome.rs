//! A command of a sequence succeeds, or is refused with a clear code.

use std::process::Output;

use anyhow::{Result, ensure};
use serde_json::Value;

const REFUSALS: [&str; 9] = [
    "already-exists",
    "busy",
    "invalid-argument",
    "invalid-configuration",
    "invalid-state",
    "limit-exceeded",
    "not-found",
    "not-restorable",
    "unsupported",
];

/// Prints the outcome of a command with `--json`, and returns whether it has succeeded.
pub(super) fn judge(command: &str, output: Output, may_be_unavailable: bool) -> Result<bool> {
    let text = String::from_utf8(output.stderr)?;
    let error: Value = serde_json::from_str(text.lines().last().unwrap_or_default()).unwrap_or_default();
    let code = error["error"]["code"].as_str().unwrap_or("ok");
    eprintln!(
        "{command}: {code} {}",
        error["error"]["message"].as_str().unwrap_or_default()
    );
    let is_refusal = REFUSALS.contains(&code) || (may_be_unavailable && code == "unavailable");
    ensure!(
        output.status.success() || (output.status.code() == Some(1) && is_refusal),
        "{command}: {text}"
    );
    Ok(output.status.success())
}
