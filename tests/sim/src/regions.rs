//! Histories of a global database with three regions.
//!
//! The records, epoch shares, segments, page stores, recoveries, shippers, streams, forks, transfers and the RPO are the code that
//! ships. The instance process around them is a model. Time advances in steps, in each of which every process runs once.

mod convergence;
mod duties;
mod faults;
mod instance;
mod ledger;
mod load;
mod network;
mod region;
mod replacing;
mod storage;
mod stream;
mod transfer;

use std::time::Duration;

use crate::Broken;
use crate::checker::Violation;
use crate::outcome::{GlobalReport, Promise, Report};
use crate::random::Random;
use crate::toy::FLUSH_BYTES;
use instance::Instance;
use ledger::Ledger;
use network::{Network, RegionId};
use region::Region;

const STEP: Duration = Duration::from_millis(5);
/// The first volume has its first flushes by then.
const FAULTS_FROM: Duration = Duration::from_millis(300);
const CALM_FROM: Duration = Duration::from_secs(5);
const REST_FROM: Duration = Duration::from_secs(6);
/// The regions must have converged by then.
const END_LATEST: Duration = Duration::from_secs(40);

/// What a seed draws once.
struct Conditions {
    has_failovers: bool,
    /// The chance of a fault in each step, in a thousand.
    fault_rate: u64,
    rpo: Option<Duration>,
    retained_bytes: u64,
    held_bytes_max: u64,
}

pub(crate) struct GlobalWorld {
    random: Random,
    broken: Option<Broken>,
    conditions: Conditions,
    now: Duration,
    regions: Vec<Region>,
    /// The epoch holders of all regions, including superseded ones.
    instances: Vec<Instance>,
    network: Network,
    ledger: Ledger,
    report: GlobalReport,
    pages_count: usize,
}

impl GlobalWorld {
    pub(crate) fn new(seed: u64, broken: Option<Broken>) -> GlobalWorld {
        let mut random = Random::new(seed);
        let conditions = Conditions {
            has_failovers: random.chance(650),
            fault_rate: 5 + random.below(30),
            rpo: random.chance(500).then(|| random.millis(100, 600)),
            retained_bytes: random.below(40) * FLUSH_BYTES,
            held_bytes_max: random.below(60) * FLUSH_BYTES,
        };
        let has_shares = broken != Some(Broken::EpochInTwoRegions);
        GlobalWorld {
            regions: RegionId::ALL.map(|id| Region::new(id, has_shares, &mut random)).into(),
            network: Network::new(random.fork()),
            random,
            broken,
            conditions,
            now: Duration::ZERO,
            instances: Vec::new(),
            ledger: Ledger::default(),
            report: GlobalReport::default(),
            pages_count: 0,
        }
    }

    pub(crate) fn run(mut self) -> Result<Report, (Duration, Violation)> {
        self.run_to_convergence().map_err(|violation| (self.now, violation))?;
        let events = self.regions.iter().map(|region| region.storage.requests_count).sum();
        Ok(Report {
            steps: self.now.div_duration_f64(STEP) as u64,
            events,
            flushes: self.ledger.durable_count(),
            pages: self.pages_count,
            global: self.report,
            history: self.random.below(u64::MAX) ^ events,
            ..Report::default()
        })
    }

    fn run_to_convergence(&mut self) -> Result<(), Violation> {
        self.start_first_writer()?;
        loop {
            self.step()?;
            if REST_FROM <= self.now {
                match self.obstacle() {
                    None => return self.check_end(),
                    Some(why) if END_LATEST <= self.now => return Err(Promise::RegionsConverge.broken(why)),
                    Some(_) => {}
                }
            }
        }
    }

    fn step(&mut self) -> Result<(), Violation> {
        self.now += STEP;
        if (FAULTS_FROM..CALM_FROM).contains(&self.now) {
            self.inject_fault()?;
            self.give_order();
        }
        for id in RegionId::ALL {
            self.regions[id].step(self.now, &mut self.random);
            if self.holder(id).is_none() && self.regions[id].down_until <= self.now && self.random.chance(300) {
                self.start_instance(id)?;
            }
        }
        for mut instance in std::mem::take(&mut self.instances) {
            if instance.paused_until <= self.now {
                self.step_instance(&mut instance)?;
            }
            self.instances
                .extend(Some(instance).filter(|instance| !instance.has_ended));
        }
        Ok(())
    }

    /// The instance with a region's latest epoch.
    fn holder(&self, id: RegionId) -> Option<&Instance> {
        let is_holder = |instance: &&Instance| (instance.region, instance.epoch) == (id, self.regions[id].epoch);
        self.instances.iter().find(is_holder)
    }
}
