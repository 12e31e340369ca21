//! A recorded installation on hosts of the harness, which have the paths, ports and addresses that the release has stored.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, Result, ensure};
use harness::hosts::{Host, Network};
use serde_json::Value;

use crate::output::missing_fields;
use crate::recording::Recording;

/// The folder of the scripts that the transcripts call.
const SCRIPTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/bin");
/// Parts of the paths of JSON fields that depend on the moment: on work in the background, or on the names of the instances.
const TRANSIENT_FIELDS: [&str; 3] = [".waiting_for", ".checked_at", ".settings.config/"];

pub struct Installation<'a> {
    pub network: &'a Network,
    pub hosts: Vec<Host>,
    release: Recording,
    /// Its folder in the recording.
    name: &'static str,
}

impl<'a> Installation<'a> {
    /// Boots a host in each of the zones, and gives it its recorded disk. Borealis is not started.
    pub fn unpack(network: &'a Network, release: Recording, name: &'static str, zones: &[&str]) -> Result<Self> {
        let hosts = zones.iter().map(|zone| network.add_host(zone));
        let hosts = hosts.collect::<Result<Vec<_>>>()?;
        release.unpack(&format!("{name}/stored.tar.zst"), &hosts[0].disk().with_file_name(""))?;
        network.set_variable("LC_ALL", "C.UTF-8");
        Ok(Installation {
            network,
            hosts,
            release,
            name,
        })
    }

    /// Runs a shell script on the first host.
    pub fn shell(&self, script: &str) -> Result<String> {
        shell_on(&self.hosts[0], script)
    }

    /// Runs a command with `--json` on the first host.
    pub fn json(&self, command: &str) -> Result<Value> {
        Ok(serde_json::from_str(
            &self.shell(&format!("borealis {command} --json"))?,
        )?)
    }

    /// Waits until each of these clusters accepts sessions.
    pub fn wait_for_clusters(&self, names: &[&str]) -> Result<()> {
        self.network.wait_for(&format!("the clusters {names:?}"), || {
            let clusters = self.json("cluster list")?;
            let clusters = clusters.as_array().context("a list of clusters")?;
            let is_available = |name: &&str| {
                let cluster = clusters.iter().find(|cluster| cluster["name"] == *name);
                cluster.is_some_and(|cluster| cluster["state"] == "available")
            };
            Ok(names.iter().all(is_available))
        })
    }

    /// Checks that the running clusters have the rows that they had in the release.
    pub fn check_clusters(&self, names: &[&str]) -> Result<()> {
        self.wait_for_clusters(names)?;
        for name in names {
            self.check_rows(name, &format!("clusters/{name}.txt"))?;
        }
        Ok(())
    }

    /// Checks the rows of a running cluster against a transcript. The first answer must be right.
    pub fn check_rows(&self, cluster: &str, transcript: &str) -> Result<()> {
        for (command, released) in exchanges(&self.text(transcript)?)? {
            self.expect(&format!("CLUSTER={cluster}; {command}"), &released)?;
        }
        Ok(())
    }

    /// Checks a transcript whose answers may need daemons that are still starting.
    pub fn check_resources(&self, transcript: &str) -> Result<()> {
        for (command, released) in exchanges(&self.text(transcript)?)? {
            let is_unchanged = || self.expect(command, &released).map(|()| true);
            self.network.wait_for("the answer of the release", is_unchanged)?;
        }
        Ok(())
    }

    /// Checks that the JSON fields and the metrics of the release exist. Some appear only after a daemon's first report.
    pub fn check_fields_and_metrics(&self) -> Result<()> {
        let outputs: BTreeMap<String, Value> = serde_json::from_str(&self.text("outputs.json")?)?;
        for (command, released) in outputs {
            self.network
                .wait_for(&format!("the released fields of `{command}`"), || {
                    let mut missing = missing_fields(&released, &self.json(&command)?);
                    missing.retain(|field| !TRANSIENT_FIELDS.iter().any(|part| field.contains(part)));
                    ensure!(missing.is_empty(), "missing: {missing:?}");
                    Ok(true)
                })?;
        }
        let released = self.text("metrics.txt")?;
        self.network.wait_for("the released metrics", || {
            let present = self.hosts.iter().map(|host| shell_on(host, "metric-types"));
            let present = present.collect::<Result<String>>()?;
            let present = BTreeSet::from_iter(present.lines());
            let missing = Vec::from_iter(released.lines().filter(|metric| !present.contains(metric)));
            ensure!(missing.is_empty(), "missing: {missing:?}");
            Ok(true)
        })
    }

    /// Creates a table with one row in a cluster.
    pub fn write(&self, cluster: &str) -> Result<()> {
        self.sql(cluster, "CREATE TABLE upgraded AS SELECT 42 AS n").map(drop)
    }

    /// Checks that a cluster has the row of [`Installation::write`].
    pub fn check_written(&self, cluster: &str) -> Result<()> {
        assert_eq!(self.sql(cluster, "SELECT n FROM upgraded")?, "42\n", "{cluster}");
        Ok(())
    }

    fn sql(&self, cluster: &str, statement: &str) -> Result<String> {
        let is_postgresql = self.json(&format!("cluster describe {cluster}"))?["engine"] == "postgresql";
        let options = if is_postgresql { "-qXAtc" } else { "-N app -e" };
        self.shell(&format!("borealis sql --cluster {cluster} -- {options} '{statement}'"))
    }

    fn text(&self, file: &str) -> Result<String> {
        self.release.text(&format!("{}/{file}", self.name))
    }

    fn expect(&self, command: &str, released: &str) -> Result<()> {
        let present = self.shell(command)?;
        ensure!(
            present == released,
            "`{command}` printed\n{present}but the release printed\n{released}"
        );
        Ok(())
    }
}

fn shell_on(host: &Host, script: &str) -> Result<String> {
    host.shell(&format!("PATH=\"{SCRIPTS}:$PATH\"; {script}"))
}

/// The commands of a transcript, each with its output.
fn exchanges(transcript: &str) -> Result<Vec<(&str, String)>> {
    let mut exchanges = Vec::new();
    for line in transcript.lines() {
        match line.strip_prefix("$ ") {
            Some(command) => exchanges.push((command, String::new())),
            None => {
                let (_, output) = exchanges.last_mut().context("a transcript begins with a command")?;
                output.extend([line, "\n"]);
            }
        }
    }
    let has_answers = !exchanges.is_empty() && exchanges.iter().all(|(_, output)| !output.is_empty());
    ensure!(has_answers, "the transcript lacks an answer:\n{transcript}");
    Ok(exchanges)
}
