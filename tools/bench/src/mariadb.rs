//! How soon MariaDB commits again after a crash, and how fast its redo is.

pub mod readers;
mod redo;
pub mod sessions;
pub mod starts;

use anyhow::Result;
use clap::{Args, ValueEnum};

use crate::machine::Machine;
use crate::tables::table;

/// How much.
#[derive(Args)]
pub struct Sizes {
    /// Only this part.
    #[arg(long)]
    only: Option<Part>,
    /// Of each measurement.
    #[arg(long, default_value_t = 5)]
    rounds: usize,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Part {
    Starts,
    Redo,
}

/// Measures, and publishes the report.
pub fn run(sizes: &Sizes) -> Result<()> {
    let (machine, mut text) = (Machine::observe()?, String::new());
    if sizes.only != Some(Part::Redo) {
        let head = ["from `kill -9` of `mariadbd` to the next commit", "seconds"].map(str::to_owned);
        table(&mut text, &head, &starts::rows(sizes.rounds)?)?;
    }
    if sizes.only != Some(Part::Starts) {
        let millions = redo::changes_a_second()? / 1e6;
        text += &format!("\nOne core redoes {millions:.1} million changes of pages a second.\n");
    }
    machine.publish("MariaDB's restarts and redo", &text)
}
