//! The Aurora capacity unit.

use std::fmt;
use std::iter::Sum;
use std::ops::Add;

use serde::{Deserialize, Serialize};

use crate::error::{Error, ErrorCode};

const STEP_BYTES: u64 = 1 << 30;

/// An amount of capacity, in steps of 0.5 ACU. One ACU is 2 GiB of memory. In JSON it is a number, such as `2.5`.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(try_from = "f64", into = "f64")]
pub struct Acu(u32);

impl Acu {
    /// The capacity of a paused instance.
    pub const ZERO: Acu = Acu(0);
    /// The least capacity of a running instance, and the size of a step.
    pub const MIN: Acu = Acu(1);
    /// The greatest capacity of one instance.
    pub const MAX: Acu = Acu(256);

    /// This many steps of 0.5 ACU.
    pub const fn from_steps(steps: u32) -> Acu {
        Acu(steps)
    }

    /// The greatest capacity that fits into this much memory.
    pub fn within(bytes: u64) -> Acu {
        Acu(u32::try_from(bytes / STEP_BYTES).unwrap_or(u32::MAX))
    }

    /// The least capacity that has this much memory.
    pub fn covering(bytes: u64) -> Acu {
        Acu::within(bytes.saturating_add(STEP_BYTES - 1))
    }

    /// The number of steps of 0.5 ACU.
    pub const fn steps(self) -> u32 {
        self.0
    }

    /// Its memory.
    pub fn bytes(self) -> u64 {
        u64::from(self.0) * STEP_BYTES
    }

    /// The difference, or zero if `other` is greater.
    #[must_use]
    pub fn saturating_sub(self, other: Acu) -> Acu {
        Acu(self.0.saturating_sub(other.0))
    }
}

impl Add for Acu {
    type Output = Acu;

    fn add(self, other: Acu) -> Acu {
        Acu(self.0.saturating_add(other.0))
    }
}

impl Sum for Acu {
    fn sum<I: Iterator<Item = Acu>>(all: I) -> Acu {
        all.fold(Acu::ZERO, Add::add)
    }
}

impl TryFrom<f64> for Acu {
    type Error = Error;

    fn try_from(units: f64) -> Result<Acu, Error> {
        let acu = Acu((2.0 * units) as u32);
        match f64::from(acu) == units {
            true => Ok(acu),
            false => Err(Error::new(
                ErrorCode::InvalidArgument,
                format!(
                    "{units} ACU is not a capacity, which is {} to {} ACU in steps of 0.5",
                    Acu::MIN,
                    Acu::MAX
                ),
            )),
        }
    }
}

impl From<Acu> for f64 {
    fn from(acu: Acu) -> f64 {
        f64::from(acu.0) / 2.0
    }
}

impl fmt::Display for Acu {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        f64::from(*self).fmt(out)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_multiples_of_a_half_are_capacities() {
        assert_eq!(Acu::try_from(2.5).unwrap().bytes(), 5 << 30);
        for units in [0.3, -0.5, 1e30, f64::NAN, f64::INFINITY] {
            assert!(Acu::try_from(units).is_err(), "{units}");
        }
    }
}
