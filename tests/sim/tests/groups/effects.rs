//! Effects of openers, shippers and copies, carried out.

use super::*;

impl World {
    pub(super) fn perform_opening(&mut self, at: usize, effects: Vec<RecoveryEffect>) -> Result<(), String> {
        for effect in effects {
            match effect {
                RecoveryEffect::Send { segment, request } => self.post(at, segment, request),
                RecoveryEffect::Connect(_, members) => {
                    for member in members {
                        self.writers[at].links.remove(&member.segment);
                        self.connect(at, member.segment)?;
                    }
                }
                RecoveryEffect::CompareAndSwap(descriptor) => self.swap(at, descriptor)?,
                RecoveryEffect::Create { .. } => unreachable!("nobody replaces copies outright"),
                RecoveryEffect::Recovered(opened) => {
                    self.is_whole(opened.last)?;
                    let writer = &mut self.writers[at];
                    writer.last = opened.last;
                    writer.stage = Stage::Writing(Box::new(Shipper::of(*opened, LIMITS)));
                    for segment in std::mem::take(&mut writer.links) {
                        self.connect(at, segment)?;
                    }
                }
            }
        }
        Ok(())
    }

    pub(super) fn swap(&mut self, at: usize, descriptor: VolumeDescriptor) -> Result<(), String> {
        let writer = &self.writers[at];
        let swapped = writer.epoch == self.epoch && writer.revision == self.revision;
        if swapped {
            self.revision += 1;
            let path = descriptor.path().expect("an opener extends a path");
            for (epoch, durable) in &self.acknowledged {
                if !path.sees(Position::new(*epoch, *durable)) {
                    return Err(format!(
                        "{durable} of {epoch} was acknowledged, and {:?} does not see it",
                        path.epoch()
                    ));
                }
            }
            self.opened.insert(path.epoch(), path);
            self.descriptor = descriptor;
        }
        let mut effects = Vec::new();
        if let Stage::Recovering(opening) = &mut self.writers[at].stage
            && opening.recorded(swapped, &mut effects).is_err()
        {
            self.writers[at].stage = Stage::Over;
        }
        self.perform_opening(at, effects)
    }

    pub(super) fn perform_shipping(&mut self, at: usize, effects: Vec<ShipperEffect>) -> Result<(), String> {
        for effect in effects {
            match effect {
                ShipperEffect::Send { segment, request } => self.post(at, segment, request),
                ShipperEffect::Connect(_, members) => {
                    for member in members {
                        self.writers[at].links.remove(&member.segment);
                        self.connect(at, member.segment)?;
                    }
                }
                ShipperEffect::DurableAdvanced(durable) => {
                    let epoch = self.writers[at].epoch;
                    let later = self.opened.range(epoch.next()..);
                    for (later, path) in later {
                        if !path.sees(Position::new(epoch, durable)) {
                            return Err(format!("{epoch} acknowledges {durable}, which {later} does not see"));
                        }
                    }
                    self.acknowledged.insert(epoch, durable);
                    self.acknowledged_count += 1;
                    self.is_whole(Position::new(epoch, durable))?;
                }
                ShipperEffect::Fenced { .. } => self.writers[at].stage = Stage::Over,
                ShipperEffect::GroupAdvanced { .. } | ShipperEffect::Trouble { .. } => {}
                ShipperEffect::TooLong(error) => return Err(error.to_string()),
            }
        }
        Ok(())
    }

    /// Some message arrives: the oldest of its channel.
    pub(super) fn deliver(&mut self) -> Result<(), String> {
        self.channels.retain(|_, messages| !messages.is_empty());
        if self.channels.is_empty() {
            return Ok(());
        }
        let at = self.random.below(self.channels.len());
        let (channel, messages) = self.channels.iter_mut().nth(at).expect("it is one of them");
        let (channel, message) = (*channel, messages.pop_front().expect("it is not empty"));
        match (message, channel) {
            (Message::Ask(request), (from, segment, _)) => self.ask(segment, from, &request),
            (Message::Answer(response), (Some(writer), segment, _)) => return self.hear(writer, segment, *response),
            (Message::Answer(response), (None, segment, _)) => {
                let mut effects = Vec::new();
                if let Some(copy) = self.copies.get_mut(&segment) {
                    // A peer that cannot help is no failure.
                    let _ = copy.segment.fetched(self.now, Some(*response), &mut effects);
                }
                self.perform(segment, None, effects);
            }
        }
        Ok(())
    }

