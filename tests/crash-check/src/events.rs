//! Which lines of a log report a crash or a restart, and what explains them.

/// Stands for all instance processes and their database servers, because the failure of one restarts others.
pub const INSTANCES: &str = "instance";

/// The names of the daemons other than instances begin with these.
const DAEMONS: [&str; 8] = [
    "agent", "api", "backup", "control", "etcd", "gateway", "proxy", "storage",
];

/// Rust, PostgreSQL, MariaDB and etcd report their own crashes with these words.
const CRASHES: [&str; 8] = [
    "panicked at",
    "has overflowed its stack",
    "PANIC:",
    "TRAP:",
    "got signal ",
    "Assertion failure",
    "[FATAL]",
    "etcd: panic",
];
/// A parent names the signal that has ended its child after these words.
const SIGNAL_PREFIXES: [&str; 2] = ["signal: ", "terminated by signal "];
/// SIGILL, SIGTRAP, SIGABRT, SIGBUS, SIGFPE, SIGSEGV and SIGSYS.
const CRASH_SIGNALS: [&str; 7] = ["4", "5", "6", "7", "8", "11", "31"];
/// A daemon that is stopped before it has installed its handler ends with this signal.
const SIGTERM: &str = "15";

/// These report that a database server was restarted or replaced. `instance.replaced` is not among them, because the writer of
/// a planned failover can be fenced before its agent ends it, and any other failover logs its cause.
const SERVER_RESTARTS: [&str; 5] = [
    "writer_epoch.end",
    "was replaced, because",
    "reader.reopen",
    "writer.silent: it was replaced",
    "terminating any other active server processes",
];
/// These follow when the proxy kills a backend of a replaced writer before the agent has ended that writer.
const AFTER_BACKEND_KILL: [&str; 2] = ["terminating any other active server processes", "PostgreSQL ended"];
/// A reader restarts for these reasons after an operator's command.
const PLANNED_REOPENINGS: [&str; 5] = [
    "the cluster was backtracked",
    "this region does not write",
    "the writer has not enabled the binlog yet",
    "the writer has raised",
    "the writer has changed",
];

/// What a line reports.
#[derive(PartialEq, Debug)]
pub enum Event {
    /// A process has met a defect.
    Crash,
    /// A process was killed or has exited with an error.
    Restart { subject: String, pid: Option<String> },
    /// The agent has killed a process deliberately.
    Kill { pid: String },
    /// A command has ended an instance or its server.
    InstanceEnded,
    /// The proxy has killed a backend of a replaced writer.
    BackendKilled,
}

/// The name under which the restarts of a daemon are declared.
pub fn subject(daemon: &str) -> &str {
    match DAEMONS.iter().any(|prefix| daemon.starts_with(prefix)) {
        true => daemon,
        false => INSTANCES,
    }
}

impl Event {
    /// The event in a line of this daemon's log, in either format.
    pub fn of(daemon: &str, line: &str) -> Option<Event> {
        let has_any = |texts: &[&str]| texts.iter().any(|text| line.contains(text));
        let signal = SIGNAL_PREFIXES.iter().find_map(|prefix| word_after(line, prefix));
        let restart = |daemon| Event::Restart {
            subject: subject(daemon).to_owned(),
            pid: field(line, "pid").map(str::to_owned),
        };
        let named = || field(line, "name").unwrap_or(INSTANCES);
        if has_any(&CRASHES) || signal.is_some_and(|signal| CRASH_SIGNALS.contains(&signal)) {
            Some(Event::Crash)
        } else if line.contains("process.kill: on request") && subject(named()) == INSTANCES {
            Some(Event::InstanceEnded)
        } else if has_any(&["process.kill: on request", "process.kill: it was replaced"]) {
            field(line, "pid").map(|pid| Event::Kill { pid: pid.to_owned() })
        } else if line.contains("backend.kill: its writer was replaced") {
            Some(Event::BackendKilled)
        } else if line.contains("process.end") {
            // A daemon that exits with an error logs the reason itself.
            signal.filter(|signal| *signal != SIGTERM).map(|_| restart(named()))
        } else if line.contains("process.kill") {
            field(line, "name").map(restart)
        } else if line.contains("process.fail") {
            Some(restart(daemon))
        } else {
            (has_any(&SERVER_RESTARTS) && !has_any(&PLANNED_REOPENINGS)).then(|| restart(INSTANCES))
        }
    }
}

fn field<'a>(line: &'a str, name: &str) -> Option<&'a str> {
    word_after(line, &format!(" {name}=")).or_else(|| word_after(line, &format!("\"{name}\":")))
}

