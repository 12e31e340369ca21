//! Data keys on several hosts.

use anyhow::{Result, ensure};
use harness::hosts::{self, DISK, Host, Ledger};
use harness::marker;

pub(crate) fn install_key(host: &Host) -> Result<()> {
    let text = "0123456789abcdef".repeat(4);
    host.shell(&format!(
        "cd {DISK}; echo {text} > key; chmod 400 key; chown postgres key"
    ))
    .map(drop)
}

#[test]
#[ignore = "takes minutes"]
fn keys_reach_a_joining_host_a_returning_host_and_a_recovered_store() -> Result<()> {
    hosts::isolated(|network| {
        let ([a, b, c], key) = (network.add_three_hosts()?, format!("file:{DISK}/key"));
        let wait_until_encrypted = || {
            network.wait_for("the end of the encryption", || {
                let encryption = &a.status()?["encryption"];
                ensure!(encryption["state"] == "encrypted", "{encryption}");
                Ok(true)
            })
        };
        a.up(&["--readers", "0"])?;
        b.join(&a, &[])?;
        let (ledger, marker) = (Ledger::start(network, 1)?, marker::random());
        a.sql(&format!("CREATE TABLE marked AS SELECT '{marker}' AS body"))?;
        let search = |host: &Host| marker::find(marker.as_bytes(), &[host.directory().join("storage")]);
        ensure!(!search(&a)?.is_empty());

        install_key(&a)?;
        let refusal = a.refusal(&["encryption", "on", "--key", &key])?;
        ensure!(
            refusal.contains("on host-2") && a.status()?["encryption"]["state"] == "unencrypted",
            "{refusal}"
        );
        [&b, &c].into_iter().try_for_each(install_key)?;
        b.borealis(&["encryption", "on", "--key", &key, "--no-wait"])?;
        c.join(&a, &[])?;
        network.wait_until_redundant()?;
        wait_until_encrypted()?;
        for host in [&a, &b, &c] {
            ensure!(search(host)?.is_empty());
        }

        c.kill()?;
        network.wait_for("a rotation", || {
            a.borealis(&["encryption", "rotate", "--no-wait"]).map(|_| true)
        })?;
        ledger.wait_for_more(20)?;
        ensure!(a.status()?["encryption"]["state"] == "rotating");
        b.borealis(&["metadata", "recover", "--force", "--yes"])?;
        c.reboot()?;
        wait_until_encrypted()?;
        ensure!(c.status()?["encryption"]["data_key"] == a.status()?["encryption"]["data_key"]);

        network.wait_until_redundant()?;
        for host in [&a, &b, &c] {
            host.shell(&format!("rm {DISK}/key"))?;
        }
        network.writer_host()?.kill()?;
        ledger.wait_for_more(20)?;

        [&a, &b, &c].into_iter().try_for_each(Host::reboot)?;
        let health = &a.status()?["health"];
        ensure!(
            health["state"] == "unavailable" && health["reasons"][0].to_string().contains(&key),
            "{health}"
        );
        [&a, &b, &c].into_iter().try_for_each(install_key)?;
        ledger.wait_for_more(20)?;
        ledger.settle(network)
    })
}
