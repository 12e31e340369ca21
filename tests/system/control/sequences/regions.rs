//! Random sequences in a global database of two regions, of which `us` has three hosts.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use chaos::random::Random;
use harness::hosts::{self, Host, Network};
use harness::regions::{Region, Regions};

use super::outcome::judge;

#[derive(Clone, Copy, Debug)]
enum Step {
    /// Commands on any host of any region. The effect applies if the last one succeeds.
    Anywhere(&'static str, Effect),
    /// The same in the secondary region.
    InSecondary(&'static str, Effect),
    /// The same in the region with three hosts.
    OnHosts(&'static str),
    RetireHost,
    LoseHost,
    ConfirmAddresses,
    RebuildRegion,
    ShareAnotherCluster,
    Reboot,
}

#[derive(Clone, Copy, Debug)]
enum Effect {
    None,
    Promote,
    Rename,
    Set,
}

#[rustfmt::skip]
const STEPS: &[Step] = &[
    Step::Anywhere("global switchover {secondary}", Effect::Promote),
    Step::Anywhere("global switchover --cancel", Effect::None),
    Step::InSecondary("global failover {secondary} --allow-data-loss", Effect::Promote),
    Step::Anywhere("global rpo 60s", Effect::None),
    Step::Anywhere("global rpo off", Effect::None),
    Step::Anywhere("global rename g{n}", Effect::Rename),
    Step::Anywhere("global protect; global unprotect", Effect::None),
    Step::Anywhere("parameter set {parameter}={n}", Effect::Set),
    Step::Anywhere("failover", Effect::None),
    Step::Anywhere("restart", Effect::None),
    Step::Anywhere("kill writer", Effect::None),
    Step::Anywhere("kill gateway", Effect::None),
    Step::Anywhere("kill control", Effect::None),
    Step::Anywhere("password rotate", Effect::None),
    Step::Anywhere("clone copy; cluster stop copy; cluster remove copy", Effect::None),
    Step::Anywhere("backup to file://{folder}/{region}-{n}; backup now; snapshot create s{n}", Effect::None),
    Step::Anywhere("encryption on --key file:{folder}/key --no-wait; encryption rotate --no-wait", Effect::None),
    Step::OnHosts("host invite; host revoke-tokens"),
    Step::OnHosts("ca rotate"),
    Step::OnHosts("host drain {host} --no-wait; host keep {host}"),
    Step::OnHosts("metadata recover --force"),
    Step::OnHosts("kill etcd"),
    Step::RetireHost,
    Step::LoseHost,
    Step::ConfirmAddresses,
    Step::RebuildRegion,
    Step::ShareAnotherCluster,
    Step::Reboot,
];

struct Run {
    random: Random,
    is_mariadb: bool,
    number: u64,
    /// `us` and `eu`, each with its present hosts.
    regions: [(Region, Vec<Host>); 2],
    primary: usize,
    rows: Vec<String>,
    name: Option<String>,
    /// The value of the parameter in each region, if a step has set it there.
    settings: [Option<u64>; 2],
}

impl Run {
    fn parameter(&self) -> &'static str {
        if self.is_mariadb {
            "max_error_count"
        } else {
            "geqo_threshold"
        }
    }

    fn any_host(&mut self, region: usize) -> Result<Host> {
        self.random.pick(&self.regions[region].1).cloned().context("a host")
    }

    /// Uses the endpoint of the region's own readers if `is_local`.
    fn sql(&self, host: &Host, is_local: bool, statements: &str) -> Result<String> {
        let option = if self.is_mariadb { "-Ne" } else { "-qAtc" };
        let port = format!("--port={}", hosts::PORT + u16::from(is_local));
        let arguments = ["sql", "--", &port, option, statements];
        Ok(host.borealis(&arguments)?.trim().to_owned())
    }

    fn commands(&mut self, region: usize, script: &str, effect: Effect) -> Result<()> {
        let (host, subject) = (self.any_host(region)?, self.any_host(region)?);
        let script = script
            .replace("{secondary}", self.regions[1 - self.primary].0.name())
            .replace("{region}", self.regions[region].0.name())
            .replace("{host}", &subject.name()?)
            .replace("{parameter}", self.parameter())
            .replace("{folder}", &self.regions[0].0.shared_folder().to_string_lossy())
            .replace("{n}", &self.number.to_string());
        let mut has_succeeded = false;
        for line in script.split("; ") {
            let arguments = Vec::from_iter(line.split(' ').chain(["--json"]));
            let output = host.borealis_command(&arguments).output()?;
            has_succeeded = judge(&format!("{}: {line} on {host:?}", self.number), output, false)?;
        }
        match effect {
            _ if !has_succeeded => {}
            Effect::None => {}
            Effect::Promote => self.primary = 1 - self.primary,
            Effect::Rename => self.name = Some(format!("g{}", self.number)),
            Effect::Set => self.settings[region] = Some(self.number),
        }
        Ok(())
    }

    fn take(&mut self, step: Step) -> Result<()> {
        let region = self.random.below(2) as usize;
        match step {
            Step::Anywhere(script, effect) => self.commands(region, script, effect),
            Step::InSecondary(script, effect) => self.commands(1 - self.primary, script, effect),
            Step::OnHosts(script) => self.commands(0, script, Effect::None),
            Step::RetireHost => self.replace_host(true),
            Step::LoseHost => self.replace_host(false),
            Step::ConfirmAddresses => self.confirm_addresses(),
            Step::RebuildRegion => self.rebuild_region(),
            Step::ShareAnotherCluster => self.share_another_cluster(),
            Step::Reboot => self.any_host(region)?.reboot(),
        }
    }

    fn replace_host(&mut self, is_drained: bool) -> Result<()> {
        let old = self.any_host(0)?;
        let (us, hosts) = &mut self.regions[0];
        hosts.retain(|host| *host != old);
        let (name, member) = (old.name()?, hosts[0].clone());
        let spare = us
            .hosts()
            .into_iter()
            .find(|one| one.zone() == old.zone() && *one != old);
        let new = match spare {
            Some(spare) => spare.boot().map(|()| spare)?,
            None => us.add_host(old.zone())?,
        };
        if !is_drained {
            old.destroy()?;
        }
        new.join(&member, &[])?;
        if is_drained {
            member.borealis(&["host", "drain", &name])?;
        }
        member.borealis(&["host", "remove", &name])?;
        hosts.push(new);
        if is_drained { old.destroy() } else { Ok(()) }
    }

    fn confirm_addresses(&mut self) -> Result<()> {
        let hosts = &self.regions[0].1;
        let pair = |host: &Host| anyhow::Ok(format!("{}={}", host.name()?, host.address()));
        let pairs = hosts.iter().map(pair).collect::<Result<Vec<_>>>()?.join(" ");
        for script in [
            "borealis down",
            &format!("borealis host set-address {pairs}"),
            "borealis up",
        ] {
            hosts.iter().try_for_each(|host| host.shell(script).map(drop))?;
        }
        Ok(())
    }

    fn rebuild_region(&mut self) -> Result<()> {
        let [(us, _), (eu, _)] = &self.regions;
        if self.primary == 1 {
            us.borealis(&["global", "switchover", "us"])?;
        }
        us.borealis(&["global", "rpo", "off"])?;
        eu.destroy()?;
        us.borealis(&["global", "remove", "eu"])?;
        us.borealis(&["global", "forget", "eu"])?;
        eu.host().boot()?;
        let key = format!("file:{}/key", us.shared_folder().display());
        eu.join(us, &["--key", &key, "--readers", "1"])?;
        (self.primary, self.settings[1], self.name) = (0, None, None);
        Ok(())
    }

    fn share_another_cluster(&mut self) -> Result<()> {
        let ([(us, _), (eu, _)], name) = (&self.regions, &format!("other{}", self.number));
        let engine = if self.is_mariadb { "postgresql" } else { "mariadb" };
        us.borealis(&["cluster", "create", name, "--engine", engine])?;
        us.borealis(&["global", "create", "--cluster", name])?;
        eu.borealis(&["global", "attach", name])?;
        us.borealis(&["global", "remove", "eu", "--cluster", name])?;
        for region in [eu, us] {
            region.wait_for("a standalone cluster", || {
                let database = region.json(&["global", "--cluster", name])?;
                if !database.is_null() {
                    region.borealis(&["global", "remove", region.name(), "--cluster", name])?;
                }
                Ok(database.is_null())
            })?;
            region.borealis(&["cluster", "stop", name])?;
            region.borealis(&["cluster", "remove", name])?;
        }
        Ok(())
    }

    /// Waits until both regions are healthy and equal the model, and writes another row.
    fn check(&mut self) -> Result<()> {
        self.number += 1;
        let (primary, secondary) = (&self.regions[self.primary].0, &self.regions[1 - self.primary].0);
        self.regions[0].0.wait_until_redundant()?;
        for region in [primary, secondary] {
            region.wait_for("a healthy region", || {
                region.borealis(&["status", "--check"]).map(|_| true)
            })?;
            let database = region.global()?;
            ensure!(database["primary"] == primary.name(), "{database}");
            let is_named = || {
                anyhow::Ok(
                    self.name
                        .iter()
                        .all(|name| region.global().is_ok_and(|now| now["name"] == **name)),
                )
            };
            region.wait_for("the name of the global database", is_named)?;
        }
        let (host, show) = (
            primary.host(),
            if self.is_mariadb { "SELECT @@global." } else { "SHOW " },
        );
        let rows = |host: &Host, is_local| self.sql(host, is_local, "SELECT n FROM s.t ORDER BY n");
        ensure!(
            rows(&host, false)? == self.rows.join("\n"),
            "the primary lacks one of {:?}",
            self.rows
        );
        if let Some(expected) = self.settings[self.primary] {
            let found = self.sql(&host, false, &format!("{show}{}", self.parameter()))?;
            ensure!(
                found == expected.to_string(),
                "the parameter is {found}, and not {expected}"
            );
        }
        self.sql(&host, false, &format!("INSERT INTO s.t VALUES ({})", self.number))?;
        let expected = [&self.rows[..], &[self.number.to_string()]].concat();
        secondary.wait_for("the rows in the secondary", || {
            Ok(rows(&secondary.host(), true)? == expected.join("\n"))
        })?;
        self.rows = expected;
        Ok(())
    }
}

/// Takes each step once in a random order, and more of them at the full scale.
fn run(network: &Network, engine: &str) -> Result<()> {
    crash_check::expect_restart(crash_check::INSTANCES);
    let (_links, [us, eu]) = Regions::start(network, &["--engine", engine, "--readers", "1"], &["--readers", "1"])?;
    us.grow_to_three_hosts()?;
    us.borealis(&[
        "encryption",
        "generate-key",
        &format!("{}/key", network.shared_folder().display()),
    ])?;
    let is_mariadb = engine == "mariadb";
    let mut run = Run {
        random: Random::of_part(test_support::seed(), is_mariadb.into()),
        is_mariadb,
        number: 1000,
        regions: [us, eu].map(|region| (region.clone(), region.hosts())),
        primary: 0,
        rows: Vec::new(),
        name: None,
        settings: [None; 2],
    };
    let table = "CREATE SCHEMA s; CREATE TABLE s.t (n int PRIMARY KEY)";
    run.sql(&run.regions[0].0.host(), false, table)?;
    let (began, duration_min) = (Instant::now(), Duration::from_secs(test_support::scaled(0, 20 * 60)));
    loop {
        let mut steps = STEPS.to_vec();
        run.random.shuffle(&mut steps);
        for step in steps {
            run.check()?;
            eprintln!("{}: {step:?}", run.number);
            run.take(step).with_context(|| format!("{step:?}"))?;
        }
        if duration_min <= began.elapsed() {
            return run.check();
        }
    }
}

#[test]
#[ignore = "takes minutes"]
fn operations_on_hosts_and_regions_of_postgresql_follow_the_model() -> Result<()> {
    hosts::isolated(|network| run(network, "postgresql"))
}

#[test]
#[ignore = "takes minutes"]
fn operations_on_hosts_and_regions_of_mariadb_follow_the_model() -> Result<()> {
    hosts::isolated(|network| run(network, "mariadb"))
}
