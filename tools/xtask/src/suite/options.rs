//! What a run of the tests was asked for.

use std::time::Duration;

use anyhow::{Context, Result, bail};

use super::areas::Area;

/// The repetitions and data sizes of the long tests.
#[derive(Clone, Copy, PartialEq, PartialOrd, Debug)]
pub enum Scale {
    Small,
    Full,
}

impl Scale {
    pub fn name(self) -> &'static str {
        match self {
            Scale::Small => "small",
            Scale::Full => "full",
        }
    }

    pub fn named(name: &str) -> Result<Scale> {
        let scale = [Scale::Small, Scale::Full]
            .into_iter()
            .find(|scale| name.eq_ignore_ascii_case(scale.name()));
        scale.with_context(|| format!("there is no scale {name:?}; choose small or full"))
    }
}

/// Which form of the tests runs.
#[derive(Clone, Copy, PartialEq)]
pub enum Tier {
    /// The main scenarios of each area, with a fixed seed and no time limits.
    Gate,
    /// All scenarios, with a fresh seed and their time limits.
    Long(Scale),
}

impl Tier {
    pub fn scale(self) -> Scale {
        match self {
            Tier::Gate => Scale::Small,
            Tier::Long(scale) => scale,
        }
    }

    pub fn command(self) -> String {
        match self {
            Tier::Gate => "make test".to_owned(),
            Tier::Long(scale) => format!("make test-long SCALE={}", scale.name()),
        }
    }
}

/// The options of `test` and `test-long`.
pub struct Options {
    pub tier: Tier,
    pub area: Option<&'static Area>,
    /// A test is wanted if its name contains one of these texts, or if there is none.
    pub filters: Vec<String>,
    /// No job starts after this time.
    pub budget: Option<Duration>,
    /// Whether an unfinished pass is abandoned for a new one.
    pub restarts: bool,
}

impl Options {
    pub fn parse(tier: Tier, words: &[&str]) -> Result<Options> {
        let mut options = Options {
            tier,
            area: None,
            filters: Vec::new(),
            budget: None,
            restarts: false,
        };
        let mut words = words.iter().copied();
        while let Some(option) = words.next() {
            let mut value = || words.next().with_context(|| format!("{option} needs a value"));
            match option {
                "--area" => options.area = Some(Area::named(value()?)?),
                "--test" => options
                    .filters
                    .extend(value()?.split_terminator(',').map(str::to_owned)),
                "--scale" | "--minutes" | "--restart" if tier == Tier::Gate => bail!("only test-long takes {option}"),
                "--scale" => options.tier = Tier::Long(Scale::named(value()?)?),
                "--minutes" => {
                    let minutes: u32 = value()?.parse().context("--minutes takes a whole number")?;
                    options.budget = Some(Duration::from_secs(60) * minutes);
                }
                "--restart" => options.restarts = true,
                _ => bail!("there is no option {option}; `cargo xtask` lists them"),
            }
        }
        Ok(options)
    }

    pub fn is_everything(&self) -> bool {
        self.area.is_none() && self.filters.is_empty()
    }

    pub fn matches(&self, name: &str) -> bool {
        self.filters.is_empty() || self.filters.iter().any(|filter| name.contains(filter))
    }
}
