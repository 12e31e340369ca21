//! Backtrack and clones.

mod backtracks;
mod clock;
mod clones;
mod first_starts;
