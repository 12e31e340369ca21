//! What an epoch holder does with its region's record. A superseded one stores nothing, but keeps writing, receiving and reporting.

use std::time::Duration;

use global_state::progress::Progress;
use global_state::report::{Report, State, Transfer};
use global_state::{Duty, Opened};
use units::{GroupId, Lsn, Position};
use volume::replication::StreamError;
use volume::{FlushParts, RecoveredVolume, Shipper, ShipperLimits};

use super::instance::{Instance, Open, Stage};
use super::ledger::require;
use super::load::Load;
use super::network::{Message, RegionId};
use super::replacing::Replacement;
use super::stream::Stream;
use super::{GlobalWorld, REST_FROM};
use crate::Broken;
use crate::checker::Violation;
use crate::outcome::Promise;
use crate::toy::FLUSH_BYTES;

impl GlobalWorld {
    pub(super) fn step_instance(&mut self, instance: &mut Instance) -> Result<(), Violation> {
        let at = instance.region;
        let is_latest = self.regions[at].epoch == instance.epoch;
        self.step_volume(instance)?;
        if let (Stage::Open(open), false) = (&mut instance.stage, instance.has_ended) {
            self.retain(open);
            self.write(open);
            if open.duty == Duty::Receive && instance.replacement.is_none() && self.receive(at, open)? {
                let history = self.regions[at].record.volume_history.clone();
                instance.replacement = Some(Replacement::transfer(history, open.boundary));
            }
        }
        if self.random.chance(120) {
            self.publish(instance);
        }
        if is_latest {
            self.merge_messages(instance)?;
            if !instance.has_ended && self.random.chance(400) {
                self.follow_record(instance)?;
            }
        } else {
            self.report.zombie_steps += 1;
            instance.has_ended |= self.random.chance(10);
        }
        Ok(())
    }

    fn follow_record(&mut self, instance: &mut Instance) -> Result<(), Violation> {
        let (at, record) = (instance.region, &self.regions[instance.region].record);
        instance.has_ended = match &mut instance.stage {
            Stage::Recovered(volume) => {
                let volume = RecoveredVolume::clone(volume);
                return self.begin(instance, volume);
            }
            Stage::Open(open) => {
                let is_permitted = match open.duty {
                    Duty::Rewind(_) => record.intent.is_none(),
                    Duty::Write if self.broken == Some(Broken::UnfencedOldPrimary) => record.intent.is_none(),
                    _ => record.permits(&open.duty),
                };
                self.acknowledge(open)?;
                if self.random.chance(15) {
                    self.check_pages(
                        at,
                        &open.descriptor,
                        self.ledger.flush_at(open.last, open.shipper.durable()),
                    )?;
                }
                !is_permitted
            }
            Stage::Unseeded | Stage::Recovering(_) => false,
        };
        if let (Some(replacement), false) = (&mut instance.replacement, instance.has_ended) {
            instance.has_ended = replacement.is_outdated(&self.regions[at].record.shared.history)
                || self.step_replacement(at, replacement)?;
        }
        Ok(())
    }

    fn begin(&mut self, instance: &mut Instance, volume: RecoveredVolume) -> Result<(), Violation> {
        let (at, epoch, descriptor) = (instance.region, instance.epoch, volume.descriptor.clone());
        let (last, end) = (self.ledger.named(&volume.marks), volume.branch);
        require(last.lsn == end, Promise::FlushesAreWhole, || {
            format!("{at:?} has the marks of {last} at {end}")
        })?;
        let opened = Opened {
            volume: descriptor.volume,
            epoch,
            end,
            written_at_us: 0,
        };
        let duty = self.regions[at].record.begin(opened);
        let term = self.regions[at].record.volume_history.current().epoch;
        if term == epoch {
            self.ledger.note_term(term, last);
            self.report.failovers += 1;
        }
        self.ledger.note_stored(at, term, last)?;
        match duty {
            Duty::Write | Duty::HandOver(_) => self.ledger.check_complete(term, last)?,
            Duty::Receive => {}
            Duty::Rewind(to) => {
                let has_failover = 0 < self.report.failovers;
                require(has_failover, Promise::AcknowledgedStays, || {
                    format!("{at:?} rewinds without a failover")
                })?;
                instance.replacement = Some(self.begin_rewind(at, last, to)?);
            }
            Duty::SkipEpochs(through) => {
                metadata_store::skip_epochs(&self.regions[at].store, through.raw())
                    .expect("a store in memory does not fail");
                instance.has_ended = true;
            }
            Duty::Detach => unreachable!("no region is removed"),
        }
        let limits = ShipperLimits {
            window_bytes_max: (4 + self.random.below(20)) * FLUSH_BYTES,
            small_flushes_max: 4 + self.random.below(8) as usize,
            full_lag_max: Duration::from_millis(10 * self.random.below(4)),
            retained_bytes_max: 1000 + self.random.below(4000),
        };
        let mut open = Open {
            load: (duty == Duty::Write).then(|| Load::new(epoch, term, &descriptor, &self.ledger)),
            descriptor,
            opened,
            duty,
            term,
            shipper: Shipper::of(volume, limits),
            effects: Vec::new(),
            last,
            boundary: end,
            acknowledged: end,
            progress: Progress::default(),
            stream: None,
        };
        let secondaries = at
            .others()
            .map(RegionId::name)
            .filter(|name| name != self.regions[at].record.shared.primary());
        open.progress.note_secondaries(self.now, secondaries.collect());
        self.retain(&mut open);
        instance.stage = Stage::Open(open.into());
        Ok(())
    }

