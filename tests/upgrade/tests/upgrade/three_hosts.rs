//! The three hosts of 0.2.0 with their etcd members. `recording/three-hosts.sh` describes their clusters.

use std::thread;

use anyhow::Result;
use harness::hosts::{self, Host};

use crate::installation::Installation;
use crate::recording::RELEASE_0_2_0;

const CLUSTERS: [&str; 2] = ["main", "forum"];

#[test]
#[ignore = "takes minutes"]
fn three_hosts_start_and_survive_the_loss_of_one() -> Result<()> {
    hosts::isolated(|network| {
        let installation = Installation::unpack(network, RELEASE_0_2_0, "three-hosts", &["a", "b", "c"])?;
        // Each `up` waits for the other hosts.
        thread::scope(|scope| {
            let start = |host| scope.spawn(move || Host::borealis(host, &["up", "--trust-copy"]));
            let starts = Vec::from_iter(installation.hosts.iter().map(start));
            let mut ended = starts
                .into_iter()
                .map(|start| start.join().expect("`up` does not panic"));
            ended.try_for_each(|output| output.map(drop))
        })?;
        installation.check_clusters(&CLUSTERS)?;
        installation.check_resources("resources.txt")?;
        installation.check_fields_and_metrics()?;
        CLUSTERS.iter().try_for_each(|name| installation.write(name))?;

        // A change of the metadata store now needs both other members of etcd.
        installation.hosts[1].kill()?;
        network.wait_for("a change of the metadata store", || {
            installation.shell("borealis tag upgraded=yes").map(|_| true)
        })?;
        for name in CLUSTERS {
            network.wait_for(&format!("the writer of {name}"), || {
                installation.check_written(name).map(|()| true)
            })?;
        }
        installation.check_clusters(&CLUSTERS)
    })
}
