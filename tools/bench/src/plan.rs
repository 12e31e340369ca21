//! What is measured, on how much data, how often.

use std::time::Duration;

use clap::ValueEnum;

/// Figures that are measured together, and can be asked for by name.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub enum Part {
    /// `pgbench -i`: tables, rows, vacuum, primary keys.
    Load,
    /// `pgbench` select-only with 1, 8 and 32 clients.
    Select,
    /// Full scans with and without parallel workers, an index range scan, and rows by random keys.
    Scan,
    /// An index is built.
    Index,
    /// A fiftieth of the rows is updated, then VACUUM.
    Update,
    /// `pgbench` TPC-B with 8 and 32 clients.
    TpcB,
    /// sysbench's `oltp_read_write`.
    Sysbench,
    /// `pg_dump` and `pg_restore`.
    Dump,
    /// One client's commits of one row.
    Commit,
    /// Load, TPC-B and commits against stock PostgreSQL with six synchronous receivers, and with six hot standbys.
    Copies,
    /// Select-only ten seconds after `kill -9` of the writer, against before.
    Crash,
}

/// Where the data is when it is asked for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Caches {
    /// In stock PostgreSQL's default `shared_buffers`: brought there before each part. With those, ours would be the same again,
    /// and takes part once.
    Buffers,
    /// In the memory of the host: read once before the rounds.
    Host,
    /// In none: all are emptied before each measurement.
    Empty,
}

/// Data of one size, and what is measured on it.
#[derive(Clone, Debug)]
pub struct Extent {
    /// What the report calls it.
    pub title: &'static str,
    /// Where its tables are.
    pub database: &'static str,
    /// `pgbench` scale.
    pub scale: u32,
    /// Where the data is when it is asked for.
    pub caches: Caches,
    /// In the order of measuring.
    pub parts: Vec<Part>,
    /// No round but the first begins that would not be over by this time of the whole run.
    pub rounds_until: Duration,
}

impl Extent {
    /// Rows of sysbench's table: as many bytes as `pgbench` has.
    pub fn sysbench_rows(&self) -> u32 {
        self.scale * 60_000
    }
}

/// Sizes of one run.
#[derive(Clone, Debug)]
pub struct Plan {
    /// Rounds of each measurement; every system once a round, in turn.
    pub rounds: usize,
    /// Seconds of one measurement of select-only, or of commits of one row,
    pub seconds_reading: u32,
    /// and of transactions that write.
    pub seconds_writing: u32,
    /// Data beside stock PostgreSQL alone, smallest first.
    pub extents: Vec<Extent>,
    /// Data beside stock PostgreSQL with six copies.
    pub copies: Option<Extent>,
    /// Transactions of the measurement of bytes sent.
    pub sent_transactions: u32,
    /// Whether six hot standbys take part.
    pub with_standbys: bool,
    /// Whether the writer is killed.
    pub with_crash: bool,
    /// The same of killing the writer.
    pub crashes_until: Duration,
    /// From the kill to the measurement after it.
    pub after_crash: Duration,
    /// Name of the report's file; none for a run that measures nothing worth keeping.
    pub report: Option<&'static str>,
}

/// All that is measured beside stock PostgreSQL alone, in this order.
const ALONE: [Part; 8] = [
    Part::Load,
    Part::Select,
    Part::Scan,
    Part::Index,
    Part::Update,
    Part::TpcB,
    Part::Sysbench,
    Part::Dump,
];
/// What fits into half an hour where the data is ten times as large as stock's buffers,
const SHORT_HOST: [Part; 6] = [
    Part::Load,
    Part::Select,
    Part::Scan,
    Part::Index,
    Part::Update,
    Part::TpcB,
];
/// and where it is in no cache.
const SHORT_EMPTY: [Part; 2] = [Part::Select, Part::Scan];
/// Beside six copies.
const COPIES: [Part; 3] = [Part::Load, Part::TpcB, Part::Commit];

const fn minutes(count: u64) -> Duration {
    Duration::from_secs(60 * count)
}