    pub(super) fn ask(&mut self, segment: SegmentId, from: Option<usize>, request: &Request) {
        let Some(copy) = self.copies.get_mut(&segment) else {
            return;
        };
        let mut effects = Vec::new();
        let looks = matches!(request, Request::Promise { .. }) && group_of(segment) != 0;
        if looks && self.broken == Some(Broken::GroupNotFenced) {
            copy.segment.clone().request(request, &mut effects);
            effects.retain(|effect| matches!(effect, Effect::Answer(_)));
        } else {
            copy.segment.request(request, &mut effects);
        }
        self.perform(segment, from, effects);
    }

    pub(super) fn perform(&mut self, segment: SegmentId, from: Option<usize>, effects: Vec<Effect>) {
        for effect in effects {
            let answer = match effect {
                Effect::KeepBatch(batch) => {
                    let copy = self.copies.get_mut(&segment).expect("it journals something");
                    copy.held.insert(batch.batch().position(), batch);
                    continue;
                }
                Effect::Fetch { peer, request } => {
                    // Peers answer at once: what is on the way between them is not looked for here.
                    self.fetch(segment, peer.segment, &request);
                    continue;
                }
                Effect::Answer(response) => response,
                Effect::Read(read) => self.read(segment, read),
                Effect::KeepState(_) | Effect::Remove | Effect::Take { .. } => continue,
            };
            if let Some(writer) = from
                && self.writers[writer].links.contains(&segment)
            {
                let channel = self.channels.entry((from, segment, false)).or_default();
                channel.push_back(Message::Answer(Box::new(answer)));
            }
        }
        if let Some(copy) = self.copies.get_mut(&segment) {
            copy.segment.synced();
        }
    }

    pub(super) fn fetch(&mut self, asker: SegmentId, peer: SegmentId, request: &Request) {
        let mut effects = Vec::new();
        if let Some(copy) = self.copies.get_mut(&peer) {
            copy.segment.request(request, &mut effects);
        }
        let answer = match effects.pop() {
            Some(Effect::Read(read)) => self.read(peer, read),
            Some(Effect::Answer(response)) => response,
            _ => return,
        };
        let channel = self.channels.entry((None, asker, false)).or_default();
        channel.push_back(Message::Answer(Box::new(answer)));
    }

    pub(super) fn read(&self, segment: SegmentId, read: Read) -> Response {
        let held = &self.copies[&segment].held;
        match read {
            Read::Batches { positions, .. } => {
                Response::Batches(positions.iter().filter_map(|at| held.get(at).cloned()).collect())
            }
            Read::FlushHeader { path, at } => {
                let visible = held
                    .values()
                    .filter(|batch| path.sees(batch.batch().position()) && batch.batch().end <= at);
                let last = visible
                    .max_by_key(|batch| batch.batch().end)
                    .expect("a complete copy has it");
                let header = last.batch().header.as_ref().expect("group 0");
                Response::FlushHeader {
                    end: last.batch().position(),
                    previous: last.batch().previous,
                    boundary: header.boundary,
                    written_at_us: header.written_at_us,
                    marks: header.marks.clone(),
                }
            }
            other => unreachable!("nobody reads that here: {other:?}"),
        }
    }

    pub(super) fn hear(&mut self, at: usize, segment: SegmentId, mut response: Response) -> Result<(), String> {
        if let (Response::Promised(promised), Some(Broken::NoListOfParts)) = (&mut response, self.broken) {
            promised.held.iter_mut().for_each(|held| held.groups.truncate(1));
        }
        let told = match (&response, self.broken) {
            (
                Response::Installed {
                    complete,
                    vouches: true,
                    ..
                },
                Some(Broken::OneCopyTellsTheEnd),
            ) => Some(*complete),
            _ => None,
        };
        let (mut opening, mut shipping) = (Vec::new(), Vec::new());
        match &mut self.writers[at].stage {
            Stage::Recovering(opener) => {
                if opener.response(self.now, segment, response, &mut opening).is_err() {
                    self.writers[at].stage = Stage::Over;
                }
            }
            Stage::Writing(shipper) => {
                shipper.response(self.now, segment, &response, &mut shipping);
                // What one copy says is taken for what three say.
                let group = group_of(segment);
                for copy in (0..COPIES).filter(|_| told.is_some() && group != 0) {
                    let forged = Response::Installed {
                        segment: id(group, copy),
                        complete: told.expect("one copy told"),
                        vouches: true,
                    };
                    if shipper.group_durable(GroupId::from_raw(group)).is_none() {
                        shipper.response(self.now, id(group, copy), &forged, &mut shipping);
                    }
                }
            }
            Stage::Over => {}
        }
        self.perform_opening(at, opening)?;
        self.perform_shipping(at, shipping)
    }
}
