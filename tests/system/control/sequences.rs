//! Random sequences of all management operations, with kills, reboots, copies and restores between them.
//!
//! Each command succeeds, or is refused with a clear code. Afterwards every cluster equals the model, which a refusal does not change.

mod model;
mod outcome;
mod regions;
mod steps;

use std::fs::{self, File};
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use chaos::random::Random;
use harness::{Cluster, SOON, run_tool};

use super::{client, json, list};
use model::{Choice, Effect, Expected, Model};
use outcome::judge;
use steps::{STEPS, Step};

const ROWS: &str = "SELECT n FROM s.t ORDER BY n";

struct Run {
    host: Cluster,
    random: Random,
    model: Model,
    number: u64,
    /// The file of a master key.
    key: String,
    /// The destination of notifications and of registered services. It closes each connection.
    url: String,
}

impl Run {
    fn start(engine: &str) -> Result<Run> {
        crash_check::expect_restart(crash_check::INSTANCES);
        let mut host = Cluster::prepare("sequence", &[])?;
        host.take_more_ports();
        host.set_variable("AWS_ACCESS_KEY_ID", "test");
        host.set_variable("AWS_SECRET_ACCESS_KEY", "test");
        host.start_with(&["--engine", engine, "--retention", "1h"])?;
        host.back_up_beside()?;
        let key = host.generate_key("default")?.0.display().to_string();
        let (listener, is_mariadb) = (TcpListener::bind("127.0.0.1:0")?, engine == "mariadb");
        let url = format!("http://{}", listener.local_addr()?);
        std::thread::spawn(move || listener.incoming().for_each(drop));
        let model = [(
            "main".to_owned(),
            Expected {
                is_mariadb,
                ..Expected::default()
            },
        )]
        .into();
        Ok(Run {
            host,
            random: Random::of_part(test_support::seed(), is_mariadb.into()),
            model,
            number: 1000,
            key,
            url,
        })
    }

    fn pick<T: Clone>(&mut self, items: &[T]) -> Option<T> {
        self.random.pick(items).cloned()
    }

    /// Runs a command, and returns whether it has succeeded.
    fn command(&self, line: &str, is_stopped: bool) -> Result<bool> {
        let input = self.host.directory().with_file_name("input");
        fs::write(&input, format!("password-{}", self.number))?;
        let arguments = Vec::from_iter(line.split(' ').chain(["--json"]));
        let output = self
            .host
            .borealis_command(&arguments)
            .stdin(File::open(input)?)
            .output()?;
        judge(&format!("{}: {line}", self.number), output, is_stopped)
    }

    fn choose(&mut self) -> Result<Choice> {
        self.number += 1;
        let cluster = self
            .pick(&Vec::from_iter(self.model.keys().cloned()))
            .context("a cluster")?;
        let Expected { history, snapshots, .. } = &self.model[&cluster];
        Ok(Choice {
            number: self.number,
            time: self.random.pick(history).cloned().context("a time")?,
            snapshot: self
                .random
                .pick(snapshots)
                .cloned()
                .unwrap_or(("none".to_owned(), Default::default())),
            name: self
                .pick(&Vec::from_iter(
                    ["one", "two"].into_iter().filter(|name| *name != cluster),
                ))
                .context("a name")?
                .to_owned(),
            cluster,
        })
    }

    fn expand(&mut self, script: &str, choice: &Choice) -> Result<String> {
        let status = json(&self.host, &["status", "--cluster", &choice.cluster])?;
        let mut any = |list: &str| -> Result<String> {
            let one = self
                .pick(status[list].as_array().context("a list")?)
                .context("a daemon")?;
            Ok(one["name"].as_str().context("a name")?.to_owned())
        };
        let (node, instance) = (any("storage")?, any("instances")?);
        let beside = |name: &str| self.host.directory().with_file_name(name).display().to_string();
        let (folder, dump) = (beside(&self.number.to_string()), beside("dump.sql"));
        fs::create_dir(&folder)?;
        fs::set_permissions(&folder, PermissionsExt::from_mode(0o777))?;
        fs::write(&dump, format!("USE s;\nINSERT INTO t VALUES ({});\n", self.number))?;
        let values = [
            ("@", "--cluster {cluster}"),
            ("{cluster}", &choice.cluster),
            ("{name}", &choice.name),
            ("{n}", &self.number.to_string()),
            ("{time}", &choice.time.0),
            ("{snapshot}", &choice.snapshot.0),
            (
                "{daemon}",
                self.pick(&["control", "api", "proxy", "backup", &node])
                    .context("a daemon")?,
            ),
            ("{parameter}", self.model[&choice.cluster].parameter()),
            ("{node}", &node),
            ("{reader}", &instance),
            ("{folder}", &folder),
            ("{dump}", &dump),
            ("{key}", &self.key),
            ("{url}", &self.url),
        ];
        Ok(values
            .iter()
            .fold(script.to_owned(), |text, (name, value)| text.replace(name, value)))
    }

