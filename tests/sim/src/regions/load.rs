//! The flushes of a primary's writer.

use std::collections::VecDeque;

use units::{Epoch, Position};
use volume::{FlushParts, VolumeDescriptor};
use wire_format::Item;

use super::ledger::{Flush, Ledger};
use crate::layout::Layout;
use crate::random::Random;
use crate::toy::{FLUSH_BYTES, Record};
use crate::world::shipping::{marks, pieces, shares};

pub(super) struct Load {
    epoch: Epoch,
    term: Epoch,
    layout: Layout,
    blocks_count: u32,
    /// The remaining flushes of the current record.
    pub(super) pending: VecDeque<FlushParts>,
}

impl Load {
    pub(super) fn new(epoch: Epoch, term: Epoch, volume: &VolumeDescriptor, ledger: &Ledger) -> Load {
        let (last, groups_count) = (ledger.end_of(term), volume.groups.len());
        Load {
            epoch,
            term,
            layout: Layout::read(&ledger.catalog(last), volume.geometry(), groups_count, last.lsn),
            blocks_count: groups_count as u32 * volume.group_blocks as u32,
            pending: VecDeque::new(),
        }
    }

    /// Writes a record after the flush `last`. Some records span three flushes.
    pub(super) fn write(&mut self, last: Position, ledger: &mut Ledger, random: &mut Random) {
        let flushes_count = if random.chance(60) { 3 } else { 1 };
        let end = last.lsn.advanced_by(flushes_count * FLUSH_BYTES);
        let record = Record::any(Position::new(self.epoch, end), self.blocks_count, random);
        let mut catalog = Vec::new();
        let route = self.layout.look(&record, &mut catalog);
        catalog.push(record.entry());
        let items = match flushes_count {
            1 => [Item::Record {
                end,
                bytes: record.encode(),
            }]
            .into(),
            _ => pieces(&record, flushes_count as usize),
        };
        let mut previous = last;
        for item in items {
            let name = Position::new(self.epoch, previous.lsn.advanced_by(FLUSH_BYTES));
            let (is_last, (lead, others)) = (name.lsn == end, shares(item, &route));
            let parts = FlushParts {
                end: name.lsn,
                boundary: if is_last { end } else { last.lsn },
                lead,
                others,
                marks: marks(name),
                catalog: if is_last { catalog.clone() } else { Vec::new() },
                page_flags: Vec::new(),
                written_at_us: name.lsn.raw(),
            };
            self.pending.push_back(parts.clone());
            let (term, record) = (self.term, is_last.then(|| record.clone()));
            ledger.note_written(
                name,
                Flush {
                    previous,
                    term,
                    parts,
                    record,
                },
            );
            previous = name;
        }
    }
}
