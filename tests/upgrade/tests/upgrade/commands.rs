//! Every command, flag and positional argument of each release is still accepted. Hidden aliases count.

use anyhow::Result;
use clap::{Arg, Command};

use crate::recording::{RELEASE_0_1_0, RELEASE_0_2_0};

/// One command of `commands.txt`, in which each command is followed by its indented arguments.
struct Released<'a> {
    name: &'a str,
    /// For example `--port <PORT>` or `-f`.
    flags: Vec<&'a str>,
    /// `<NAME>` is required and `[NAME]` is optional.
    positionals: Vec<&'a str>,
}

fn parse(text: &str) -> Vec<Released<'_>> {
    let mut commands = Vec::new();
    for line in text.lines() {
        match (line.strip_prefix("    "), commands.last_mut()) {
            (Some(flag), Some(Released { flags, .. })) if flag.starts_with('-') => flags.push(flag),
            (Some(positional), Some(Released { positionals, .. })) => positionals.push(positional),
            _ => commands.push(Released {
                name: line,
                flags: Vec::new(),
                positionals: Vec::new(),
            }),
        }
    }
    commands
}

fn spellings(argument: &Arg) -> Vec<String> {
    let long = argument.get_long().into_iter();
    let long = long.chain(argument.get_all_aliases().unwrap_or_default());
    let short = argument.get_short().into_iter();
    let short = short.chain(argument.get_all_short_aliases().unwrap_or_default());
    let long = long.map(|name| format!("--{name}"));
    long.chain(short.map(|letter| format!("-{letter}"))).collect()
}

fn accepts_flag(command: &Command, flag: &str) -> bool {
    let (name, value) = flag.split_once(' ').unwrap_or((flag, ""));
    let values_count = usize::from(!value.is_empty());
    command.get_arguments().any(|argument| {
        let range = argument.get_num_args().expect("the command is built");
        spellings(argument).iter().any(|spelling| spelling == name)
            && (range.min_values()..=range.max_values()).contains(&values_count)
    })
}

/// Describes each use of the released command that `program` would reject.
fn incompatibilities(program: &Command, released: &Released) -> Vec<String> {
    let name = released.name;
    let mut words = name.split(' ').skip(1);
    let Some(command) = words.try_fold(program, |command, word| command.find_subcommand(word)) else {
        return vec![format!("`{name}` is missing")];
    };
    let rejected = released.flags.iter().filter(|flag| !accepts_flag(command, flag));
    let mut found = Vec::from_iter(rejected.map(|flag| format!("`{name}` rejects {flag}")));

    let positionals = Vec::from_iter(command.get_positionals());
    let missing = released.positionals.iter().skip(positionals.len());
    found.extend(missing.map(|positional| format!("`{name}` rejects {positional}")));

    let was_required = |index: usize| released.positionals.get(index).is_some_and(|it| it.starts_with('<'));
    let was_known = |spelling: &String| {
        released
            .flags
            .iter()
            .any(|flag| flag.split(' ').next() == Some(spelling))
    };
    for argument in command.get_arguments().filter(|argument| argument.is_required_set()) {
        let is_compatible = match argument.get_index() {
            Some(position) => was_required(position - 1),
            None => spellings(argument).iter().any(was_known),
        };
        if !is_compatible {
            found.push(format!("`{name}` now requires {argument}"));
        }
    }
    found
}

fn check(mut program: Command, recorded: &str) -> Vec<String> {
    program.build();
    let released = parse(recorded);
    let found = released.iter().map(|released| incompatibilities(&program, released));
    found.flatten().collect()
}

#[test]
fn released_commands_and_flags_are_accepted() -> Result<()> {
    // The program adds its version at run time.
    let program = command_line::definition().version("0");
    for release in [RELEASE_0_1_0, RELEASE_0_2_0] {
        let found = check(program.clone(), &release.text("commands.txt")?);
        assert!(found.is_empty(), "{release:?}: {found:#?}");
    }
    Ok(())
}

#[test]
fn incompatible_changes_are_found_and_aliases_are_accepted() {
    let wal = Command::new("wal")
        .alias("log")
        .arg(Arg::new("start").long("start").alias("from"))
        .arg(Arg::new("wait").long("wait"))
        .arg(Arg::new("name").required(true));
    let recorded = "borealis log\n    --from <LSN>\n    --wait\n    -f\n    [NAME]\n    [MORE]\nborealis az\n";
    assert_eq!(
        check(Command::new("borealis").subcommand(wal), recorded),
        [
            "`borealis log` rejects --wait",
            "`borealis log` rejects -f",
            "`borealis log` rejects [MORE]",
            "`borealis log` now requires <name>",
            "`borealis az` is missing",
        ]
    );
}