    fn take(&mut self, (_, script, effect): Step) -> Result<()> {
        let mut choice = self.choose()?;
        let is_creation = matches!(
            effect,
            Effect::Create(_) | Effect::Clone | Effect::RestoreTime | Effect::RestoreSnapshot | Effect::RestoreAll
        );
        // Otherwise both names would soon be taken for good, and most steps would meet a stopped cluster.
        if is_creation && self.model.contains_key(&choice.name) {
            let subject = Choice {
                cluster: choice.name.clone(),
                name: choice.name.clone(),
                ..self.choose()?
            };
            for (verb, effect) in [
                ("unprotect", Effect::Protect(false)),
                ("stop", Effect::Stop(true)),
                ("remove", Effect::Remove),
            ] {
                self.perform(&format!("cluster {verb} {}", choice.name), effect, &subject)?;
            }
        }
        if self.model[&choice.cluster].is_stopped && self.random.percent(40) {
            self.perform(
                &format!("cluster start {}", choice.cluster),
                Effect::Stop(false),
                &choice,
            )?;
        }
        if script.contains("{snapshot}") && self.model[&choice.cluster].snapshots.is_empty() {
            choice.snapshot = (
                format!("s{}", choice.number),
                self.model[&choice.cluster].content.clone(),
            );
            self.perform(
                &format!("snapshot create {} --cluster {}", choice.snapshot.0, choice.cluster),
                Effect::Snapshot,
                &choice,
            )?;
        }
        let script = self.expand(script, &choice)?;
        self.perform(&script, effect, &choice)?;
        if is_creation {
            self.command(&format!("backup on --cluster {}", choice.name), false)?;
        }
        Ok(())
    }

    fn perform(&mut self, script: &str, effect: Effect, choice: &Choice) -> Result<()> {
        let subject = self.model.get_mut(&choice.cluster).context("the step's cluster")?;
        let is_stopped = subject.is_stopped;
        if script.starts_with("backup off") {
            subject.snapshots.clear();
        }
        match script
            .split("; ")
            .try_fold(false, |_, line| self.command(line, is_stopped))?
        {
            true => model::apply(&mut self.model, effect, choice),
            false => Ok(()),
        }
    }

    fn disrupt(&mut self) -> Result<()> {
        match self.random.below(5) {
            0 => {
                eprintln!("reboot");
                self.host.kill_everything()?;
                self.host.borealis(&["up"]).map(drop)
            }
            1 => self.continue_on_copy(),
            2 => self.restore_elsewhere(),
            _ => self.take(("", "kill {daemon}", Effect::None)),
        }
    }

    fn continue_on_copy(&mut self) -> Result<()> {
        eprintln!("copy");
        self.host.borealis(&["down"])?;
        let script = r#"cp -a "$0" "$0.copy"; rm -r "$0"; mv "$0.copy" "$0""#;
        run_tool(Command::new("sh").args(["-ec", script]).arg(self.host.directory()))?;
        self.host.borealis(&["up"])?;
        // A copy must not write to the repositories of its original.
        for cluster in Vec::from_iter(self.model.keys().cloned()) {
            let choice = Choice {
                cluster,
                ..self.choose()?
            };
            let script = self.expand("backup off @; backup to file://{folder} @", &choice)?;
            self.perform(&script, Effect::None, &choice)?;
        }
        Ok(())
    }

    fn restore_elsewhere(&mut self) -> Result<()> {
        let name = self.choose()?.cluster;
        let expected = self.model.get(&name).context("the cluster")?;
        if !self.command(&format!("backup now --cluster {name}"), expected.is_stopped)? {
            return Ok(());
        }
        let backup = json(&self.host, &["backup", "--cluster", &name])?;
        let mut other = Cluster::prepare("elsewhere", &[])?;
        other.start_with(&["--restore", backup["url"].as_str().context("a URL")?])?;
        compare_description(&other, "main", expected)?;
        compare_content(&other, "main", expected).map(drop)
    }

