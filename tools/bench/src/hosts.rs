//! Three hosts with 1 ms between them, beside Patroni with etcd and two synchronous standbys.
//!
//! The systems run one after the other on hosts of the same private network, and the same clients measure both.

mod patroni;
mod tls;

use std::fmt::Write;
use std::path::Path;
use std::process::Command;
use std::sync::mpsc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clap::Args;
use harness::hosts::{self, Host, Network};
use harness::{SOON, Session, postgresql_bin};

use crate::latency;
use crate::machine::Machine;
use patroni::Patroni;

/// Half of the round trip between two hosts.
const DELAY: Duration = Duration::from_micros(500);
/// The memory for pages of each PostgreSQL server. Borealis gives half of it to its page cache.
const MEMORY_MB: u32 = 256;
const TABLE: &str = "CREATE TABLE inserted (id bigserial PRIMARY KEY, what text)";
const INSERT: &str = "INSERT INTO inserted (what) VALUES (repeat('x', 100))";
/// The title of each measurement of commits, and its number of clients.
const WORKLOADS: [(&str, &str); 2] = [("Commit, 1 client", "1"), ("Commit, 8 clients", "8")];
/// The pause of a client between two attempts to commit during a failover.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

#[derive(Args)]
pub struct Sizes {
    /// The duration of each latency measurement.
    #[arg(long, default_value_t = 5)]
    seconds: u32,
}

enum System {
    Borealis,
    Patroni(Patroni),
}

/// One system on its three hosts.
struct Deployment<'a> {
    network: &'a Network,
    hosts: [Host; 3],
    system: System,
}

/// Measures, and publishes the report.
pub fn run(sizes: &Sizes) -> Result<()> {
    hosts::isolated_program("bench-hosts", |network| {
        let machine = Machine::observe()?;
        let ours = Deployment::start(network, |hosts| start_borealis(network, hosts))?;
        let writer = ours.writer()?;
        let other = ours
            .hosts
            .iter()
            .find(|host| **host != writer)
            .context("another host")?;
        let (direct, forwarded) = (ours.latencies(&writer, sizes)?, ours.latencies(other, sizes)?);
        let tls = tls::estimate(&ours.hosts, || ours.latency(&writer, "8", sizes).map(drop))?;
        let our_losses = ours.host_losses()?;

        let theirs = Deployment::start(network, |hosts| Patroni::start(hosts, MEMORY_MB).map(System::Patroni))?;
        let baseline = theirs.latencies(&theirs.writer()?, sizes)?;
        let their_losses = theirs.host_losses()?;

        let mut text = format!(
            "Three hosts in namespaces share this machine's CPUs and disk, with a round trip of {:?} between them and none to the \
             clients. Each system has three PostgreSQL servers with {MEMORY_MB} MB for pages each. {}\n\n\
             | Median latency over {} s | Borealis | Patroni | Ratio | Borealis, forwarded by another host |\n|---|---|---|---|---|\n",
            2 * DELAY,
            patroni::DESCRIPTION,
            sizes.seconds
        );
        for (index, (title, _)) in WORKLOADS.iter().enumerate() {
            let (ours, theirs, forwarded) = (direct[index], baseline[index], forwarded[index]);
            writeln!(
                text,
                "| {title} | {ours:.2} ms | {theirs:.2} ms | {:.2} | {forwarded:.2} ms |",
                ours / theirs
            )?;
        }
        text += "\n| From the silent loss of the writer's host to the next commit, one trial | Borealis | Patroni |\n|---|---|---|\n";
        for (index, title) in ["etcd's leader survives", "etcd's leader is lost too"]
            .iter()
            .enumerate()
        {
            writeln!(
                text,
                "| {title} | {:.1} s | {:.1} s |",
                our_losses[index], their_losses[index]
            )?;
        }
        machine.publish("Three hosts", &format!("{text}\n{tls}\n"))
    })
}

/// Runs `pgbench` as a client on the private network, and returns its output.
pub fn pgbench(arguments: &[&str]) -> Result<String> {
    let output = Command::new(Path::new(postgresql_bin()).join("pgbench"))
        .args(arguments)
        .output()?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?)
}

fn start_borealis(network: &Network, hosts: &[Host; 3]) -> Result<System> {
    for variable in ["BOREALIS_PG_SHARED_BUFFERS", "BOREALIS_PG_BOREALIS_CACHE_SIZE"] {
        network.set_variable(variable, &format!("{}MB", MEMORY_MB / 2));
    }
    network.form_cluster(hosts, &[]).map(|()| System::Borealis)
}

