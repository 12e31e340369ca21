//! Backtrack and clones.

mod backtracks;
mod clock;
mod clones;
