//! The first page of `--help`: the commands in groups, and what applies to all of them.

use clap::Command;

/// The commands by subject. Those that are not named here are listed as other commands.
const GROUPS: &[(&str, &[&str])] = &[
    (
        "Run",
        &[
            "up",
            "down",
            "restart",
            "reload",
            "upgrade",
            "engine",
            "config",
            "parameter",
            "settings",
        ],
    ),
    (
        "Connect",
        &["sql", "psql", "connection-string", "endpoint", "clients", "password"],
    ),
    (
        "Monitor",
        &[
            "status",
            "doctor",
            "metrics",
            "alarm",
            "logs",
            "events",
            "audit",
            "subscription",
            "jobs",
            "insights",
            "cost",
        ],
    ),
    (
        "Instances and storage",
        &[
            "reader",
            "capacity",
            "instance-class",
            "failover",
            "storage",
            "encryption",
        ],
    ),
    ("Services for SQL", &["model", "function", "bucket"]),
    ("Console and AWS API", &["console", "api", "key"]),
    ("Hosts and regions", &["host", "join", "metadata", "ca", "global"]),
    (
        "Clusters and recovery",
        &[
            "cluster",
            "tag",
            "clone",
            "backtrack",
            "retention",
            "backup",
            "snapshot",
            "restore",
            "import",
            "export",
            "wal",
        ],
    ),
];
const FAULT_INJECTION: &[&str] = &["kill", "stop", "pause", "start", "az"];

const INTRODUCTION: &str = "\
Start with `borealis up`. It creates a cluster in one directory, starts six storage nodes and PostgreSQL, and prints the URL to
connect to. `borealis status` shows the cluster's health, and `borealis down` stops it and keeps the data.
`borealis COMMAND --help` describes a command.

Daemons are named storage-1, instance-1, reader-1 and so on, control, proxy, backup and api; `writer` is the instance in that role.
PostgreSQL's settings are in DIR/postgresql.conf, or in BOREALIS_PG_<SETTING> in the environment of `up`, for example
BOREALIS_PG_SHARED_BUFFERS=1GB. Its programs are in BOREALIS_POSTGRESQL_BIN, /usr/lib/postgresql, CONDA_PREFIX or PATH.
MariaDB's settings (`up --engine mariadb`) are in DIR/mariadb.cnf, or in BOREALIS_MARIADB_<SETTING>.
The exit code is 0 after success, 1 after a failure, and 2 for a malformed command line.";

/// Gives the program its first page of help. clap itself lists all commands under one heading.
pub fn with_groups(program: Command) -> Command {
    let is_grouped =
        |name: &&str| FAULT_INJECTION.contains(name) || GROUPS.iter().any(|(_, names)| names.contains(name));
    let visible = program.get_subcommands().filter(|command| !command.is_hide_set());
    let others: Vec<&str> = visible
        .map(Command::get_name)
        .filter(|name| !is_grouped(name))
        .collect();
    let last = [
        ("Other commands", others.as_slice()),
        ("Fault injection", FAULT_INJECTION),
    ];
    let sections = GROUPS
        .iter()
        .copied()
        .chain(last)
        .map(|(title, names)| section(&program, title, names));
    let sections: String = sections.collect();
    let template = format!(
        "{{about}}\n\n{{usage-heading}} {{usage}}\n\n{sections}{}{{options}}{{after-help}}",
        heading(&program, "Options")
    );
    program.help_template(template).after_help(INTRODUCTION)
}

fn section(program: &Command, title: &str, names: &[&str]) -> String {
    let style = program.get_styles().get_literal();
    let row = |command: &Command| {
        let about = command.get_about().map(ToString::to_string).unwrap_or_default();
        let aliases: String = command
            .get_visible_aliases()
            .map(|alias| format!(" [alias: {alias}]"))
            .collect();
        format!("  {style}{:<17}{style:#}  {about}{aliases}\n", command.get_name())
    };
    let rows: String = names
        .iter()
        .filter_map(|name| program.find_subcommand(name))
        .map(row)
        .collect();
    format!("{}{rows}\n", heading(program, title))
}

fn heading(program: &Command, title: &str) -> String {
    let style = program.get_styles().get_header();
    format!("{style}{title}:{style:#}\n")
}
