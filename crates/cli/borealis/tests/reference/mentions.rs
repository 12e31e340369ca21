//! Every command that a message, a hint or the manual names exists, with its options.

use std::path::Path;
use std::process::Command;

/// The first word or option of a mention that the command line does not have.
fn unknown_part<'a>(root: &clap::Command, mention: &'a str) -> Option<&'a str> {
    let (mut command, mut is_in_path) = (root, true);
    let is_word = |word: &str| word.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'-');
    for word in mention
        .split_whitespace()
        .take_while(|word| !["--", "|", "&&", "#"].contains(word))
    {
        if let Some(option) = word.strip_prefix("--") {
            let name = option.split('=').next().filter(|name| is_word(name))?;
            let mut options = command.get_arguments().chain(root.get_arguments());
            let is_named = |one: &clap::Arg| {
                one.get_long() == Some(name) || one.get_all_aliases().is_some_and(|all| all.contains(&name))
            };
            // The options of `sql` are those of the engine's client.
            if !options.any(is_named) && !["help", "version"].contains(&name) && command.get_name() != "sql" {
                return Some(word);
            }
            is_in_path = false;
        } else if let Some(subcommand) = command.find_subcommand(word).filter(|_| is_in_path) {
            command = subcommand;
        } else if is_in_path && is_word(word) && !word.starts_with('-') && command.get_positionals().next().is_none() {
            return Some(word);
        } else {
            is_in_path = false;
        }
    }
    None
}

#[test]
fn every_command_that_is_named_exists() {
    let mut root = command_line::definition();
    root.build();
    assert_eq!(unknown_part(&root, "backup status"), Some("status"));
    assert_eq!(unknown_part(&root, "failover --force"), Some("--force"));
    let found = Command::new("grep")
        .args([
            "-rnoP",
            "--include=*.rs",
            "--include=*.md",
            "--include=*.js",
            r"`(borealis) \K[^`]+(?=`)",
        ])
        // The formats quote byte strings that begin with the same word.
        .args([
            "--exclude-dir=formats",
            "--exclude-dir=node_modules",
            "crates",
            "docs",
            "README.md",
        ])
        .current_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("../../.."))
        .output()
        .expect("grep runs");
    let mentions = String::from_utf8(found.stdout).expect("the sources are UTF-8");
    let is_wrong = |line: &&str| {
        line.splitn(3, ':')
            .last()
            .and_then(|mention| unknown_part(&root, mention))
            .is_some()
    };
    assert!(100 < mentions.lines().count());
    assert_eq!(Vec::from_iter(mentions.lines().filter(is_wrong)), [""; 0]);
}
