//! How a command reports its failure.
//!
//! Invariant: errors go to standard error, so standard output has a result or nothing. With `--json`, the error is the last line.

use std::process::ExitCode;

use control_api::{Error, error};

/// The exit code for a malformed command line.
const USAGE_EXIT_CODE: u8 = 2;

/// Prints the error of a command, and returns its exit code.
pub fn report(error: Error, is_json: bool) -> ExitCode {
    match is_json {
        true => print_json(&error),
        false => eprintln!("error: {error}"),
    }
    ExitCode::FAILURE
}

/// Prints why the command line was not accepted, or the help or version that it asked for, and returns the exit code.
pub fn report_usage(error: &clap::Error) -> ExitCode {
    let mut options = std::env::args_os().skip(1).take_while(|argument| argument != "--");
    if !error.use_stderr() || !options.any(|argument| argument == "--json") {
        error.exit();
    }
    print_json(&usage_error(error));
    ExitCode::from(USAGE_EXIT_CODE)
}

fn print_json(error: &Error) {
    eprintln!("{}", serde_json::json!({ "error": error }));
}

/// The first paragraph of clap's text is the message, and its tip is the hint.
fn usage_error(error: &clap::Error) -> Error {
    let text = error.to_string();
    let message = text.strip_prefix("error: ").and_then(|rest| rest.split("\n\n").next());
    let words: Vec<&str> = message
        .unwrap_or("the command is incomplete")
        .split_whitespace()
        .collect();
    let tip = text.lines().find_map(|line| line.trim().strip_prefix("tip: "));
    error!(InvalidArgument, "{}", words.join(" "); "{}", tip.unwrap_or("--help shows the usage"))
}
