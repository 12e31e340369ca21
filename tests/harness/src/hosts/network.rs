//! All hosts of a scenario, and the cluster that they form.

use std::net::IpAddr;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};
use serde_json::Value;

use super::host::Host;
use super::lan::{self, Lan, Loss, locked};
use super::wan::{self, Link};
use crate::{SOON, pause};

/// The private network of a scenario, or one region of it.
#[derive(Clone)]
pub struct Network {
    pub(super) lan: Arc<Lan>,
    hosts: Arc<Mutex<Vec<Host>>>,
    region: Option<u8>,
}

impl Network {
    pub(super) fn create(root: &Path) -> Result<Network> {
        Ok(Network {
            lan: Arc::new(Lan::create(root)?),
            hosts: Arc::default(),
            region: None,
        })
    }

    /// The part of it that is the region with this number, from 1 on.
    pub(crate) fn region(&self, number: u8) -> Network {
        Network {
            region: Some(number),
            ..self.clone()
        }
    }

    /// Lets the hosts of this region send to those of another one.
    pub(crate) fn link_to(&self, other: &Network, delay: Duration) -> Result<Link> {
        let (from, to) = self.region.zip(other.region).context("a link connects two regions")?;
        Link::start(&self.lan, from, to, delay)
    }

    /// Boots a host with an empty disk. The Nth host has the addresses 192.0.2.N and 2001:db8::N.
    pub fn add_host(&self, zone: &str) -> Result<Host> {
        self.add(zone, lan::ipv4)
    }

    /// The same, but Borealis listens on its IPv6 address.
    pub fn add_ipv6_host(&self, zone: &str) -> Result<Host> {
        self.add(zone, lan::ipv6)
    }

    fn add(&self, zone: &str, address: fn(u8) -> IpAddr) -> Result<Host> {
        let mut hosts = locked(&self.hosts);
        let is_free = |number: &u8| hosts.iter().all(|host| host.number != *number);
        let number = wan::host_numbers(self.region)
            .find(is_free)
            .context("no address is left for another host")?;
        let host = Host::create(self.lan.clone(), number, address(number), zone, self.region)?;
        hosts.push(host.clone());
        Ok(host)
    }

    /// Boots an empty host in each zone.
    pub fn add_three_hosts(&self) -> Result<[Host; 3]> {
        Ok([self.add_host("a")?, self.add_host("b")?, self.add_host("c")?])
    }

    /// Boots a host in each zone, and runs [`Network::form_cluster`] on them.
    pub fn three_hosts(&self, arguments: &[&str]) -> Result<[Host; 3]> {
        let hosts = self.add_three_hosts()?;
        self.form_cluster(&hosts, arguments).map(|()| hosts)
    }

    /// Runs `up` with these arguments on the first host, joins the others, and waits until any host may fail. PostgreSQL gets two
    /// readers unless the arguments name a number.
    pub fn form_cluster(&self, hosts: &[Host], arguments: &[&str]) -> Result<()> {
        let (first, others) = hosts.split_first().context("a cluster needs a host")?;
        let keeps_readers = arguments.contains(&"--readers") || arguments.contains(&"mariadb");
        let readers: &[&str] = if keeps_readers { &[] } else { &["--readers", "2"] };
        first.up(&[arguments, readers].concat())?;
        for host in others {
            host.join(first, &[])?;
        }
        self.wait_until_redundant()
    }

    /// All hosts in the order in which they were added, including dead ones.
    pub fn hosts(&self) -> Vec<Host> {
        let is_own = |host: &&Host| wan::host_numbers(self.region).contains(&host.number);
        locked(&self.hosts).iter().filter(is_own).cloned().collect()
    }

    /// The addresses of the running members that serve endpoints.
    pub(super) fn endpoints(&self) -> Vec<IpAddr> {
        let (hosts, mut endpoints) = (self.hosts(), locked(&self.lan.endpoints).clone());
        endpoints.retain(|address| hosts.iter().any(|host| host.address() == *address));
        endpoints
    }

    /// The address at which the hosts reach a server that the scenario itself has started.
    pub fn scenario_address(&self) -> IpAddr {
        lan::ipv4(lan::CLIENTS)
    }

    /// A folder that the scenario and all hosts see under the same path.
    pub fn shared_folder(&self) -> &Path {
        &self.lan.shared_folder
    }

