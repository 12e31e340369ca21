//! A ring file: a fixed number of rows, one for each second or minute. docs/internals/formats/metric-history.md has the layout.
//!
//! Nothing is synced. Each row has its time and a checksum, so a row that is torn, unwritten or from an earlier lap is ignored.

use std::fs::File;
use std::io::{self, ErrorKind};
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::time::Duration;

use control_api::monitoring::Metric;

use crate::config::{MINUTES_RETENTION, SECONDS_RETENTION};
use crate::summary::Summary;

const MAGIC: &[u8; 8] = b"BORMETR1";
const HEADER_BYTES: usize = 20;
const COLUMNS_COUNT: usize = 56;
const CELL_BYTES: usize = 13;
const CELLS_OFFSET: usize = 9;
const ROW_BYTES: usize = CELLS_OFFSET + COLUMNS_COUNT * CELL_BYTES + 4;
const ROWS_PER_READ: i64 = 128;
const _: () = assert!(Metric::ALL.len() <= COLUMNS_COUNT);

/// The length of time that a row covers.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Resolution {
    Seconds,
    Minutes,
}

/// What was measured of one instance or host in one second.
#[derive(Default)]
pub(crate) struct Sample {
    pub(crate) is_reader: bool,
    /// The seconds before it that it also stands for. Without this weight, averages would leave out most of a pause.
    pub(crate) skipped_seconds: u8,
    pub(crate) values: Vec<(Metric, f32)>,
}

/// A row whose checksum and time are correct.
pub(crate) struct Row<'a>(&'a [u8]);

struct Ring {
    file: File,
    resolution: Resolution,
    /// The number of the step that was first written to slot 0. The file therefore grows from its beginning.
    origin: i64,
}

impl Resolution {
    pub(crate) const ALL: [Resolution; 2] = [Resolution::Seconds, Resolution::Minutes];

    /// The coarsest one that can be summarized into such periods.
    pub(crate) fn for_period(seconds: u32) -> Resolution {
        if seconds.is_multiple_of(60) {
            Resolution::Minutes
        } else {
            Resolution::Seconds
        }
    }

    pub(crate) fn extension(self) -> &'static str {
        match self {
            Resolution::Seconds => "seconds",
            Resolution::Minutes => "minutes",
        }
    }

    pub(crate) fn retention(self) -> Duration {
        match self {
            Resolution::Seconds => SECONDS_RETENTION,
            Resolution::Minutes => MINUTES_RETENTION,
        }
    }

    /// The beginning of the row that covers a time.
    pub(crate) fn floor(self, time: i64) -> i64 {
        self.step_of(time) * self.step_seconds()
    }

    /// The times that have rows at present.
    pub(crate) fn retained(self, now: i64) -> Range<i64> {
        self.floor(now) - (self.rows_count() - 1) * self.step_seconds()..now + 1
    }

    fn step_seconds(self) -> i64 {
        match self {
            Resolution::Seconds => 1,
            Resolution::Minutes => 60,
        }
    }

    fn step_of(self, time: i64) -> i64 {
        time.div_euclid(self.step_seconds())
    }

    fn rows_count(self) -> i64 {
        self.retention().as_secs() as i64 / self.step_seconds()
    }
}

impl Sample {
    /// Adds a value, unless it is unknown. A ratio of nothing is unknown too.
    pub(crate) fn set(&mut self, metric: Metric, value: Option<f64>) {
        let value = value.map(|value| value as f32).filter(|value| value.is_finite());
        self.values.extend(value.map(|value| (metric, value)));
    }
}

