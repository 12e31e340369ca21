//! All hosts return with other addresses, and one of them with a disk that is mounted late.

use anyhow::{Result, ensure};
use harness::hosts::{self, DIRECTORY, DISK};

#[test]
fn hosts_return_with_new_addresses_and_a_late_disk() -> Result<()> {
    hosts::isolated(|network| {
        let hosts = network.add_three_hosts()?;
        let [a, b, c] = &hosts;
        a.up(&["--readers", "0"])?;
        b.join(a, &[])?;
        c.join(a, &["--disk", &format!("{DISK}/one")])?;
        network.wait_until_redundant()?;
        network.sql("CREATE TABLE t AS SELECT 7 n")?;
        let command = "borealis host set-address host-1=192.0.2.101 host-2=192.0.2.102 host-3=192.0.2.103";
        ensure!(
            a.refusal(&["host", "set-address", "host-2=192.0.2.102"])?
                .contains("is running")
        );

        hosts.iter().try_for_each(hosts::Host::kill)?;
        for (host, number) in hosts.iter().zip(101..) {
            host.boot()?;
            host.shell(&format!(
                "ip -4 address flush dev eth0; ip address add 192.0.2.{number}/24 dev eth0; {command}"
            ))?;
        }
        ensure!(
            a.refusal(&["host", "set-address", "host-2=192.0.2.103"])?
                .contains("the same address")
        );
        c.shell(&format!("mv {DISK}/one {DISK}/unmounted; install -d -m 777 {DISK}/one"))?;
        c.set_clock_offset(60)?;
        let starts = hosts.each_ref().map(|host| host.borealis_command(&["up"]).spawn());
        network.wait_for("the row", || {
            Ok(a.borealis(&["sql", "--", "-Atc", "TABLE t"])?.trim() == "7")
        })?;
        network.wait_for("the diagnosis", || {
            let findings = c.shell("borealis doctor || true")?;
            ensure!(
                findings.contains("Mount its disk") && findings.contains("the clock of host-1"),
                "{findings}"
            );
            Ok(true)
        })?;
        c.shell(&format!("mv -T {DISK}/unmounted {DISK}/one"))?;
        for start in starts {
            ensure!(start?.wait()?.success());
        }
        network.wait_until_redundant()?;
        network.wait_for("the store to have the addresses", || {
            b.shell(&format!("test ! -e {DIRECTORY}/moved-hosts.json"))
                .map(|_| true)
        })?;
        ensure!(b.borealis(&["host", "list"])?.contains("192.0.2.103:5480"));
        Ok(())
    })
}
