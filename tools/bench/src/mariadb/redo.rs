//! How many changes of pages one core redoes in a second, on log that a stock MariaDB writes first.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use anyhow::Result;
use engine::Engine;
use innodb_log::page::PAGE_BYTES;
use innodb_log::{FileChange, MiniTransaction, RECORDS_OFFSET};
use innodb_redo::{Cutter, MariaDb};
use innodb_volume::FileId;
use mariadb_tests::Stock;
use mariadb_tests::sysbench::Sysbench;
use units::Lsn;

/// Of the tables that sysbench makes and changes, in the order of the log: only their pages begin in it.
pub fn changes_a_second() -> Result<f64> {
    // A log of another size is a new one, and this one does not wrap around.
    let stock = Stock::up("bench-redo", &["innodb_log_file_size=400M"])?;
    Sysbench::load(&stock.address(), 50_000)?.run("oltp_write_only", 8, 5)?;
    let file = std::fs::read(stock.folder().join("data/ib_logfile0"))?;
    drop(stock);
    let (mut log, mut cutter) = (&file[RECORDS_OFFSET as usize..], Cutter::default());
    let (mut made, mut places, mut changes) = (BTreeSet::new(), BTreeMap::new(), Vec::new());
    while let Some(next) = MiniTransaction::first_of(log) {
        log = &log[next.bytes_count()..];
        cutter.read(next.records(), |space, change| {
            made.extend(matches!(change, FileChange::Create(_)).then_some(space))
        })?;
        cutter.cut(next.records(), (file.len() - log.len()) as u64, |redo| {
            let id = redo.id;
            if made.contains(&id.space) {
                let (count, mut bytes) = (places.len(), Vec::new());
                innodb_volume::VolumeRecord::Redo(redo).encode(&mut bytes);
                changes.push((FileId::page_of(id), *places.entry(id).or_insert(count), bytes));
            }
            anyhow::Ok(())
        })?;
    }
    let (mut pages, began) = (vec![[1; PAGE_BYTES]; places.len()], Instant::now());
    for (key, place, record) in &changes {
        MariaDb(units::EngineId::MARIADB_10_11).apply(record, Lsn::ZERO, *key, &mut pages[*place])?;
    }
    Ok(changes.len() as f64 / began.elapsed().as_secs_f64())
}