    fn retain(&self, open: &mut Open) {
        let durable = open.shipper.durable();
        open.progress.note_durable(self.now, open.term, durable);
        let hold = open.progress.hold(self.now, self.conditions.held_bytes_max);
        let retained = Lsn::from_raw(durable.raw().saturating_sub(self.conditions.retained_bytes));
        open.shipper.hold_journals(hold);
        open.shipper.raise_floor(retained.min(hold.unwrap_or(Lsn::MAX)));
        // The segments of a sleeping group need not become equal.
        for group in open.descriptor.groups.iter().filter(|_| REST_FROM <= self.now) {
            open.shipper.wake(GroupId::from_raw(group.group), &mut open.effects);
        }
    }

    fn write(&mut self, open: &mut Open) {
        let (Some(load), true) = (&mut open.load, open.shipper.can_submit() && self.random.chance(200)) else {
            return;
        };
        // Every writer commits at least once, so the last one shows that it can.
        if load.pending.is_empty() && (self.now < REST_FROM || open.last.epoch != open.opened.epoch) {
            load.write(open.last, &mut self.ledger, &mut self.random);
        }
        if let Some(parts) = load.pending.pop_front() {
            submit(open, Position::new(open.opened.epoch, parts.end), parts);
        }
    }

    fn acknowledge(&mut self, open: &mut Open) -> Result<(), Violation> {
        let (Duty::Write, Some(rpo)) = (&open.duty, self.conditions.rpo) else {
            return Ok(());
        };
        let acknowledged = open.progress.acknowledge(self.now, Some(rpo), open.shipper.durable());
        self.report.rpo_waits += u64::from(acknowledged < open.shipper.durable());
        if open.acknowledged < acknowledged {
            open.acknowledged = acknowledged;
            self.ledger
                .check_rpo(self.now, rpo, self.ledger.flush_at(open.last, acknowledged))?;
        }
        Ok(())
    }

    /// Returns whether a catch-up has to begin.
    fn receive(&mut self, at: RegionId, open: &mut Open) -> Result<bool, Violation> {
        if let Some((from, source, _)) = self.regions[at].source(open.term) {
            let start = || Stream::new(from, source, open.last.lsn, (2 + self.random.below(60)) * FLUSH_BYTES);
            open.stream.get_or_insert_with(start).set_source(source);
        }
        if let Some(stream) = &mut open.stream {
            self.step_stream(at, stream);
        }
        while open.shipper.can_submit()
            && let Some(stream) = &mut open.stream
        {
            match stream.replication.take_flush() {
                Ok(Some(parts)) => submit(open, self.ledger.check_received(open.last, &parts)?, parts),
                Ok(None) => break,
                Err(StreamError::Collected) => return Ok(open.boundary == open.shipper.durable()),
            }
            self.report.streamed_flushes += 1;
        }
        Ok(false)
    }

    fn publish(&mut self, instance: &Instance) {
        let (region, open) = (&self.regions[instance.region], instance.open());
        let checkpoint = instance.replacement.as_ref().and(region.checkpoint.as_ref());
        let mut report = Report {
            state: match (open, &instance.replacement) {
                (None, None) => State::Starting,
                (None, Some(_)) => State::Seeding,
                (Some(_), None) => State::Streaming,
                (Some(_), Some(_)) => State::CatchingUp,
            },
            epoch: instance.epoch,
            transfer: checkpoint.map(|checkpoint| Transfer {
                through: checkpoint.span().1,
                ..Transfer::default()
            }),
            ..Report::default()
        };
        if let Some(open) = open {
            (report.term, report.durable) = (open.term, open.shipper.durable());
        }
        let primary = open.filter(|open| matches!(open.duty, Duty::Write | Duty::HandOver(_)));
        let (shared, source) = (
            region.record.shared.clone(),
            primary.map(|open| open.descriptor.clone()),
        );
        self.network.broadcast(
            self.now,
            &Message {
                from: instance.region,
                shared,
                report,
                source,
            },
        );
    }

    fn merge_messages(&mut self, instance: &mut Instance) -> Result<(), Violation> {
        let region = &mut self.regions[instance.region];
        for message in self.network.receive(self.now, instance.region) {
            let (sender, report) = (message.from.name(), &message.report);
            region.record.merge(&message.shared);
            if let Stage::Open(open) = &mut instance.stage {
                open.progress.note_report(self.now, &sender, report);
                if matches!(open.duty, Duty::HandOver(_))
                    && region
                        .record
                        .hand_over(open.opened, &sender, report.term, report.durable)
                {
                    self.ledger.note_hand_over(open.term, open.last)?;
                    self.ledger.note_term(instance.epoch, open.last);
                    self.report.switchovers += 1;
                }
            }
            let age = |message: &Message| (message.report.epoch, message.report.durable);
            if region
                .peers
                .get(&message.from)
                .is_none_or(|known| age(known) <= age(&message))
            {
                region.peers.insert(message.from, message);
            }
        }
        Ok(())
    }
}

fn submit(open: &mut Open, name: Position, parts: FlushParts) {
    (open.last, open.boundary) = (name, parts.boundary);
    open.shipper
        .submit(parts, &mut open.effects)
        .expect("the flushes of the toy volume are small");
}
