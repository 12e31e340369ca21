//! Each state machine against answers written by hand. Whole histories run in `sim`.

mod abandoned;
mod commit_delay;
mod gathering;
mod groups;
mod holder;
mod hosts;
mod marks;
mod membership;
mod outright;
mod placement;
mod rebalancing;
mod recovery;
mod recovery_groups;
mod replication;
mod shipper;
mod tails;
mod transfer;