impl<'a> Row<'a> {
    fn checked(bytes: &'a [u8], time: i64) -> Option<Row<'a>> {
        (bytes.starts_with(&time.to_le_bytes()) && is_sealed(bytes)).then_some(Row(bytes))
    }

    pub(crate) fn is_reader(&self) -> bool {
        self.0[8] == 1
    }

    pub(crate) fn get(&self, metric: Metric) -> Option<Summary> {
        let (count, numbers) = self.0[cell_of(metric)].split_first()?;
        let [sum, min, max] = std::array::from_fn(|index| f32::from_le_bytes(numbers.as_chunks().0[index]));
        (*count != 0).then_some(Summary {
            count: (*count).into(),
            sum: sum.into(),
            min,
            max,
        })
    }
}

/// Adds a sample to the row of its time. A file that is missing or has no valid header is begun again.
pub(crate) fn add(path: &Path, resolution: Resolution, time: i64, sample: &Sample) -> io::Result<()> {
    let ring = Ring::for_writing(path, resolution, time)?;
    let (offset, time) = (
        offset_of(ring.slot_of(resolution.step_of(time))),
        resolution.floor(time),
    );
    let mut row = [0; ROW_BYTES];
    ring.file.read_at(&mut row, offset)?;
    if Row::checked(&row, time).is_none() {
        row.fill(0);
        row[..8].copy_from_slice(&time.to_le_bytes());
    }
    row[8] = sample.is_reader.into();
    for &(metric, value) in &sample.values {
        let merged = Row(&row)
            .get(metric)
            .into_iter()
            .chain(std::iter::repeat_n(Summary::of(value), sample.skipped_seconds.into()))
            .fold(Summary::of(value), Summary::merge);
        // Only a clock that is set back repeatedly fills a cell.
        let Ok(count) = u8::try_from(merged.count) else {
            continue;
        };
        let cell = &mut row[cell_of(metric)];
        cell[0] = count;
        cell[1..].copy_from_slice(
            [merged.sum as f32, merged.min, merged.max]
                .map(f32::to_le_bytes)
                .as_flattened(),
        );
    }
    seal(&mut row);
    ring.file.write_all_at(&row, offset)
}

/// Visits the rows that cover a range of times, oldest first.
pub(crate) fn read(
    path: &Path,
    resolution: Resolution,
    times: Range<i64>,
    mut visit: impl FnMut(i64, Row<'_>),
) -> io::Result<()> {
    let file = match File::open(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        file => file?,
    };
    let Some(origin) = read_origin(&file)? else {
        return Ok(());
    };
    let (ring, mut buffer) = (
        Ring {
            file,
            resolution,
            origin,
        },
        Vec::new(),
    );
    let (mut step, end) = (resolution.step_of(times.start), resolution.step_of(times.end - 1) + 1);
    while step < end {
        let slot = ring.slot_of(step);
        let count = ROWS_PER_READ.min(end - step).min(resolution.rows_count() - slot);
        buffer.resize(count as usize * ROW_BYTES, 0);
        let read_bytes = ring.file.read_at(&mut buffer, offset_of(slot))?;
        for (step, bytes) in (step..).zip(buffer[..read_bytes].as_chunks::<ROW_BYTES>().0) {
            let time = step * resolution.step_seconds();
            if let Some(row) = Row::checked(bytes, time) {
                visit(time, row);
            }
        }
        step += count;
    }
    Ok(())
}

impl Ring {
    fn for_writing(path: &Path, resolution: Resolution, time: i64) -> io::Result<Ring> {
        let file = File::options()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .open(path)?;
        if let Some(origin) = read_origin(&file)? {
            return Ok(Ring {
                file,
                resolution,
                origin,
            });
        }
        let origin = resolution.step_of(time);
        let mut header = [MAGIC.as_slice(), &origin.to_le_bytes(), &[0; 4]].concat();
        seal(&mut header);
        file.write_all_at(&header, 0)?;
        Ok(Ring {
            file,
            resolution,
            origin,
        })
    }

    fn slot_of(&self, step: i64) -> i64 {
        step.wrapping_sub(self.origin).rem_euclid(self.resolution.rows_count())
    }
}

fn read_origin(file: &File) -> io::Result<Option<i64>> {
    let mut header = [0; HEADER_BYTES];
    file.read_at(&mut header, 0)?;
    Ok((header.starts_with(MAGIC) && is_sealed(&header)).then(|| i64::from_le_bytes(header.as_chunks().0[1])))
}

fn offset_of(slot: i64) -> u64 {
    (HEADER_BYTES + slot as usize * ROW_BYTES) as u64
}

fn cell_of(metric: Metric) -> Range<usize> {
    let start = CELLS_OFFSET + metric as usize * CELL_BYTES;
    start..start + CELL_BYTES
}

/// Writes the checksum into the last four bytes.
fn seal(bytes: &mut [u8]) {
    let (content, checksum) = bytes.split_at_mut(bytes.len() - 4);
    checksum.copy_from_slice(&crc32c::crc32c(content).to_le_bytes());
}

fn is_sealed(bytes: &[u8]) -> bool {
    bytes.ends_with(&crc32c::crc32c(&bytes[..bytes.len() - 4]).to_le_bytes())
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use super::*;

    struct Fixture(PathBuf, Resolution);

    impl Fixture {
        fn new(name: &str, resolution: Resolution) -> Fixture {
            Fixture(
                std::env::temp_dir().join(format!("borealis-ring-{name}-{}", std::process::id())),
                resolution,
            )
        }

        fn add(&self, times: Range<i64>) {
            for time in times {
                let mut sample = Sample::default();
                sample.set(Metric::DBLoad, Some(time as f64));
                add(&self.0, self.1, time, &sample).unwrap();
            }
        }

        fn rows(&self) -> (Vec<i64>, Vec<Summary>) {
            let mut rows = Vec::new();
            read(&self.0, self.1, 0..10_000, |time, row| {
                rows.push((time, row.get(Metric::DBLoad).unwrap()))
            })
            .unwrap();
            rows.into_iter().unzip()
        }
    }

    impl Drop for Fixture {
        fn drop(&mut self) {
            std::fs::remove_file(&self.0).unwrap();
        }
    }

    #[test]
    fn a_full_ring_overwrites_its_oldest_rows() {
        let ring = Fixture::new("full", Resolution::Seconds);
        ring.add(100..4000);
        assert_eq!(ring.rows().0, Vec::from_iter(400..4000));
        assert_eq!(ring.0.metadata().unwrap().len(), 2_667_620);
    }

    #[test]
    fn a_minute_summarizes_its_seconds() {
        let ring = Fixture::new("minute", Resolution::Minutes);
        ring.add(118..121);
        let first = Summary::of(118.0).merge(Summary::of(119.0));
        assert_eq!(ring.rows(), (vec![60, 120], vec![first, Summary::of(120.0)]));
    }

    #[test]
    fn damage_loses_only_the_damaged_rows_and_recording_continues() -> io::Result<()> {
        let ring = Fixture::new("damage", Resolution::Seconds);
        ring.add(10..14);
        let file = File::options().write(true).open(&ring.0)?;
        file.write_all_at(b"x", offset_of(1) + 50)?;
        file.set_len(offset_of(3) + 50)?;
        ring.add(14..15);
        assert_eq!(ring.rows().0, [10, 12, 14]);
        file.write_all_at(b"x", 9)?;
        ring.add(15..16);
        assert_eq!(ring.rows().0, [15]);
        Ok(())
    }

    #[test]
    fn released_metrics_keep_their_columns() {
        assert_eq!(
            [Metric::CPUUtilization as usize, Metric::BackupAvailable as usize],
            [0, 44]
        );
    }
}
