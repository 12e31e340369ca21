//! A data directory on which a standby opens at any record's end, without a checkpoint of the writer's.
//!
//! The standby never reads the real log below its starting point. So the bootstrap data directory puts a preamble there, which ends exactly
//! at that point: a checkpoint, and records that tell the running transactions. It stays in this directory, and never reaches the volume.

use pg_wal::{Checkpoint, PageWriter, RECORD_HEADER_BYTES, WAL_PAGE_BYTES, link_record, record_start, start_before};
use units::Lsn;

use crate::build::{BootstrapDirectory, BootstrapInputs, BuildError, LastRecord, cut_into_files, page_header};

impl BootstrapDirectory {
    /// Makes a standby's, as of the marks. `running` and `oldest_running` come from [`pg_wal::RunningTransactions`]. The first record
    /// that the standby gets has to be linked to [`BootstrapDirectory::last`].
    pub fn of_standby(
        inputs: BootstrapInputs,
        running: Vec<Vec<u8>>,
        oldest_running: u32,
    ) -> Result<BootstrapDirectory, BuildError> {
        let (marks, file_bytes) = (&inputs.marks, inputs.control.wal_file_bytes());
        let major = inputs.control.major();
        let unfit = BuildError::Preamble(marks.end);
        if running.iter().any(|record| record.len() < RECORD_HEADER_BYTES) {
            return Err(unfit);
        }
        let checkpoint_at = |start| Checkpoint {
            oldest_active_transaction: oldest_running,
            ..marks.shutdown_checkpoint(major, start, inputs.time)
        };
        let lengths = running
            .iter()
            .map(Vec::len)
            .chain([checkpoint_at(Lsn::ZERO).online_record().len()]);
        let bytes: usize = lengths.map(|length| length.next_multiple_of(8)).sum();
        let first = start_before(marks.end, bytes as u64, file_bytes).ok_or(unfit.clone())?;
        let checkpoint = checkpoint_at(first);

        let system = inputs.control.system_identifier();
        let mut writer = PageWriter::new(major, first, checkpoint.timeline, system, file_bytes, &[]);
        let mut last = LastRecord {
            start: Lsn::ZERO,
            end: first,
            bytes: Vec::new(),
        };
        for mut bytes in [checkpoint.online_record()].into_iter().chain(running) {
            link_record(&mut bytes, last.start);
            let start = record_start(last.end, file_bytes);
            writer.append(start, &bytes).map_err(|_| unfit.clone())?;
            last = LastRecord {
                start,
                end: writer.end(),
                bytes,
            };
        }
        if last.end != marks.end {
            return Err(unfit);
        }
        let page_start = first.raw() - first.raw() % WAL_PAGE_BYTES;
        let mut log = page_header(&inputs, page_start);
        log.resize((first.raw() - page_start) as usize, 0);
        log.extend(writer.into_bytes());

        let control = inputs.control.standby_at(&checkpoint, &marks.parameters, marks.end);
        let mut bootstrap =
            BootstrapDirectory::around(&inputs, control, cut_into_files(&inputs, page_start, &log), last);
        bootstrap.files.insert(0, ("standby.signal".to_owned(), Vec::new()));
        Ok(bootstrap)
    }
}