fn word_after<'a>(line: &'a str, prefix: &str) -> Option<&'a str> {
    let rest = line.split_once(prefix)?.1.trim_start_matches('"');
    rest.split([' ', '"', ',', ':', '}']).next()
}

/// What a test has said that it causes.
pub struct Declarations {
    /// The beginnings of subjects.
    pub restarts: Vec<String>,
    /// The IDs of processes that the test kills.
    pub kills: Vec<String>,
    /// Parts of the lines that report deliberate crashes.
    pub crashes: Vec<String>,
}

impl Declarations {
    pub const NONE: Declarations = Declarations {
        restarts: Vec::new(),
        kills: Vec::new(),
        crashes: Vec::new(),
    };

    /// The lines of the crashes and restarts that neither a declaration nor a command explains.
    pub fn unexplained(&self, events: &[(Event, String)]) -> Vec<String> {
        let has = |wanted: Event| events.iter().any(|(event, _)| *event == wanted);
        let is_explained = |(event, line): &(Event, String)| match event {
            Event::Crash => false,
            Event::Restart { subject, pid } => {
                self.restarts.iter().any(|declared| subject.starts_with(declared))
                    || pid
                        .clone()
                        .is_some_and(|pid| self.kills.contains(&pid) || has(Event::Kill { pid }))
                    || subject == INSTANCES && has(Event::InstanceEnded)
                    || AFTER_BACKEND_KILL.iter().any(|text| line.contains(text)) && has(Event::BackendKilled)
            }
            Event::Kill { .. } | Event::InstanceEnded | Event::BackendKilled => true,
        };
        let unexplained = events.iter().filter(|event| !is_explained(event));
        unexplained.map(|(_, line)| line.clone()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KILLED: &str = "WARN agent::component: process.end name=storage-1 pid=7 status=signal: 9 (SIGKILL)";
    const REQUESTED: &str = r#"INFO agent::requests: process.kill: on request name="storage-1" pid=7"#;

    fn findings_count(restarts: &[&str], daemon: &str, lines: &[&str]) -> usize {
        let declarations = Declarations {
            restarts: restarts.iter().map(ToString::to_string).collect(),
            kills: Vec::new(),
            crashes: Vec::new(),
        };
        let events = lines
            .iter()
            .filter_map(|line| Some((Event::of(daemon, line)?, line.to_string())));
        declarations.unexplained(&Vec::from_iter(events)).len()
    }

    #[test]
    fn a_requested_kill_explains_the_end_of_that_process_only() {
        assert_eq!(findings_count(&[], "agent", &[KILLED]), 1);
        assert_eq!(findings_count(&[], "agent", &[REQUESTED, KILLED]), 0);
        assert_eq!(
            findings_count(&[], "agent", &[REQUESTED, KILLED, &KILLED.replace("pid=7", "pid=8")]),
            1
        );
    }

    #[test]
    fn a_kill_by_the_proxy_explains_the_shutdown_but_not_the_failover() {
        let lines = [
            "LOG:  terminating any other active server processes",
            "backend.kill: its writer was replaced pid=7",
            "writer.silent: it was replaced",
        ];
        assert_eq!(
            [1, 2, 3].map(|count| findings_count(&[], "instance-1", &lines[..count])),
            [1, 0, 1]
        );
    }

    #[test]
    fn a_declaration_explains_the_restarts_of_its_daemons_only() {
        let json = r#"{"fields":{"message":"process.end","name":"storage-1","pid":7,"status":"signal: 9 (SIGKILL)"}}"#;
        for (daemon, line) in [
            ("agent", KILLED),
            ("agent", json),
            ("storage-1", "ERROR daemons: process.fail: no space"),
        ] {
            assert_eq!(findings_count(&["storage"], daemon, &[line]), 0, "{line}");
            assert_eq!(findings_count(&["storage-2", INSTANCES], daemon, &[line]), 1, "{line}");
        }
    }

    #[test]
    fn no_declared_restart_excuses_a_crash() {
        for line in [
            "process.panic panic=panicked at src/lib.rs:1:1: oops",
            "process.end name=storage-1 pid=7 status=signal: 6 (SIGABRT) (core dumped)",
            "LOG:  server process (PID 9) was terminated by signal 11: Segmentation fault",
            "writer_epoch.end why=MariaDB ended (signal: 7 (SIGBUS))",
            "[ERROR] mariadbd got signal 11 ;",
        ] {
            assert_eq!(
                findings_count(&["storage", INSTANCES], "agent", &[REQUESTED, line]),
                1,
                "{line}"
            );
        }
    }
}
