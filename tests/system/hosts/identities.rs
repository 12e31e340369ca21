//! Certificates between hosts, and the ways in which hosts reach each other's gateways.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::os::unix::net::UnixStream;
use std::time::Instant;

use anyhow::{Result, ensure};
use harness::SOON;
use harness::hosts::{self, Host, Ledger, Network};
use serde_json::Value;

const GATEWAY_PORT: u16 = 5480;
const CLIENTS_COUNT: usize = 2;
const COMMITS_COUNT: usize = 20;

fn trusted(host: &Host) -> Result<String> {
    Ok(std::fs::read_to_string(
        host.directory().join("secrets/hosts/trusted.pem"),
    )?)
}

/// `status` makes a new connection to each storage node, so this checks handshakes between all pairs of hosts.
fn wait_until_all_connect(network: &Network) -> Result<()> {
    network.hosts().iter().try_for_each(|host| {
        network.wait_for("a healthy cluster as each host sees it", || {
            let text = host.borealis(&["status"])?;
            ensure!(text.lines().any(|line| line.starts_with("healthy")), "{host:?}: {text}");
            Ok(true)
        })
    })
}

#[test]
#[ignore = "takes minutes"]
fn a_rotation_and_silent_strangers_disturb_no_client() -> Result<()> {
    hosts::isolated(|network| {
        let [a, b, c] = network.three_hosts(&["--readers", "1"])?;
        let (old, invitation) = (trusted(&a)?, a.invite(&[])?);
        let ledger = Ledger::start(network, CLIENTS_COUNT)?;
        ledger.wait_for_more(COMMITS_COUNT)?;

        // Some say nothing, some stop after their route, and some after the first byte of TLS.
        let route = br#"{"versions":{"min":1,"max":1},"service":{"storage":{"node":"storage-1"}}}"#;
        let opening = [&[route.len() as u8, 0][..], route, &[22]].concat();
        let mut strangers = Vec::new();
        for length in [0, opening.len() - 1, opening.len()].repeat(250) {
            let mut stranger = TcpStream::connect((a.address(), GATEWAY_PORT))?;
            stranger.write_all(&opening[..length])?;
            strangers.push(stranger);
        }
        ledger.wait_for_more(COMMITS_COUNT)?;

        b.borealis(&["ca", "rotate", "--dry-run"])?;
        let rotated: Value = serde_json::from_str(&b.borealis(&["ca", "rotate", "--json"])?)?;
        ensure!(rotated["hosts"].as_array().map(Vec::len) == Some(3), "{rotated}");
        let new = trusted(&a)?;
        ensure!(!new.contains(&old) && trusted(&b)? == new && trusted(&c)? == new);
        std::fs::remove_file(c.directory().join("secrets/hosts/storage.pem"))?;
        wait_until_all_connect(network)?;
        ledger.wait_for_more(COMMITS_COUNT)?;
        ensure!(ledger.last_error().is_none(), "{:?}", ledger.last_error());

        for mut stranger in strangers {
            stranger.set_read_timeout(Some(SOON))?;
            let read = stranger.read(&mut [0]).map_err(|error| error.kind());
            ensure!(
                matches!(read, Ok(0) | Err(std::io::ErrorKind::ConnectionReset)),
                "{read:?}"
            );
        }
        let joined = network.add_host("a")?.join_with(&invitation, &[]);
        ensure!(joined.is_err_and(|error| format!("{error:#}").contains("ca rotate")));
        ledger.settle(network)
    })
}

#[test]
#[ignore = "takes minutes"]
fn hosts_connect_over_ipv6_by_name_and_through_nat() -> Result<()> {
    hosts::isolated(|network| {
        let [a, b, c] = [
            network.add_ipv6_host("a")?,
            network.add_host("b")?,
            network.add_host("c")?,
        ];
        let names = network.shared_folder().join("hosts");
        let publish = |address: &str| std::fs::write(&names, format!("127.0.0.1 localhost\n{address} b.example\n"));
        publish("192.0.2.2")?;
        for host in [&a, &b, &c] {
            host.shell(&format!("mount --bind {} /etc/hosts", names.display()))?;
        }
        c.shell(
            "ip address add 198.51.100.3/32 dev lo
             nft 'add table ip nat
                  add chain ip nat inbound { type nat hook prerouting priority -100; }
                  add rule ip nat inbound ip daddr 192.0.2.3 dnat to 198.51.100.3
                  add chain ip nat outbound { type nat hook postrouting priority 100; }
                  add rule ip nat outbound tcp dport 5480 oifname eth0 snat to 192.0.2.3:20000-29999'",
        )?;
        a.up(&["--readers", "1", "--allow", "192.0.2.0/24,2001:db8::/64"])?;
        b.join(&a, &["--listen", "*", "--advertise", "b.example"])?;
        c.join(&b, &["--listen", "198.51.100.3", "--advertise", "192.0.2.3"])?;
        network.wait_until_redundant()?;
        wait_until_all_connect(network)?;
        a.sql("CREATE TABLE visit AS SELECT 1")?;

        // The name's first address goes silent. The gateway ends the connections to it, and later finds the new address.
        let mut forwarded = UnixStream::connect(a.directory().join("run/host-2.control"))?;
        forwarded.set_read_timeout(Some(SOON))?;
        let losses = || anyhow::Ok(a.log("gateway")?.matches("host.unreachable").count());
        let (losses_before, began) = (losses()?, Instant::now());
        b.shell(
            "nft 'add table ip moved
                  add chain ip moved inbound { type filter hook input priority 0; }
                  add rule ip moved inbound tcp dport 5480 drop'",
        )?;
        ensure!(forwarded.read(&mut [0])? == 0);
        eprintln!("the forwarded connection ended after {:?}", began.elapsed());
        network.wait_for("that the gateway reports the loss", || Ok(losses_before < losses()?))?;
        publish("2001:db8::2")?;
        wait_until_all_connect(network)?;
        a.sql("INSERT INTO visit VALUES (2)").map(drop)
    })
}