    /// Compares all clusters with the model, and writes another row to each.
    fn check(&mut self) -> Result<()> {
        let listed = list(&self.host, &["cluster", "list"])?;
        ensure!(listed.len() == self.model.len(), "{listed:?}");
        self.number += 1;
        for (name, expected) in &mut self.model {
            let wanted = if expected.is_stopped { "stopped" } else { "healthy" };
            self.host.wait_for(&format!("{name} to be {wanted}"), SOON, |host| {
                let health =
                    String::from_utf8(host.borealis_output(&["status", "--check", "--cluster", name])?.stdout)?;
                ensure!(health.starts_with(wanted), "{health}");
                Ok(true)
            })?;
            compare_description(&self.host, name, expected)?;
            if expected.is_stopped {
                continue;
            }
            if expected.content.rows.is_empty() {
                client(
                    &self.host,
                    name,
                    expected.is_mariadb,
                    "CREATE SCHEMA s; CREATE TABLE s.t (n int PRIMARY KEY)",
                )?;
            }
            expected.content.setting = Some(compare_content(&self.host, name, expected)?);
            client(
                &self.host,
                name,
                expected.is_mariadb,
                &format!("INSERT INTO s.t VALUES ({})", self.number),
            )?;
            expected.content.rows.push(self.number);
            let now = String::from_utf8(Command::new("date").args(["-u", "+%FT%T.%6NZ"]).output()?.stdout)?;
            expected.history.push((now.trim().to_owned(), expected.content.clone()));
        }
        Ok(())
    }
}

fn compare_description(host: &Cluster, name: &str, expected: &Expected) -> Result<()> {
    let found = json(host, &["cluster", "describe", name])?;
    ensure!(found["tags"]["step"].as_str() == expected.tag.as_deref(), "{found}");
    ensure!(found["has_deletion_protection"] == expected.is_protected, "{found}");
    let option = json(host, &["config", "get", "max-client-connections", "--cluster", name])?;
    ensure!(expected.option.is_none_or(|known| option["value"] == known), "{option}");
    Ok(())
}

/// Returns the value of the setting.
fn compare_content(host: &Cluster, name: &str, expected: &Expected) -> Result<String> {
    let show = if expected.is_mariadb {
        "SELECT @@global."
    } else {
        "SHOW "
    };
    let text = client(
        host,
        name,
        expected.is_mariadb,
        &format!("{show}{}; {ROWS}", expected.parameter()),
    )?;
    let mut lines = text.lines();
    let (setting, rows) = (
        lines.next().context("a setting")?,
        lines.map(str::parse).collect::<Result<Vec<u64>, _>>()?,
    );
    let content = &expected.content;
    ensure!(
        rows == content.rows && content.setting.iter().all(|known| known == setting),
        "{name} has {setting} and {rows:?}, and not {content:?}"
    );
    Ok(setting.to_owned())
}

/// A third of the steps change the model. The others take turns, so that a long run has them all.
fn run(engine: &str, steps_count: usize, duration_min: Duration) -> Result<()> {
    let mut run = Run::start(engine)?;
    let (changing, mut others): (Vec<Step>, Vec<Step>) = STEPS.iter().partition(|(.., effect)| *effect != Effect::None);
    let (mut turn, began) = (0, Instant::now());
    for _ in (0..).take_while(|step| *step < steps_count || began.elapsed() < duration_min) {
        run.check()?;
        match run.random.below(10) {
            0 => run.disrupt()?,
            1..=3 => {
                let step = run.pick(&changing).context("a step")?;
                run.take(step)?;
            }
            _ => {
                if turn == 0 {
                    run.random.shuffle(&mut others);
                }
                run.take(others[turn])?;
                turn = (turn + 1) % others.len();
            }
        }
    }
    run.check()
}

#[test]
fn a_short_sequence_of_operations_follows_the_model() -> Result<()> {
    run("postgresql", 20, Duration::ZERO)
}

/// Both engines together take 50 minutes at the full scale.
fn run_long(engine: &str) -> Result<()> {
    run(engine, 150, Duration::from_secs(test_support::scaled(0, 25 * 60)))
}

#[test]
#[ignore = "takes minutes"]
fn a_long_sequence_of_operations_on_postgresql_follows_the_model() -> Result<()> {
    run_long("postgresql")
}

#[test]
#[ignore = "takes minutes"]
fn a_long_sequence_of_operations_on_mariadb_follows_the_model() -> Result<()> {
    run_long("mariadb")
}
