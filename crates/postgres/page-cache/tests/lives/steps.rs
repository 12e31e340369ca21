//! What happens to the server, one step at a time.

use super::*;

impl Server<'_> {
    pub(super) fn send(&mut self, end: u64) {
        if self.next(200) == 0 {
            // A note could not be written: from now on there are none.
            self.history.disown().expect("memory takes it");
            self.is_disowned = true;
        }
        if self.is_disowned {
            self.sent = self.sent.max(end);
            return;
        }
        for (at, record) in self.log.iter().filter(|(at, _)| self.sent < *at && *at <= end) {
            let at = Lsn::from_raw(*at);
            let noted = match record {
                Record::Change { key, .. } => self.history.changed(&[(*key, at)]),
                Record::Sequence { .. } => self.history.changed(&[(SEQUENCE, at)]),
                Record::Cut { .. } | Record::Drop { .. } => Ok(()),
                Record::Checkpoint { redo } => self.history.checkpoint(Lsn::from_raw(*redo)),
            };
            noted.expect("memory takes it");
        }
        self.sent = self.sent.max(end);
    }

    pub(super) fn step(&mut self) {
        match self.next(100) {
            0..4 => self.next_value(),
            4..30 => {
                let key = self.key();
                if key.block < self.size(key.fork) {
                    self.read(key);
                }
            }
            30..55 => {
                let key = self.key();
                if self.size(key.fork) <= key.block {
                    self.extend(key);
                }
                let before = self.read(key);
                let silent = self.next(4) == 0;
                let at = self.insert(Record::Change { key, silent });
                let lsn = if silent { before.lsn } else { at };
                let content = Content {
                    lsn,
                    changed: at,
                    ..before
                };
                self.buffers.insert(key, (content, true));
            }
            55..62 => {
                // A hint tells of a commit only once that is flushed here.
                let key = self.key();
                if self.size(key.fork) <= key.block {
                    return;
                }
                let before = self.read(key);
                let content = Content {
                    hint: self.flushed,
                    ..before
                };
                self.buffers.insert(key, (content, true));
            }
            62..80 => {
                let key = self.key();
                self.write(key);
                self.buffers.remove(&key);
            }
            80..84 => {
                let end = self.inserted.min(self.flushed + 5 * RECORD_BYTES);
                self.flushed = self.flushed.max(end);
            }
            84..90 => {
                let end = self.flushed.min(self.sent + self.next(20) * RECORD_BYTES);
                self.send(end);
            }
            90..93 => {
                let redo = self.inserted;
                self.redo = redo;
                let dirty: Vec<PageKey> = self.buffers.keys().copied().collect();
                dirty.into_iter().for_each(|key| self.write(key));
                self.insert(Record::Checkpoint { redo });
            }
            93 => {
                let (fork, first) = (self.fork(), self.next(u64::from(BLOCKS)) as u32);
                self.insert(Record::Cut { fork, first });
                self.drop_buffers(|key| key.fork == fork && first <= key.block);
                self.with(|tiers| tiers.cuts.cut(fork, first));
            }
            94 => {
                let database = self.fork().relation.database;
                self.insert(Record::Drop { database });
                self.drop_buffers(|key| key.fork.relation.database == database);
                self.with(|tiers| tiers.cuts.drop_database(database));
            }
            95 => {
                let key = self.key();
                if self.size(key.fork) <= key.block {
                    return;
                }
                let needed = self.needed(&key);
                let content = self.ask(&key, needed);
                self.ahead.push((key, content, needed));
            }
            96 => {
                if let Some((key, content, needed)) = self.ahead.pop()
                    && self.needed(&key) <= needed
                    && !self.with(|tiers| tiers.has(&key))
                {
                    self.store(key, content, needed, needed, true);
                }
            }
            97 => {
                let at = self.next(DISK_PAGES as u64) as usize;
                let slots = self.slots.get_mut();
                match at % 4 {
                    0 => slots.disk[at] = [7; PAGE_BYTES],
                    1 => slots.disk.swap(at, (at + 5) % DISK_PAGES),
                    2 => slots.is_full = at == 6,
                    _ => {}
                }
            }
            98 => {
                let limit = 1 + self.next(self.words.layout.pages() as u64);
                self.slots.get_mut().limit = limit as usize;
            }
            _ if self.next(3) == 0 => self.crash(),
            _ => {}
        }
    }

    /// PostgreSQL is killed, and the volume finds an end: everything that was acknowledged, and some of the rest.
    pub(super) fn crash(&mut self) {
        let lost = self.next(30) * RECORD_BYTES;
        let end = (self.sent - lost).max(self.durable);
        self.log.retain(|(at, _)| *at <= end);
        (self.inserted, self.flushed, self.sent, self.durable) = (end, end, end, end);
        self.buffers.clear();
        self.last_written.clear();
        self.last_cut.clear();
        // PostgreSQL starts at a checkpoint behind the end.
        self.redo = end;
        self.ahead.clear();
        if self.next(4) == 0 {
            // A writer epoch of ours that never came to start PostgreSQL, but has log.
            self.epoch = self.begin_at(self.epoch.next(), self.epoch);
            let key = self.key();
            let at = self.insert(Record::Change { key, silent: false });
            self.send(at);
            self.flushed = at;
        }
        if self.next(5) == 0 {
            // Another instance's writer epoch, of whose log nothing is noted here.
            self.epoch = self.epoch.next();
            for _ in 0..20 {
                let key = self.key();
                self.insert(Record::Change { key, silent: false });
            }
            (self.flushed, self.sent, self.durable) = (self.inserted, self.inserted, self.inserted);
        }
        self.begin();
        // Some lives end before anybody looked at the cache.
        if self.next(3) == 0 {
            self.crash();
        }
    }

    pub(super) fn begin_at(&mut self, epoch: Epoch, before: Epoch) -> Epoch {
        let base = Position::new(before, Lsn::from_raw(self.inserted));
        let taken = self.history.begin(self.volume(), epoch, base).expect("memory takes it");
        assert!(!(taken && self.is_disowned), "notes are missing");
        self.is_disowned = false;
        self.taken_over += u64::from(taken);
        epoch
    }

    pub(super) fn begin(&mut self) {
        self.epoch = self.begin_at(self.epoch.next(), self.epoch);
        let header = Header::new(&self.words.header);
        header.start(&self.words.layout);
        self.began_at = self.inserted;
        // Everything that is taken over, looked at once.
        if self.next(2) == 0 {
            let forks: BTreeSet<ForkKey> = (0..50).map(|_| self.fork()).collect();
            let blocks = |fork: &ForkKey| (0..self.size(*fork)).map(|block| fork.page(block)).collect::<Vec<_>>();
            for key in forks.iter().flat_map(blocks) {
                if let Some(content) = self.cached(&key) {
                    let truth = self.redo(&key, self.inserted);
                    assert_eq!(
                        (content.lsn, content.changed),
                        (truth.lsn, truth.changed),
                        "{key} is stale"
                    );
                    assert!(content.hint <= self.inserted, "{key} knows of a commit that is lost");
                }
            }
        }
    }
}
