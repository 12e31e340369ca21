//! The samples of a run, in memory and in `samples.csv`.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Write;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use anyhow::{Context, Result};

/// The bytes of one MiB, the unit of all sizes.
pub const MIB: f64 = 1_048_576.0;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Metric {
    /// Anonymous memory, in which a page that processes share counts once.
    Memory,
    SharedMemory,
    Descriptors,
    Disk,
    P99,
    Errors,
    Wal,
}

/// What one curve measures.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Series {
    pub metric: Metric,
    /// A host, `clients` or `cluster`.
    pub place: String,
    /// A daemon, a folder or a workload.
    pub subject: String,
    /// When the process has started, in clock ticks. A restart therefore begins another series.
    pub start_ticks: Option<u64>,
    pub allowance: Allowance,
}

/// The reason for which a series may grow, and how far.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Allowance {
    None,
    UpTo { mib: u32, reason: &'static str },
    PerHour { mib: u32, reason: &'static str },
    Unlimited { reason: &'static str },
}

#[derive(Clone, Copy, Debug)]
pub struct Point {
    pub time: Duration,
    pub value: f64,
}

pub type Curves = BTreeMap<Series, Vec<Point>>;

/// A handle that the sampler and the report share.
#[derive(Clone)]
pub struct Samples(Arc<Mutex<(File, Curves)>>);

impl Metric {
    /// Its name in the CSV file.
    fn name(self) -> &'static str {
        match self {
            Metric::Memory => "memory_mib",
            Metric::SharedMemory => "shared_memory_mib",
            Metric::Descriptors => "descriptors",
            Metric::Disk => "disk_mib",
            Metric::P99 => "p99_ms",
            Metric::Errors => "errors_total",
            Metric::Wal => "wal_mib",
        }
    }

    pub fn title(self) -> &'static str {
        match self {
            Metric::Memory => "Private memory (MiB)",
            Metric::SharedMemory => "Shared memory (MiB)",
            Metric::Descriptors => "File descriptors",
            Metric::Disk => "Disk use (MiB)",
            Metric::P99 => "p99 latency (ms)",
            Metric::Errors => "Errors so far",
            Metric::Wal => "WAL position (MiB)",
        }
    }
}

impl Series {
    /// One that belongs to no process, and may not grow.
    pub fn new(metric: Metric, place: &str, subject: &str) -> Series {
        Series {
            metric,
            place: place.to_owned(),
            subject: subject.to_owned(),
            start_ticks: None,
            allowance: Allowance::None,
        }
    }

    pub fn allowing(self, allowance: Allowance) -> Series {
        Series { allowance, ..self }
    }
}

impl Samples {
    /// Writes the header of the CSV file.
    pub fn start(mut file: File) -> Result<Samples> {
        writeln!(file, "seconds,metric,place,subject,process_start_ticks,value")?;
        Ok(Samples(Arc::new(Mutex::new((file, Curves::new())))))
    }

    fn locked(&self) -> MutexGuard<'_, (File, Curves)> {
        self.0.lock().expect("no thread panics while it holds the samples")
    }

    /// Writes the values to the file at once.
    pub fn add(&self, time: Duration, values: Vec<(Series, f64)>) -> Result<()> {
        let (file, curves) = &mut *self.locked();
        let mut lines = String::new();
        for (series, value) in values {
            let (metric, Series { place, subject, .. }) = (series.metric.name(), &series);
            let start = series.start_ticks.map_or(String::new(), |ticks| ticks.to_string());
            lines += &format!("{},{metric},{place},{subject},{start},{value:.2}\n", time.as_secs());
            curves.entry(series).or_default().push(Point { time, value });
        }
        file.write_all(lines.as_bytes()).context("write the samples")
    }

    pub fn curves(&self) -> Curves {
        self.locked().1.clone()
    }
}
