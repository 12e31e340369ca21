//! Each state machine against answers written by hand. Whole histories run in `sim`.

mod abandoned;
mod gathering;
mod groups;
mod heat;
mod holder;
mod marks;
mod membership;
mod opening;
mod opening_groups;
mod outright;
mod placement;
mod shipper;
mod tails;
