//! Divides a host's memory among its running serverless instances.
//!
//! The minimums are served first, then what each instance's own load needs, and then the readers that keep their writer's size.
//! Within each of these rounds, the smallest instance grows first.
//!
//! Invariants:
//! - A running instance has at least 0.5 ACU, even if that exceeds the budget. Nothing else exceeds it.
//! - No memory stays unassigned while an instance wants more.

use control_api::scaling::Acu;

/// Readers up to this promotion tier keep the writer's size, so that they can take its load after a failover.
pub const FOLLOWING_TIER_MAX: u8 = 1;

/// What one instance asks for.
#[derive(Clone, Copy, Debug)]
pub struct Claim {
    /// The minimum of its range.
    pub minimum: Acu,
    /// What its own load needs.
    pub own: Acu,
    /// The size of the writer that it follows, or zero.
    pub followed: Acu,
    /// The most that it can use.
    pub ceiling: Acu,
}

impl Claim {
    /// What it gets on a host with enough memory.
    pub fn wanted(&self) -> Acu {
        self.minimum
            .max(self.own)
            .max(self.followed)
            .min(self.ceiling)
            .max(Acu::MIN)
    }
}

/// The capacity of each claim, in their order.
pub fn divide(budget: Acu, claims: &[Claim]) -> Vec<Acu> {
    let mut shares = vec![Acu::MIN; claims.len()];
    let mut left = budget.saturating_sub(shares.iter().copied().sum());
    let rounds: [fn(&Claim) -> Acu; 3] = [|claim| claim.minimum, |claim| claim.own, |claim| claim.followed];
    for level in rounds {
        while Acu::ZERO < left {
            let short = shares
                .iter_mut()
                .zip(claims)
                .filter(|(share, claim)| **share < level(claim).min(claim.ceiling));
            let Some(smallest) = short.map(|(share, _)| share).min() else {
                break;
            };
            (*smallest, left) = (*smallest + Acu::MIN, left.saturating_sub(Acu::MIN));
        }
    }
    check(budget, claims, &shares);
    shares
}

fn check(budget: Acu, claims: &[Claim], shares: &[Acu]) {
    let total: Acu = shares.iter().copied().sum();
    assert!(total <= budget || shares.iter().all(|share| *share == Acu::MIN));
    for (claim, share) in claims.iter().zip(shares) {
        assert!(*share <= claim.wanted());
        assert!(*share == claim.wanted() || budget <= total);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn minimums_come_before_load_and_load_before_following() {
        let claims = [[6, 6, 0, 99], [1, 20, 0, 99], [1, 20, 0, 4], [1, 1, 20, 99]].map(|steps| {
            let [minimum, own, followed, ceiling] = steps.map(Acu::from_steps);
            Claim {
                minimum,
                own,
                followed,
                ceiling,
            }
        });
        for (budget, expected) in [
            (0, [1, 1, 1, 1]),
            (8, [5, 1, 1, 1]),
            (13, [6, 3, 3, 1]),
            (25, [6, 14, 4, 1]),
            (35, [6, 20, 4, 5]),
            (99, [6, 20, 4, 20]),
        ] {
            assert_eq!(divide(Acu::from_steps(budget), &claims), expected.map(Acu::from_steps));
        }
    }
}