    /// Every later command on any host gets this environment variable.
    pub fn set_variable(&self, name: &str, value: &str) {
        locked(&self.lan.variables).push(format!("{name}={value}"));
    }

    /// Silently drops the packets from one host to another, but not those in the other direction.
    pub fn block(&self, from: &Host, to: &Host) -> Result<()> {
        crash_check::expect_restart(crash_check::INSTANCES);
        let (from, to) = (Some(from.number), Some(to.number));
        self.lan.change_losses(|losses| {
            losses.push(Loss {
                from,
                to,
                percent: 100,
                selector: "",
            })
        })
    }

    /// Silently drops all packets between two hosts.
    pub fn partition(&self, one: &Host, other: &Host) -> Result<()> {
        self.block(one, other).and_then(|()| self.block(other, one))
    }

    /// Ends all cuts, partitions and packet losses.
    pub fn heal(&self) -> Result<()> {
        self.hosts().iter().try_for_each(Host::heal)
    }

    /// The answer of the first member that is neither cut nor isolated, and that succeeds.
    fn ask_any<T>(&self, question: impl Fn(&Host) -> Result<T>) -> Result<T> {
        let mut answer = Err(anyhow!("no member is running and connected"));
        for host in self.connected_members() {
            answer = answer.or_else(|_| question(&host));
        }
        answer
    }

    pub(crate) fn connected_members(&self) -> impl Iterator<Item = Host> {
        self.hosts().into_iter().filter(|host| {
            let state = host.state();
            state.is_member && !state.is_cut && !self.lan.is_isolated(host.number)
        })
    }

    /// `borealis status --json` on a connected member.
    pub fn status(&self) -> Result<Value> {
        self.ask_any(Host::status)
    }

    /// Runs statements once, at the first connected member whose cluster endpoint answers.
    pub fn sql(&self, statements: &str) -> Result<String> {
        self.ask_any(|host| host.sql("SELECT 1").map(|_| host.clone()))?
            .sql(statements)
    }

    /// The host of the writer, as soon as a writer is available.
    pub fn writer_host(&self) -> Result<Host> {
        let mut found = None;
        self.wait_for("an available writer", || {
            let status = self.status()?;
            let mut instances = status["instances"].as_array().context("a list of instances")?.iter();
            let writer = instances.find(|one| one["role"] == "writer" && one["state"] == "available");
            let name = writer.context("no writer is available")?["host"]
                .as_str()
                .unwrap_or("host-1");
            found = self
                .connected_members()
                .find(|host| host.name().is_ok_and(|own| own == name));
            Ok(found.is_some())
        })?;
        found.context("the writer's host")
    }

    /// Waits until `status` says that the cluster is healthy and survives the loss of any one host.
    pub fn wait_until_redundant(&self) -> Result<()> {
        let is_redundant = |host: &Host| {
            let text = host.borealis(&["status"])?;
            let is_healthy = text.lines().any(|line| line.starts_with("healthy"));
            ensure!(
                is_healthy && text.contains("survives the loss of any one host"),
                "{text}"
            );
            Ok(true)
        };
        self.wait_for("a healthy cluster that survives the loss of any host", || {
            self.ask_any(is_redundant)
        })
    }

    /// Waits until `condition` holds. An error counts as "not yet".
    pub fn wait_for(&self, what: &str, mut condition: impl FnMut() -> Result<bool>) -> Result<()> {
        let started = Instant::now();
        loop {
            let asked = Instant::now();
            let last = match condition() {
                Ok(true) => return Ok(()),
                Ok(false) => String::new(),
                Err(error) => format!(": {error:#}"),
            };
            ensure!(
                started.elapsed() < SOON,
                "timed out after {SOON:?} waiting for {what}{last}"
            );
            // An expensive question must not take CPU time from what it waits for.
            std::thread::sleep(asked.elapsed().min(Duration::from_secs(1)));
            pause(started);
        }
    }

    /// Writes each running member's view of the cluster beside its logs.
    pub(super) fn save_status(&self) -> Result<()> {
        for host in self.hosts() {
            if host.state().init.is_some() && host.directory().exists() {
                let script = "for command in status events 'status --json' 'global --json'; do timeout 20 borealis $command; done 2>&1";
                let output = host.command("sh").args(["-c", script]).output()?;
                std::fs::write(host.log_folder()?.join("status.txt"), output.stdout)?;
            }
        }
        Ok(())
    }
}
