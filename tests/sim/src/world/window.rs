//! A retention window amid all faults: the real [`Retention`] holds each writer's floor, and its marks travel in the catalog from reign
//! to reign. Pages are read as of any time of the window, and no copy may have given that up.

use std::time::Duration;

use timeline::Path;
use units::{Lsn, Position};
use volume::retention::{Retention, decode_marks};
use wire_format::{CatalogEntry, CatalogKey};

use crate::checker::Violation;
use crate::layout::Layout;
use crate::names::WriterId;
use crate::outcome::Promise;
use crate::random::Random;
use crate::world::World;
use crate::world::client::Question;

/// For a [`Retention`] time runs so much faster: its marks are a second apart at least, and a history lasts three.
const HASTE: u32 = 1000;

/// The window of a history, and the model of what it has to keep.
#[derive(Debug)]
pub(crate) struct Window {
    length: Duration,
    /// From when on the volume was durable up to where. Both rise.
    moments: Vec<(Duration, Position)>,
    /// Pages that were read as of an earlier reign, and found exact.
    pub(crate) pages_count: u64,
}

/// What one reign keeps of it.
#[derive(Debug)]
pub(crate) struct Keeper {
    retention: Retention,
    began: Duration,
}

impl Window {
    /// Some are over before the first fault, and some outlast them all.
    pub(crate) fn any(random: &mut Random) -> Window {
        Window {
            length: random.millis(30, 2000),
            moments: Vec::new(),
            pages_count: 0,
        }
    }

    /// A writer has learned that the volume is durable up to here. A zombie learns it late.
    pub(crate) fn note_durable(&mut self, now: Duration, durable: Position) {
        if self.moments.last().is_none_or(|(_, last)| last.lsn < durable.lsn) {
            self.moments.push((now, durable));
        }
    }

    /// Where the volume stood so long ago.
    fn moment(&self, now: Duration, ago: Duration) -> Option<Position> {
        let until = self.moments.partition_point(|(since, _)| *since + ago <= now);
        self.moments.get(until.saturating_sub(1)).map(|(_, durable)| *durable)
    }

    /// A copy has given up what lies below this floor.
    pub(crate) fn check_floor(&self, now: Duration, floor: Lsn) -> Result<(), Violation> {
        match self.moment(now, self.length) {
            Some(oldest) if oldest.lsn < floor => {
                let what = format!(
                    "a copy's floor is {floor}, but {:?} ago the volume stood at {oldest}",
                    self.length
                );
                Err(Promise::WindowIsKept.broken(what))
            }
            _ => Ok(()),
        }
    }
}

impl Keeper {
    /// The floor that the window allows.
    pub(crate) fn floor(&mut self, now: Duration, durable: Lsn) -> Lsn {
        let elapsed = (now - self.began) * HASTE;
        self.retention.observe(elapsed, durable);
        self.retention.floor(elapsed, durable)
    }

    /// What goes with the record that ends here, if the marks are new.
    pub(crate) fn entry(&mut self, lsn: Lsn) -> Option<CatalogEntry> {
        Some(CatalogEntry {
            key: CatalogKey::DurableTimes,
            lsn,
            value: Some(self.retention.take_unsaved()?),
        })
    }
}

impl World {
    /// Of a reign that has read its catalog.
    pub(crate) fn keeper(&self, catalog: &[CatalogEntry], branch: Lsn) -> Option<Keeper> {
        let saved = catalog.iter().find(|entry| entry.key == CatalogKey::DurableTimes);
        let saved = saved.and_then(|entry| entry.value.as_ref());
        let marks = saved.map_or(Vec::new(), |saved| decode_marks(saved).expect("a writer made them"));
        let length = self.window.as_ref()?.length * HASTE;
        let now_us = (self.now() * HASTE).as_micros() as u64;
        Some(Keeper {
            retention: Retention::resume(length, marks, now_us, branch),
            began: self.now(),
        })
    }

    /// Asks for a page as of some time of the window, as a clone would see it.
    pub(crate) fn read_past(&mut self, at: WriterId, path: &Path, durable: Lsn) -> Result<(), Violation> {
        let Some(window) = &self.window else { return Ok(()) };
        let ago = self.random.micros(0, window.length.as_micros() as u64);
        let moment = window.moment(self.now, ago);
        let Some(moment) = moment.filter(|moment| moment.epoch <= path.epoch() && moment.lsn <= durable) else {
            return Ok(());
        };
        let (read_point, descriptor) = (moment.lsn, self.metadata.newest());
        let catalog = self.checker.catalog(path, read_point);
        let layout = Layout::read(&catalog, descriptor.geometry(), descriptor.groups.len(), read_point);
        let groups = layout.groups_at(read_point);
        if groups.is_empty() {
            return Ok(());
        }
        let block = self.random.below(groups.len() as u64) as u32;
        let question = Question {
            group: groups[block as usize],
            block,
            needed: self.checker.last_change(path, read_point, block),
            read_point,
            ahead: false,
        };
        self.ask_for_page(at, path, question)
    }
}
