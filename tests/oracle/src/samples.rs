//! Picks one record of each form from a run, so that `pg-redo` can test a version whose server is not installed.
//!
//! A file of samples is compressed with Zstandard. Each sample consists of the record's LSN (8 bytes), the record with its after-images,
//! and the earlier version of each page that it refers to.

use std::collections::BTreeMap;
use std::io::Write;
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use pg_wal::DecodedRecord;
use pg_wal::data::heap::HeapRecord;
use pg_wal::resource_manager::{HEAP2, TRANSACTION, XLOG};
use units::{Lsn, PAGE_BYTES};

use crate::state::ClusterState;

/// The resource manager, the operation, the flags that select a layout, and the IDs of the block references as bits.
type Form = (u8, u8, u32, u64);

/// The shortest record of each form: its cost, and the sample.
#[derive(Default)]
pub struct Samples(BTreeMap<Form, (usize, Vec<u8>)>);

impl Samples {
    /// Considers a record that has not been applied to `state` yet.
    pub(crate) fn note(&mut self, record: &DecodedRecord<'_>, bytes: &[u8], end: Lsn, state: &ClusterState) {
        let form = form_of(record);
        // An image that redo applies would hide the change.
        let shows_changes = record
            .blocks()
            .all(|block| block.image.is_some_and(|image| !image.apply));
        let cost = bytes.len() + if shows_changes { 0 } else { 1 << 30 };
        if self.0.get(&form).is_some_and(|(known, _)| *known <= cost) {
            return;
        }
        let mut sample = [&end.raw().to_le_bytes(), bytes].concat();
        for block in record.blocks() {
            let before = state.pages.get(&block.key).filter(|_| !block.from_nothing());
            sample.extend_from_slice(before.map_or(&[0; PAGE_BYTES], |page| page.bytes()));
        }
        self.0.insert(form, (cost, sample));
    }

    /// Adds the forms that only another run has.
    pub(crate) fn add(&mut self, other: Samples) {
        for (form, sample) in other.0 {
            self.0.entry(form).or_insert(sample);
        }
    }

    /// Writes the file with the program `zstd`.
    pub fn write(&self, path: &Path) -> Result<()> {
        let mut zstd = Command::new("zstd");
        zstd.args(["-19", "-q", "-f", "-o"]).arg(path).stdin(Stdio::piped());
        let mut zstd = zstd.spawn().context("start zstd")?;
        let input = zstd.stdin.as_mut().context("the input of zstd")?;
        self.0.values().try_for_each(|(_, sample)| input.write_all(sample))?;
        ensure!(zstd.wait()?.success(), "zstd could not write {}", path.display());
        Ok(())
    }
}

fn form_of(record: &DecodedRecord<'_>) -> Form {
    const HAS_INFO: u8 = 0x80;
    let (manager, operation) = (record.header.resource_manager, record.operation());
    let flags = match (manager, record.data) {
        // Whether it drops statistics.
        (TRANSACTION, data) if operation & HAS_INFO != 0 => data.get(9).copied().unwrap_or(0).into(),
        (HEAP2, _) if matches!(HeapRecord::decode(record), Ok(HeapRecord::Prune)) => pruning_flags(record),
        _ => 0,
    };
    // The number of images and of split or deleted pages makes no new form.
    let is_list = |block: &pg_wal::BlockReference<'_>| manager == XLOG || block.will_init;
    let ids = record.blocks().filter(|block| !is_list(block));
    (manager, operation, flags, ids.map(|block| 1 << block.id).sum())
}

/// Which of its lists are empty.
fn pruning_flags(record: &DecodedRecord<'_>) -> u32 {
    let block = record.block(0).map_or(&[][..], |block| block.data);
    let pruning = pg_wal::version::Pruning::decode(record.header.major, record.operation(), record.data, block);
    pruning.map_or(0, |mut pruning| {
        let freezes = matches!(pruning.next_plan(), Ok(Some(_)));
        let lists = [pruning.redirected, pruning.dead, pruning.unused];
        lists.iter().fold(freezes.into(), |flags, list| {
            flags << 1 | u32::from(list.iter().len() == 0)
        })
    })
}
