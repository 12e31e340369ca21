//! `docs/reference/cli.md` and `docs/reference/errors.md`: generated from the help texts and the error codes.

use std::path::Path;

use clap::Command;
use control_api::ErrorCode;

/// With this variable set, the pages are written instead of compared: `cargo xtask cli`.
const RENEW: &str = "BOREALIS_RENEW_CLI_PAGES";
/// The description of a code is its doc comment.
const ERROR_SOURCE: &str = include_str!("../../../../control/control-api/src/error.rs");

const CLI_INTRODUCTION: &str = "\
# Command-line reference

*`cargo xtask cli` generates this page from the help texts, and a test keeps it current.*

The options of `borealis` itself are global: every command accepts them. [Error codes](errors.md) describes failures.
";

const ERRORS_INTRODUCTION: &str = r#"# Error codes

*`cargo xtask cli` generates this page from the source code, and a test keeps it current.*

A command that fails exits with 1, or with 2 if its command line is malformed. It writes a message, and usually a hint, to standard
error. With `--json`, the last line of standard error is a JSON object:

```json
{"error":{"code":"not-found","hint":"name one of: cluster, reader","message":"there is no endpoint \"web\""}}
```

Programs should branch on `code`, which never changes its meaning. Later releases may add codes and reword messages. `hint` may be `null`.

| Code | Meaning |
|---|---|
"#;

/// The section of a command, followed by those of its subcommands.
fn sections(command: &mut Command, path: &str) -> String {
    let help = command.render_help().to_string();
    let paragraphs = help
        .trim_end()
        .split("\n\n")
        .filter(|paragraph| !paragraph.starts_with("Global options:"));
    let help = paragraphs.collect::<Vec<_>>().join("\n\n");
    let help: Vec<&str> = help.lines().map(str::trim_end).collect();
    let mut text = format!("\n## {path}\n\n```text\n{}\n```\n", help.join("\n"));
    for subcommand in command.get_subcommands_mut() {
        if !subcommand.is_hide_set() && subcommand.get_name() != "help" {
            text += &sections(subcommand, &format!("{path} {}", subcommand.get_name()));
        }
    }
    text
}

fn error_rows() -> String {
    let variants = ERROR_SOURCE
        .lines()
        .skip_while(|line| *line != "pub enum ErrorCode {")
        .skip(1);
    let (mut rows, mut description) = (String::new(), String::new());
    for line in variants.take_while(|line| *line != "}").map(str::trim) {
        if let Some(comment) = line.strip_prefix("///") {
            description += comment;
            continue;
        }
        let name = line.trim_end_matches(',').chars().flat_map(|letter| {
            let hyphen = letter.is_ascii_uppercase().then_some('-');
            hyphen.into_iter().chain([letter.to_ascii_lowercase()])
        });
        let name: String = name.skip(1).collect();
        serde_json::from_value::<ErrorCode>(name.as_str().into()).expect("the name is that of a code");
        rows += &format!("| `{name}` |{} |\n", std::mem::take(&mut description));
    }
    assert!(rows.contains("`not-found`"), "the codes were not found in the source");
    rows
}

pub(crate) fn check(name: &str, page: &str) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../../../docs/reference")
        .join(name);
    if std::env::var_os(RENEW).is_some() {
        std::fs::write(&path, page).expect("the page can be written");
    }
    let written = std::fs::read_to_string(&path).expect("the page exists");
    assert!(
        page == written,
        "docs/reference/{name} is stale: `cargo xtask cli` writes it"
    );
}

#[test]
fn the_reference_has_every_command() {
    let mut program = command_line::definition();
    program.build();
    check(
        "cli.md",
        &format!("{CLI_INTRODUCTION}{}", sections(&mut program, "borealis")),
    );
}

#[test]
fn the_reference_has_every_error_code() {
    check("errors.md", &format!("{ERRORS_INTRODUCTION}{}", error_rows()));
}
