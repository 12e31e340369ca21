//! Merges the metrics of many daemons into one Prometheus exposition.
//!
//! The text format requires the samples of a metric to be adjacent, so they are regrouped. Labels tell their daemons apart.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::Result;
use cluster_records::hosts::{self, FIRST_HOST, Hosts};
use cluster_records::layout::{Cluster, Layout, Stage};
use control_api::monitoring::{Metric, Scope, Statistic};
use control_api::time::Time;
use control_api::word;
use daemon_clients::daemon::serves_all_clusters;
use daemon_clients::scrape::PendingScrape;
use serde::{Deserialize, Serialize};

use crate::config::CONCURRENT_SCRAPES_MAX;
use crate::files;
use crate::ring::{self, Resolution, Row};
use crate::summary::Summary;

const SCRAPE_TIMEOUT: Duration = Duration::from_secs(2);
/// A metric of the history is exposed as its mean over this time, which is a usual scrape interval.
const RECENT_SECONDS: i64 = 15;

/// Metrics by name.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Families(BTreeMap<String, Family>);

#[derive(Default, Serialize, Deserialize)]
struct Family {
    /// The `HELP` and `TYPE` lines.
    header: String,
    samples: String,
}

struct Target<'a> {
    layout: &'a Layout,
    cluster: &'a Cluster,
    daemon: &'a str,
}

impl Families {
    /// Scrapes the daemons of this host.
    pub(crate) fn of_host(home: &Layout) -> Result<Families> {
        let (hosts, clusters, mut families) = (Hosts::load(home)?, home.clusters()?, Families::default());
        let host = hosts.as_ref().map_or(FIRST_HOST, |hosts| &hosts.own);
        let targets = clusters.iter().flat_map(|(layout, cluster)| {
            cluster.metrics.keys().map(move |daemon| Target {
                layout,
                cluster,
                daemon,
            })
        });
        let targets: Vec<_> = targets.filter(|target| target.is_expected(hosts.as_ref())).collect();
        for batch in targets.chunks(CONCURRENT_SCRAPES_MAX) {
            let pending = Vec::from_iter(
                batch
                    .iter()
                    .map(|one| PendingScrape::send(one.layout, one.cluster, one.daemon)),
            );
            let deadline = Instant::now() + SCRAPE_TIMEOUT;
            for (target, pending) in batch.iter().zip(pending) {
                let (labels, scrape) = (
                    target.labels(host),
                    pending.and_then(|pending| pending.receive(deadline)),
                );
                let help = "Whether the daemon has answered this scrape (1) or not (0).";
                families.add_gauge("borealis_daemon_up", help, &labels, scrape.is_ok().into());
                if let Ok(scrape) = scrape {
                    families.add(&scrape.0, &labels);
                    families.add_history(home, target, &labels)?;
                }
            }
        }
        families.add_host(host, true);
        Ok(families)
    }

    pub(crate) fn add_host(&mut self, host: &str, has_answered: bool) {
        let help = "Whether the host's API process has answered this scrape (1) or not (0).";
        self.add_gauge(
            "borealis_host_up",
            help,
            &format!("daemon_host=\"{host}\""),
            has_answered.into(),
        );
    }

    pub(crate) fn merge(&mut self, other: Families) {
        for (name, Family { header, samples }) in other.0 {
            let family = self.0.entry(name).or_default();
            family.header = header;
            family.samples += &samples;
        }
    }

    pub(crate) fn into_text(self) -> String {
        let used = self.0.into_values().filter(|family| !family.samples.is_empty());
        used.flat_map(|family| [family.header, family.samples]).collect()
    }

    /// Adds an exposition in which every metric begins with its `HELP` line.
    fn add(&mut self, text: &str, labels: &str) {
        let mut current = None;
        for line in text.split_inclusive('\n') {
            if let Some((name, _)) = line.strip_prefix("# HELP ").and_then(|rest| rest.split_once(' ')) {
                let family = self.0.entry(name.to_owned()).or_default();
                family.header.clear();
                current = Some(family);
            }
            let Some(family) = &mut current else { continue };
            if line.starts_with('#') {
                family.header += line;
            } else if let Some((name, rest)) = line.split_once('{') {
                family.samples.extend([name, "{", labels, ",", rest]);
            } else if let Some((name, value)) = line.split_once(' ') {
                family.samples.extend([name, "{", labels, "} ", value]);
            }
        }
    }

