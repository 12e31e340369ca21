//! Questions between the copies, and their answers.

use super::*;

impl World {
    /// Carries out what a segment asked for; `Some`: its answer. Nothing is told before it is synced.
    pub(super) fn perform(&mut self, at: usize, effects: Vec<Effect>) -> Option<Response> {
        let segment = id(at);
        let node = &mut self.nodes[at];
        let (mut entries, mut answer) = (Vec::new(), None);
        for effect in effects {
            let (peer, request, part) = match effect {
                Effect::KeepState(bytes) => {
                    entries.push(JournalEntry::State { segment, bytes });
                    continue;
                }
                Effect::KeepBatch(batch) => {
                    entries.push(JournalEntry::Batch { segment, batch });
                    continue;
                }
                Effect::Answer(response) => {
                    answer = Some(response);
                    continue;
                }
                Effect::Read(_) | Effect::Remove => unreachable!("neither is asked for here"),
                Effect::Fetch { peer, request } => (peer, request, None),
                Effect::Take { peer, request, part } => (peer, request, Some(part)),
            };
            self.messages.push(Message {
                asker: at,
                boot: node.boot,
                peer: usize::from(peer.segment.bytes()[0]) - 1,
                request,
                part,
                answer: None,
            });
        }
        let store = node.store.as_ref().expect("it runs");
        store.append(&entries).expect("room");
        store.sync().expect("a good disk");
        if let Some(segment) = &mut node.segment {
            segment.synced();
            if let Some(Response::Appended { complete, .. } | Response::Announced { complete, .. }) = &answer {
                node.told = node.told.max(*complete);
            }
            node.was_whole |= !segment.is_copying();
        }
        answer
    }

    pub(super) fn ask(&mut self, at: usize, request: &Request) {
        let mut effects = Vec::new();
        if let Some(segment) = &mut self.nodes[at].segment {
            segment.request(request, &mut effects);
        }
        self.perform(at, effects);
    }

    pub(super) fn tick(&mut self, at: usize) {
        let mut effects = Vec::new();
        let node = &mut self.nodes[at];
        let Some(segment) = &mut node.segment else { return };
        segment.permit_layers(true);
        segment.tick(self.now, &mut effects);
        let horizon = segment.horizon();
        let recycle_through = segment.forget(horizon.durable, &mut effects);
        let horizon = Horizon {
            path: horizon.path,
            durable: horizon.durable,
            floor: horizon.floor,
            recycle_through,
            discarded: horizon.discarded,
        };
        let store = node.store.as_ref().expect("it runs");
        store.set_horizon(id(at), horizon);
        store.release_journal(id(at), segment.journal_unneeded_through());
        self.perform(at, effects);
    }

    pub(super) fn answer(&mut self, mut message: Message) {
        let node = &mut self.nodes[message.peer];
        let mut effects = Vec::new();
        let Some(segment) = &mut node.segment else { return };
        segment.request(&message.request, &mut effects);
        let store = node.store.as_ref().expect("it runs");
        let segment = id(message.peer);
        let response = match effects.pop() {
            Some(Effect::Answer(response)) => response,
            Some(Effect::Read(Read::Batches { positions, bytes_max })) => {
                let batches = store.read_batches(segment, &positions, bytes_max as usize);
                Response::Batches(batches.expect("a good disk"))
            }
            Some(Effect::Read(Read::Versions(asked))) => {
                let bytes_max = 1 + self.random.below(300) as u32;
                let asked = VersionsAsked { bytes_max, ..asked };
                Response::Versions(store.versions(segment, &asked).expect("a good disk"))
            }
            other => unreachable!("no question of a peer: {other:?}"),
        };
        message.answer = Some(response);
        self.messages.push(message);
    }

    pub(super) fn take(&mut self, message: Message) {
        let node = &mut self.nodes[message.asker];
        let Some(segment) = node.segment.as_mut().filter(|_| node.boot == message.boot) else {
            return;
        };
        let mut effects = Vec::new();
        let before = segment.complete();
        let told = match (message.part, message.request, message.answer) {
            (Some(part), Request::FetchVersions { from, .. }, Some(Response::Versions(versions))) => {
                let store = node.store.as_ref().expect("it runs");
                let name = PassPart {
                    pass: part.pass,
                    part: part.part,
                    parts: part.parts,
                };
                let taken = store.take_versions(id(message.asker), name, &from, &versions);
                if !taken.expect("a good disk") {
                    return;
                }
                let taken = Taken::Written {
                    from,
                    versions,
                    bytes: 1,
                };
                let told = segment.taken(self.now, part, taken, &mut effects);
                self.passes += u64::from(before != segment.complete());
                told
            }
            (Some(part), _, Some(Response::Refused(refusal))) => {
                segment.taken(self.now, part, Taken::Refused(refusal), &mut effects)
            }
            (None, _, response) => segment.fetched(self.now, response, &mut effects),
            (Some(_), _, other) => unreachable!("no answer to a question for versions: {other:?}"),
        };
        // A peer that cannot help is no failure: another one is asked.
        let _: Result<(), Refusal> = told;
        self.perform(message.asker, effects);
    }

    /// One message that is on its way arrives, is lost, or comes twice.
    pub(super) fn deliver(&mut self, faults: bool) {
        if self.messages.is_empty() {
            return;
        }
        let at = self.random.below(self.messages.len() as u64) as usize;
        let message = match faults && self.random.one_in(8) {
            true => self.messages[at].clone(),
            false => self.messages.swap_remove(at),
        };
        if faults && self.random.one_in(8) {
            return;
        }
        match message.answer {
            None => self.answer(message),
            Some(_) => self.take(message),
        }
    }
}