impl<'a> Deployment<'a> {
    fn start(network: &'a Network, start: impl FnOnce(&[Host; 3]) -> Result<System>) -> Result<Deployment<'a>> {
        let hosts = network.add_three_hosts()?;
        hosts.iter().try_for_each(|host| host.delay(DELAY))?;
        let deployment = Deployment {
            network,
            system: start(&hosts)?,
            hosts,
        };
        Session::open(&deployment.url(&deployment.writer()?)?)?.sql(TABLE)?;
        Ok(deployment)
    }

    fn url(&self, host: &Host) -> Result<String> {
        let url = match &self.system {
            System::Borealis => host.url()?,
            System::Patroni(_) => patroni::url(host),
        };
        Ok(url + "?sslmode=disable")
    }

    /// The writer's host, once the system can survive its loss.
    fn writer(&self) -> Result<Host> {
        match &self.system {
            System::Borealis => self
                .network
                .wait_until_redundant()
                .and_then(|()| self.network.writer_host()),
            System::Patroni(patroni) => patroni.primary(self.network),
        }
    }

    fn latencies(&self, host: &Host, sizes: &Sizes) -> Result<Vec<f64>> {
        let measure = |(title, clients): (&str, &str)| {
            let median = self.latency(host, clients, sizes)?;
            println!("{title} at {host:?}: {median:.2} ms");
            Ok(median)
        };
        WORKLOADS.into_iter().map(measure).collect()
    }

    fn latency(&self, host: &Host, clients: &str, sizes: &Sizes) -> Result<f64> {
        let script = self.network.shared_folder().join("script.sql");
        std::fs::write(&script, INSERT)?;
        let (seconds, script, url) = (sizes.seconds.to_string(), script.to_string_lossy(), self.url(host)?);
        let options = ["-n", "-M", "prepared", "-c", clients, "-T", &seconds, "-f", &script];
        latency::median_of(|logging| pgbench(&[&options, logging, &[&url]].concat()))
    }

    /// The seconds without commits, first without and then with etcd's leader on the lost host. All hosts are destroyed afterwards.
    fn host_losses(self) -> Result<[f64; 2]> {
        let (lost, without_leader) = self.lose_writer(false)?;
        lost.boot()?;
        lost.delay(DELAY)?;
        match &self.system {
            System::Borealis => lost.borealis(&["up"]).map(drop)?,
            System::Patroni(patroni) => patroni.start_on(&lost)?,
        }
        let (_, with_leader) = self.lose_writer(true)?;
        self.hosts.iter().try_for_each(Host::destroy)?;
        Ok([without_leader, with_leader])
    }

    fn lose_writer(&self, has_etcd_leader: bool) -> Result<(Host, f64)> {
        let writer = self.writer()?;
        let survivors = Vec::from_iter(self.hosts.iter().filter(|host| **host != writer));
        self.move_etcd_leader(if has_etcd_leader { &writer } else { survivors[0] })?;
        let began = Instant::now();
        writer.kill()?;
        let (sender, commits) = mpsc::channel();
        for host in survivors {
            let (url, sender) = (self.url(host)?, sender.clone());
            // A client ends at its first report after the measurement.
            std::thread::spawn(move || {
                while sender
                    .send(Session::open(&url).and_then(|session| session.sql(INSERT)))
                    .is_ok()
                {
                    std::thread::sleep(RETRY_PAUSE);
                }
            });
        }
        while let Err(error) = commits.recv_timeout(SOON)? {
            ensure!(
                began.elapsed() < SOON,
                "no commit after the loss of {writer:?}: {error:#}"
            );
        }
        let seconds = began.elapsed().as_secs_f64();
        println!("loss of {writer:?}: {seconds:.1} s");
        Ok((writer, seconds))
    }

    fn move_etcd_leader(&self, target: &Host) -> Result<()> {
        let call = |host: &Host, method: &str, body: &str| -> Result<serde_json::Value> {
            let member = match self.system {
                System::Borealis => format!("--unix-socket {}/etcd/client:0 http://localhost", hosts::DIRECTORY),
                System::Patroni(_) => patroni::etcd_url(host),
            };
            let answer = host.shell(&format!(
                "curl -sSf --noproxy '*' -m 10 -d '{body}' {member}/v3/maintenance/{method}"
            ))?;
            Ok(serde_json::from_str(&answer)?)
        };
        self.network.wait_for("etcd's leader to move", || {
            let status = call(target, "status", "{}")?;
            let (wanted, leader) = (&status["header"]["member_id"], &status["leader"]);
            for host in self.hosts.iter().filter(|host| *host != target) {
                if call(host, "status", "{}")?["header"]["member_id"] == *leader {
                    call(host, "transfer-leadership", &format!(r#"{{"targetID": {wanted}}}"#))?;
                }
            }
            Ok(wanted == leader)
        })
    }
}