    fn add_gauge(&mut self, name: &str, help: &str, labels: &str, value: f64) {
        self.add(
            &format!("# HELP {name} {help}\n# TYPE {name} gauge\n{name} {value}\n"),
            labels,
        );
    }

    /// Adds an instance's recent history, which has what no daemon serves, such as the engine's counters.
    fn add_history(&mut self, home: &Layout, target: &Target<'_>, labels: &str) -> Result<()> {
        let Some(instance) = target.cluster.instances.iter().find(|one| one.name == target.daemon) else {
            return Ok(());
        };
        let path = files::path_of(
            home,
            &target.cluster.identity.id,
            instance.identity.lineage(),
            Resolution::Seconds,
        );
        let (now, mut recent) = (Time::now().0.as_second(), BTreeMap::<Metric, Summary>::new());
        ring::read(
            &path,
            Resolution::Seconds,
            now - RECENT_SECONDS..now,
            |_, row: Row<'_>| {
                for &metric in Metric::ALL.iter().filter(|metric| metric.scope() == Scope::Instance) {
                    if let Some(summary) = row.get(metric) {
                        recent
                            .entry(metric)
                            .and_modify(|known| *known = known.merge(summary))
                            .or_insert(summary);
                    }
                }
            },
        )?;
        for (metric, summary) in recent {
            let help = format!("{} Unit: {}.", metric.description(), word(&metric.unit()));
            self.add_gauge(&exposed_name(metric), &help, labels, summary.value(Statistic::Average));
        }
        Ok(())
    }
}

impl Target<'_> {
    fn is_of_host(&self) -> bool {
        self.daemon == "agent" || serves_all_clusters(self.daemon)
    }

    /// Whether the daemon should be serving metrics here. A daemon may have an address without that.
    fn is_expected(&self, hosts: Option<&Hosts>) -> bool {
        let Target { cluster, daemon, .. } = *self;
        match daemon {
            "etcd" => false,
            _ if self.is_of_host() => self.layout.is_home(),
            "backup" => cluster.stage() == Stage::Ready,
            "proxy" => cluster.serves() && hosts.is_none_or(Hosts::runs_proxies),
            _ => {
                cluster.serves()
                    && cluster
                        .instances
                        .iter()
                        .any(|one| one.name == daemon && !one.retired && hosts::is_local(hosts, &one.host))
            }
        }
    }

    /// These names need no escaping. Some metrics have a label `host` of their own.
    fn labels(&self, host: &str) -> String {
        let labels = format!("daemon=\"{}\",daemon_host=\"{host}\"", self.daemon);
        if self.is_of_host() {
            labels
        } else {
            format!("cluster=\"{}\",{labels}", self.layout.name())
        }
    }
}

/// For example, `DBLoadCPU` becomes `rds_dbload_cpu`.
fn exposed_name(metric: Metric) -> String {
    let (mut name, mut follows_lowercase) = ("rds_".to_owned(), false);
    for letter in metric.name().chars() {
        name.extend((follows_lowercase && letter.is_uppercase()).then_some('_'));
        name.push(letter.to_ascii_lowercase());
        follows_lowercase = letter.is_lowercase();
    }
    name
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_samples_of_two_hosts_follow_one_header() {
        let text = "# HELP a A {x}.\n# TYPE a histogram\na_bucket{le=\"1\"} 2\na_sum 3\n# HELP b B.\n# TYPE b gauge\n";
        let (mut first, mut second) = (Families::default(), Families::default());
        first.add(text, "d=\"1\"");
        second.add(text, "d=\"2\"");
        first.merge(second);
        let samples = |daemon| format!("a_bucket{{d=\"{daemon}\",le=\"1\"}} 2\na_sum{{d=\"{daemon}\"}} 3\n");
        assert_eq!(
            first.into_text(),
            format!("# HELP a A {{x}}.\n# TYPE a histogram\n{}{}", samples(1), samples(2))
        );
    }
}
