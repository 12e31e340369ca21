//! The three hosts, their cluster, its master key and its bucket.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use chaos::random::Random;
use harness::hosts::{DISK, Host, Network};

use crate::bucket::{self, Bucket};
use crate::command::{borealis, borealis_json, output_within};
use crate::database::Database;

/// The name of every clone.
pub const CLONE: &str = "staging";
/// The reader with this tier is promoted only if no other one can be.
const LAST_TIER: u8 = 15;
const STATUS_LIMIT: Duration = Duration::from_secs(20);

/// A master key, of which each host has a file on its own disk.
pub struct MasterKey {
    path: String,
    content: String,
}

pub struct Site {
    pub network: Network,
    /// This host never dies, and its daemons are never killed.
    pub spared: Host,
    /// The other two.
    pub exposed: [Host; 2],
    pub bucket: Bucket,
    pub master_key: MasterKey,
    /// The cluster endpoint of all hosts.
    pub writer: Database,
    /// The reader endpoint of all hosts.
    pub reader: Database,
}

impl MasterKey {
    /// Generates a key on the first host, and copies it to the others.
    pub fn generate(hosts: &[Host]) -> Result<MasterKey> {
        let (first, others) = hosts.split_first().context("a key needs a host")?;
        let path = format!("{DISK}/master-{}.key", chaos::fresh_seed());
        borealis(first, &format!("encryption generate-key {path}"))?;
        let content = first.shell(&format!("chown postgres {path}; base64 -w 0 {path}"))?;
        let key = MasterKey { path, content };
        others.iter().try_for_each(|host| key.install(host))?;
        Ok(key)
    }

    /// Writes its file on a host.
    pub fn install(&self, host: &Host) -> Result<()> {
        let MasterKey { path, content } = self;
        let script = format!("umask 277; echo {content} | base64 -d > {path}; chown postgres {path}");
        host.shell(&script).map(drop)
    }

    /// The value for `--key`.
    pub fn name(&self) -> String {
        format!("file:{}", self.path)
    }
}

impl Site {
    /// Forms the cluster, with an instance on each host. The volume and the backup both keep their history for `retention`.
    pub fn start(network: &Network, retention: Duration, random: &mut Random) -> Result<Site> {
        let (hosts, bucket) = (network.add_three_hosts()?, Bucket::start(network)?);
        let (master_key, retention) = (MasterKey::generate(&hosts)?, format!("{}s", retention.as_secs()));
        let [first, mut second, mut third] = hosts;
        first.up(&["--readers", "2", "--key", &master_key.name(), "--retention", &retention])?;
        borealis(&first, "parameter set rds.logical_replication=1")?;
        borealis(&first, "restart")?;
        second.join(&first, &[])?;
        third.join(&first, &[])?;
        network.wait_until_redundant()?;
        borealis(
            &first,
            &format!("backup to {} --keep {retention} {}", bucket::URL, bucket.options()),
        )?;
        // The first host has the writer, so one of the others is spared.
        if random.percent(50) {
            std::mem::swap(&mut second, &mut third);
        }
        let site = Site {
            network: network.clone(),
            writer: Database::at(network, &first, "cluster")?,
            reader: Database::at(network, &first, "reader")?,
            spared: third,
            exposed: [first, second],
            bucket,
            master_key,
        };
        site.spare_reader().map(|()| site)
    }

    fn spare_reader(&self) -> Result<()> {
        let host = self.spared.name()?;
        self.network.wait_for(&format!("a reader on {host}"), || {
            let status = borealis_json(&self.spared, "status")?;
            let instances = status["instances"].as_array().context("status lists no instances")?;
            let reader = instances
                .iter()
                .find(|one| one["host"] == *host && one["state"] == "available");
            let name = reader
                .and_then(|reader| reader["name"].as_str())
                .context("it has none")?;
            borealis(&self.spared, &format!("reader tier {name} {LAST_TIER}")).map(|_| true)
        })
    }

    /// Any of the three hosts, on which to run a command.
    pub fn any_host(&self, random: &mut Random) -> &Host {
        self.exposed.get(random.below(3) as usize).unwrap_or(&self.spared)
    }

    /// What `status` and `events` print on each host, whether they succeed or not.
    pub fn describe(&self) -> Result<String> {
        let mut text = String::new();
        for host in self.network.hosts() {
            for subcommand in ["status", "events"] {
                let output = output_within(&host.borealis_command(&[subcommand]), STATUS_LIMIT)?;
                text += &format!("== {subcommand} on {host:?}\n{}\n", stock_postgresql::text(&output));
            }
        }
        Ok(text)
    }

    /// Waits until the last key rotation is complete, and returns the ID of the data key.
    pub fn wait_until_encrypted(&self) -> Result<String> {
        let mut data_key = String::new();
        self.network.wait_for("the end of the key rotation", || {
            let encryption = borealis_json(&self.spared, "encryption")?;
            let has_master_key = encryption["master_key"] == *self.master_key.name();
            ensure!(encryption["state"] == "encrypted" && has_master_key, "{encryption}");
            data_key = encryption["data_key"].to_string();
            Ok(true)
        })?;
        Ok(data_key)
    }
}
