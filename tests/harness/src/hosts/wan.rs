//! The links between regions.
//!
//! Each region has a block of addresses. Its hosts send packets for other blocks to the namespace of the bridge, which routes them
//! through a delay line. Packets within a region and those of clients only cross the bridge.

use std::io::Write;
use std::ops::RangeInclusive;
use std::process::{Child, Command};
use std::time::Duration;

use anyhow::{Context, Result};

use super::delay_line;
use super::lan::{CLIENTS, HOSTS_COUNT_MAX, Lan, ipv4, run_script};

const BLOCK_SIZE: u8 = 8;

/// One direction between two regions, which are numbered from 1.
pub struct Link {
    device: String,
    line: Child,
}

impl Link {
    pub(super) fn start(lan: &Lan, from: u8, to: u8, delay: Duration) -> Result<Link> {
        let device = format!("wan{from}{to}");
        let line = delay_line::start(&lan.root, |program| Command::new(program), &device, delay)?;
        run_script(&format!(
            "cd /proc/sys/net; echo 0 | tee ipv4/conf/*/rp_filter; echo 1 | tee ipv4/ip_forward ipv6/conf/{device}/disable_ipv6
             ip link set {device} mtu 9000 txqueuelen 10000 up
             ip route add {target} dev {device} table {from}{to}
             ip rule add iif lan from {source} to {target} lookup {from}{to}",
            source = block(from),
            target = block(to)
        ))?;
        Ok(Link { device, line })
    }

    /// Limits the bandwidth from the next packet on. Zero drops all packets.
    pub fn set_rate(&self, bytes_per_second: u64) -> Result<()> {
        let mut input = self.line.stdin.as_ref().context("the input of the delay line")?;
        Ok(input.write_all(&bytes_per_second.to_ne_bytes())?)
    }

    /// The bytes that it has delivered, including the headers of IP and TCP.
    pub fn carried_bytes(&self) -> Result<u64> {
        let devices = std::fs::read_to_string("/proc/net/dev")?;
        let counters = devices.split_once(&format!("{}:", self.device));
        let received = counters.and_then(|(_, counters)| counters.split_whitespace().next());
        Ok(received.context("the counters of the link")?.parse()?)
    }
}

/// The numbers of the hosts of a region, or of all hosts.
pub(super) fn host_numbers(region: Option<u8>) -> RangeInclusive<u8> {
    region.map_or(1..=HOSTS_COUNT_MAX, |region| {
        region * BLOCK_SIZE..=(region + 1) * BLOCK_SIZE - 1
    })
}

/// Gives a host of a region its route to the others.
pub(super) fn route_script(region: u8) -> String {
    format!(
        "ip route add {}/25 via {}; ip route add {} dev eth0",
        ipv4(0),
        ipv4(CLIENTS),
        block(region)
    )
}

fn block(region: u8) -> String {
    format!("{}/{}", ipv4(region * BLOCK_SIZE), 32 - BLOCK_SIZE.ilog2())
}
