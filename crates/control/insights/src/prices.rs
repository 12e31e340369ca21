//! The price file, and the cost of metered usage.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use cluster_records::layout::{Layout, write_atomically};
use control_api::error;
use control_api::insights::{Cost, Usage};
use control_api::parameters::InstanceClass;
use serde::Deserialize;

use crate::config::HOUR;
use crate::meter::DEFAULT_CLASS;

const DEFAULTS: &str = include_str!("prices.json");
const MONTH_HOURS: f64 = 730.0;
const GIB: f64 = (1u64 << 30) as f64;
/// Keeps every product of a price and a quantity finite.
const PRICE_MAX: f64 = 1e12;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Prices {
    pub currency: String,
    /// By instance class.
    instance_hour: BTreeMap<String, f64>,
    /// For the classes that are not listed.
    memory_gib_hour: f64,
    /// A file of an earlier version lacks it.
    #[serde(default = "default_acu_hour")]
    acu_hour: f64,
    pub standard: Rates,
    pub io_optimized: Rates,
}

/// The prices of one storage configuration.
#[derive(Clone, Copy, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Rates {
    instance_factor: f64,
    storage_gib_month: f64,
    million_ios: f64,
}

fn default_acu_hour() -> f64 {
    0.12
}

pub(crate) fn file(home: &Layout) -> PathBuf {
    home.directory().join("prices.json")
}

/// Writes the defaults, unless the file exists.
pub(crate) fn create_file(home: &Layout) -> Result<()> {
    if !file(home).try_exists()? {
        write_atomically(&file(home), DEFAULTS.as_bytes())?;
    }
    Ok(())
}

impl Prices {
    pub fn load(home: &Layout) -> Result<Prices> {
        let path = file(home);
        let text = match std::fs::read_to_string(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => DEFAULTS.to_owned(),
            text => text.with_context(|| format!("read {}", path.display()))?,
        };
        Prices::parse(&text).map_err(|reason| {
            error!(InvalidConfiguration, "{}: {reason}", path.display(); "correct the file, or delete it to use the default prices").into()
        })
    }

    fn parse(text: &str) -> Result<Prices> {
        let prices: Prices = serde_json::from_str(text.trim_start_matches('\u{feff}'))?;
        ensure!(
            prices.instance_hour.contains_key(DEFAULT_CLASS),
            "instance_hour has no price for {DEFAULT_CLASS:?}"
        );
        for class in prices.instance_hour.keys() {
            ensure!(
                class == DEFAULT_CLASS || InstanceClass::named(class).is_some(),
                "{class:?} is not an instance class"
            );
        }
        let rates = [prices.standard, prices.io_optimized]
            .map(|rates| [rates.instance_factor, rates.storage_gib_month, rates.million_ios]);
        for price in prices
            .instance_hour
            .values()
            .chain(rates.as_flattened())
            .chain([&prices.memory_gib_hour, &prices.acu_hour])
        {
            ensure!(
                (0.0..=PRICE_MAX).contains(price),
                "a price must be between 0 and {PRICE_MAX}"
            );
        }
        Ok(prices)
    }

    pub fn cost(&self, rates: Rates, usage: &Usage) -> Cost {
        let listed = usage
            .instance_hours
            .iter()
            .fold(0.0, |sum, (class, hours)| sum + hours * self.hourly(class));
        let months = usage.hours / MONTH_HOURS;
        let instances = listed * rates.instance_factor;
        let serverless = usage.acu_seconds / HOUR as f64 * self.acu_hour * rates.instance_factor;
        let storage = usage.storage_bytes as f64 / GIB * months * rates.storage_gib_month;
        let io = rates.io(usage.read_ios + usage.write_ios);
        let total = instances + serverless + storage + io;
        Cost {
            instances,
            serverless,
            storage,
            io,
            total,
            monthly: if 0.0 < months { total / months } else { 0.0 },
        }
    }

    fn hourly(&self, class: &str) -> f64 {
        let by_memory = || Some(InstanceClass::named(class)?.memory_bytes as f64 / GIB * self.memory_gib_hour);
        self.instance_hour
            .get(class)
            .copied()
            .or_else(by_memory)
            .unwrap_or(self.instance_hour[DEFAULT_CLASS])
    }
}

impl Rates {
    pub fn io(self, count: u64) -> f64 {
        count as f64 / 1e6 * self.million_ios
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn half_a_month_is_priced_in_both_configurations() -> Result<()> {
        let prices = Prices::parse(DEFAULTS)?;
        let usage = Usage {
            hours: 365.0,
            instance_hours: [("db.r6g.xlarge".to_owned(), 100.0)].into(),
            acu_seconds: 1000.0 * 3600.0,
            storage_bytes: 400 << 30,
            read_ios: 900_000_000,
            write_ios: 100_000_000,
        };
        let cents = |rates| {
            let cost = prices.cost(rates, &usage);
            [cost.instances, cost.serverless, cost.storage, cost.io, cost.monthly]
                .map(|amount| (amount * 100.0).round() as u64)
        };
        assert_eq!(cents(prices.standard), [5200, 12000, 2000, 20000, 78400]);
        assert_eq!(cents(prices.io_optimized), [6760, 15600, 4500, 0, 53720]);
        Ok(())
    }

    #[test]
    fn a_file_without_the_price_of_capacity_gets_the_default() -> Result<()> {
        let earlier = String::from_iter(DEFAULTS.lines().filter(|line| !line.contains("acu_hour")));
        assert_eq!(Prices::parse(&earlier)?.acu_hour, Prices::parse(DEFAULTS)?.acu_hour);
        Ok(())
    }

    #[test]
    fn mistakes_in_the_file_are_refused() {
        for (right, wrong) in [
            ("0.20", "-1"),
            ("0.20", "1e300"),
            ("default", "db.t3.small"),
            ("0.12", "-1"),
            ("r6g", "r6"),
            ("_ios", ""),
        ] {
            assert!(Prices::parse(&DEFAULTS.replace(right, wrong)).is_err(), "{wrong}");
        }
    }
}
