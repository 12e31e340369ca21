//! A ring file: a fixed number of rows, one for each second or minute. docs/internals/formats/metric-history.md has the layout.
//!
//! Nothing is synced. Each row has its time and a checksum, so a row that is torn, unwritten or from an earlier lap is ignored.
//! A file has one section of rows for each 56 metrics, so releases with different numbers of metrics read and write the same files.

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
const SECTION_COLUMNS: usize = 56;
const CELL_BYTES: usize = 13;
const CELLS_OFFSET: usize = 9;
const ROW_BYTES: usize = CELLS_OFFSET + SECTION_COLUMNS * CELL_BYTES + 4;
const ROWS_PER_READ: i64 = 128;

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

/// The parts of a row in all sections. The first is present, and each other one if its checksum and time are correct.
pub(crate) struct Row<'a>(&'a [Option<&'a [u8]>]);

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

impl Row<'_> {
    pub(crate) fn is_reader(&self) -> bool {
        self.0[0].is_some_and(|first| first[8] == 1)
    }

    pub(crate) fn get(&self, metric: Metric) -> Option<Summary> {
        self.column(metric as usize)
    }

    fn column(&self, column: usize) -> Option<Summary> {
        let (count, numbers) = self.0[column / SECTION_COLUMNS]?[cell_of(column)].split_first()?;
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
    let values = Vec::from_iter(sample.values.iter().map(|&(metric, value)| (metric as usize, value)));
    let ring = Ring::for_writing(path, resolution, time)?;
    // A file has a further section only if it has one of that section's metrics.
    let is_used = |section: &usize| *section == 0 || values.iter().any(|(at, _)| at / SECTION_COLUMNS == *section);
    let mut used = sections(Metric::ALL.len()).filter(is_used);
    used.try_for_each(|section| add_to_section(&ring, section, time, sample, &values))
}

/// `values` are those of the sample, by their columns.
fn add_to_section(ring: &Ring, section: usize, time: i64, sample: &Sample, values: &[(usize, f32)]) -> io::Result<()> {
    let offset = ring.offset_in(section, ring.slot_of(ring.resolution.step_of(time)));
    let time = ring.resolution.floor(time);
    let mut row = [0; ROW_BYTES];
    ring.file.read_at(&mut row, offset)?;
    if !is_row_of(&row, time) {
        row.fill(0);
        row[..8].copy_from_slice(&time.to_le_bytes());
    }
    row[8] = sample.is_reader.into();
    for &(column, value) in values.iter().filter(|(column, _)| column / SECTION_COLUMNS == section) {
        let merged = Row(&[Some(&row)])
            .column(column % SECTION_COLUMNS)
            .into_iter()
            .chain(std::iter::repeat_n(Summary::of(value), sample.skipped_seconds.into()))
            .fold(Summary::of(value), Summary::merge);
        // Only a clock that is set back repeatedly fills a cell.
        let Ok(count) = u8::try_from(merged.count) else {
            continue;
        };
        let cell = &mut row[cell_of(column)];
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
    visit: impl FnMut(i64, Row<'_>),
) -> io::Result<()> {
    read_columns(Metric::ALL.len(), path, resolution, times, visit)
}

fn read_columns(
    columns_count: usize,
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
    let ring = Ring {
        file,
        resolution,
        origin,
    };
    let (mut step, end) = (resolution.step_of(times.start), resolution.step_of(times.end - 1) + 1);
    while step < end {
        let slot = ring.slot_of(step);
        let count = ROWS_PER_READ.min(end - step).min(resolution.rows_count() - slot);
        let read = |section| {
            let mut rows = vec![[0; ROW_BYTES]; count as usize];
            ring.file
                .read_at(rows.as_flattened_mut(), ring.offset_in(section, slot))
                .map(|_| rows)
        };
        let sections = io::Result::<Vec<_>>::from_iter(sections(columns_count).map(read))?;
        for (index, step) in (step..step + count).enumerate() {
            let time = step * resolution.step_seconds();
            let parts = Vec::from_iter(
                sections
                    .iter()
                    .map(|rows| Some(&rows[index][..]).filter(|row| is_row_of(row, time))),
            );
            if parts[0].is_some() {
                visit(time, Row(&parts));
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

    fn offset_in(&self, section: usize, slot: i64) -> u64 {
        offset_of(section as i64 * self.resolution.rows_count() + slot)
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

fn sections(columns_count: usize) -> Range<usize> {
    0..columns_count.div_ceil(SECTION_COLUMNS)
}

fn is_row_of(bytes: &[u8], time: i64) -> bool {
    bytes.starts_with(&time.to_le_bytes()) && is_sealed(bytes)
}

fn cell_of(column: usize) -> Range<usize> {
    let start = CELLS_OFFSET + column % SECTION_COLUMNS * CELL_BYTES;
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
    fn further_metrics_extend_an_existing_file() -> io::Result<()> {
        let (fixture, first, mut rows) = (
            Fixture::new("wide", Resolution::Seconds),
            Metric::DBLoad as usize,
            Vec::new(),
        );
        fixture.add(10..11);
        let ring = Ring::for_writing(&fixture.0, fixture.1, 11)?;
        for section in sections(200) {
            add_to_section(&ring, section, 11, &Sample::default(), &[(first, 11.0), (199, 7.0)])?;
        }
        read_columns(200, &fixture.0, fixture.1, 0..20, |_, row| {
            rows.push([first, 143, 199].map(|column| Some(row.column(column)?.max)))
        })?;
        assert_eq!(rows, [[Some(10.0), None, None], [Some(11.0), None, Some(7.0)]]);
        assert_eq!(fixture.rows().0, [10, 11]);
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