impl Plan {
    /// About half an hour on two cores.
    pub fn short() -> Plan {
        let extent = |title, database, scale, caches, parts: &[Part], until| Extent {
            title,
            database,
            scale,
            caches,
            parts: parts.to_vec(),
            rounds_until: minutes(until),
        };
        Plan {
            rounds: 5,
            seconds_reading: 1,
            seconds_writing: 2,
            extents: vec![
                extent("in the buffers", "small", 7, Caches::Buffers, &ALONE, 6),
                extent("ten times the buffers", "large", 86, Caches::Host, &SHORT_HOST, 30),
                extent("beyond all memory", "large", 86, Caches::Empty, &SHORT_EMPTY, 39),
            ],
            copies: Some(extent("beside six copies", "copied", 15, Caches::Host, &COPIES, 48)),
            sent_transactions: 4_000,
            with_standbys: true,
            with_crash: true,
            crashes_until: minutes(32),
            after_crash: Duration::from_secs(10),
            report: Some("bench"),
        }
    }

    /// Everything on all data, with longer measurements.
    pub fn full() -> Plan {
        let mut plan = Plan::short();
        for extent in &mut plan.extents {
            extent.parts = ALONE.to_vec();
        }
        for extent in plan.extents.iter_mut().chain(&mut plan.copies) {
            extent.rounds_until = minutes(10 * 60);
        }
        Plan {
            crashes_until: minutes(10 * 60),
            rounds: 7,
            seconds_reading: 15,
            seconds_writing: 30,
            sent_transactions: 80_000,
            report: Some("bench-full"),
            ..plan
        }
    }

    /// Whether the bench itself works.
    pub fn smoke() -> Plan {
        let mut plan = Plan::short();
        for extent in plan.extents.iter_mut().chain(&mut plan.copies) {
            extent.scale = 1;
        }
        Plan {
            rounds: 1,
            seconds_writing: 1,
            sent_transactions: 800,
            after_crash: Duration::from_secs(2),
            report: None,
            ..plan
        }
    }

    /// Beside six copies alone, with all data in memory: what the disk makes of it is left out. The log of all peers has to
    /// fit, and so the standbys do not.
    pub fn on_tmpfs(self) -> Plan {
        let copies = self.copies.map(|copies| Extent {
            scale: copies.scale.min(10),
            ..copies
        });
        Plan {
            extents: Vec::new(),
            copies,
            seconds_writing: self.seconds_writing.min(5),
            sent_transactions: self.sent_transactions.min(4_000),
            with_standbys: false,
            with_crash: false,
            report: self.report.map(|_| "bench-tmpfs"),
            ..self
        }
    }

    /// With other rounds, or other data beyond the buffers; keeps no report.
    pub fn sized(mut self, rounds: Option<usize>, scale: Option<u32>) -> Plan {
        let larger = |extent: &&mut Extent| extent.caches != Caches::Buffers;
        if let Some(scale) = scale {
            for extent in self.extents.iter_mut().filter(larger) {
                extent.scale = scale;
            }
        }
        Plan {
            rounds: rounds.unwrap_or(self.rounds),
            report: None,
            ..self
        }
    }

    /// Only these parts, on all data, however long that takes; prints its report and keeps none.
    pub fn only(self, parts: &[Part]) -> Plan {
        let alone: Vec<Part> = [&ALONE[..], &[Part::Commit]].concat();
        let chosen: Vec<Part> = alone.into_iter().filter(|part| parts.contains(part)).collect();
        let with_crash = parts.contains(&Part::Crash);
        let mut extents = self.extents;
        for extent in &mut extents {
            extent.parts.clone_from(&chosen);
            extent.rounds_until = Duration::MAX;
        }
        // The writer is killed where the data is larger than stock's buffers.
        extents.retain(|extent| !chosen.is_empty() || (with_crash && extent.caches == Caches::Host));
        let copies = self.copies.filter(|_| parts.contains(&Part::Copies));
        Plan {
            extents,
            copies: copies.map(|copies| Extent {
                rounds_until: Duration::MAX,
                ..copies
            }),
            with_crash,
            crashes_until: Duration::MAX,
            report: None,
            ..self
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Caches, Part, Plan};

    #[test]
    fn a_part_that_is_asked_for_is_measured_on_all_data() {
        let plan = Plan::short().only(&[Part::Dump]);
        assert_eq!(plan.extents.len(), 3);
        assert!(plan.extents.iter().all(|extent| extent.parts == [Part::Dump]));
        assert!(plan.copies.is_none());
        assert!(!plan.with_crash);
    }

    #[test]
    fn a_crash_alone_needs_one_extent() {
        let plan = Plan::short().only(&[Part::Crash]);
        let caches: Vec<Caches> = plan.extents.iter().map(|extent| extent.caches).collect();
        assert_eq!(caches, [Caches::Host]);
        assert!(plan.with_crash);
    }
}
