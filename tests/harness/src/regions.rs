//! Two or three regions on one machine, inside [`crate::hosts::isolated`].
//!
//! Invariant: only packets between hosts of different regions are delayed, limited or cut. Clients reach every region directly.

mod region;

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Result, ensure};
pub use global_state::report::State;

use crate::hosts::{DISK, Link, Network};
use region::CRASH_FILE;
pub use region::Region;

/// The round trip between any two regions.
pub const ROUND_TRIP: Duration = Duration::from_millis(80);
const NAMES: [&str; 3] = ["us", "eu", "ap"];

/// The links between the regions of a scenario.
pub struct Regions {
    links: BTreeMap<(&'static str, &'static str), Link>,
}

impl Regions {
    /// Boots one empty host in each of `us`, `eu` and optionally `ap`.
    pub fn boot<const COUNT: usize>(network: &Network) -> Result<(Regions, [Region; COUNT])> {
        ensure!(
            (2..=NAMES.len()).contains(&COUNT),
            "a scenario has two or three regions"
        );
        network.set_variable("BOREALIS_TEST_CRASH_FILE", &format!("{DISK}/{CRASH_FILE}"));
        let regions = std::array::from_fn(|index| Region {
            name: NAMES[index],
            network: network.region(index as u8 + 1),
        });
        let mut links = BTreeMap::new();
        for from in &regions {
            from.add_host("a")?;
            for to in regions.iter().filter(|to| to.name != from.name) {
                links.insert((from.name, to.name), from.link_to(to, ROUND_TRIP / 2)?);
            }
        }
        Ok((Regions { links }, regions))
    }

    /// The same, runs `borealis up` in `us` and `borealis global join` in the others with these options, and waits until they stream.
    pub fn start<const COUNT: usize>(
        network: &Network,
        up: &[&str],
        join: &[&str],
    ) -> Result<(Regions, [Region; COUNT])> {
        let (links, regions) = Regions::boot::<COUNT>(network)?;
        regions[0].host().up(up)?;
        for secondary in &regions[1..] {
            secondary.join(&regions[0], join)?;
            secondary.wait_until_caught_up(&regions[0])?;
        }
        Ok((links, regions))
    }

    /// Limits the bandwidth in one direction. Packets wait for up to half a second, and are dropped beyond that.
    pub fn limit(&self, from: &Region, to: &Region, bytes_per_second: u64) -> Result<()> {
        self.links[&(from.name, to.name)].set_rate(bytes_per_second)
    }

    /// Silently drops the packets in one direction.
    pub fn block(&self, from: &Region, to: &Region) -> Result<()> {
        self.limit(from, to, 0)
    }

    /// Silently drops all packets between two regions.
    pub fn cut(&self, one: &Region, other: &Region) -> Result<()> {
        self.block(one, other).and_then(|()| self.block(other, one))
    }

    /// Ends all cuts and limits.
    pub fn heal(&self) -> Result<()> {
        self.links.values().try_for_each(|link| link.set_rate(u64::MAX))
    }

    /// The bytes delivered in one direction so far, including the headers of IP, TCP and TLS.
    pub fn carried_bytes(&self, from: &Region, to: &Region) -> Result<u64> {
        self.links[&(from.name, to.name)].carried_bytes()
    }
}
