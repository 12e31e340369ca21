//! Forks of the volume, and of forks, amid all faults: the real [`Fork`] asks the real nodes. Nobody writes to a fork here; whatever
//! its source writes, folds, loses and repairs afterwards, each copy of it that has a vote shows exactly the history up to its cut.

use std::time::Duration;

use timeline::Path;
use units::{Epoch, GroupId, Lsn, Position, SegmentId, SegmentKind};
use volume::VolumeDescriptor;
use volume::fleet::Identities;
use volume::fork::{Fork, Question, Step};
use wire_format::message::{Request, Response};

use crate::Broken;
use crate::checker::Violation;
use crate::names::{FORKS_MAX, fork_volume, node_named};
use crate::outcome::Promise;
use crate::toy::FORK;
use crate::world::event::Event;
use crate::world::node::ReplyTo;
use crate::world::{Home, World};

/// A step that too few answer for so long is given up.
const STEP_LIMIT: Duration = Duration::from_millis(300);
/// Above every epoch of the volume, as if the one counter had given them later.
const FIRST_EPOCH: u64 = 1 << 20;
/// Flushes from the end backwards among which a cut is chosen, unless there is a window: some are folded away.
const CUTS: usize = 12;
/// The first pages, at which it is seen whether a fork shows anything above its cut.
const BLOCKS: u32 = 8;
const STEPS: [Step; 4] = [Step::Create, Step::Reach, Step::Share, Step::Begin];

/// One fork.
#[derive(Debug)]
pub(crate) struct Forked {
    descriptor: VolumeDescriptor,
    life: Life,
}

#[derive(Debug)]
enum Life {
    /// In a step, since then.
    Making(Box<Fork>, Step, Duration),
    Made,
    Discarded,
}

impl World {
    /// Whether a segment is of a fork.
    pub(crate) fn is_heir(&self, segment: SegmentId) -> bool {
        let mut listed = self.forks.iter().flat_map(|fork| fork.descriptor.listed());
        listed.any(|copy| copy.segment == segment)
    }

    /// Forks begin, go on and are discarded.
    pub(crate) fn tick_forks(&mut self) -> Result<(), Violation> {
        if self.forks.len() < FORKS_MAX && self.random.chance(60) {
            self.begin_fork();
        }
        for number in 0..self.forks.len() {
            let questions = match self.forks[number].life {
                Life::Making(..) => self.step_fork(number),
                Life::Made if self.random.chance(10) => {
                    self.fork_is_exact(number)?;
                    if self.random.chance(300) {
                        self.forks[number].life = Life::Discarded;
                    }
                    Vec::new()
                }
                Life::Made => Vec::new(),
                Life::Discarded => self.removals(number),
            };
            for Question { member, mut request } in questions {
                if let (Some(Broken::ForkOfLaggard), Request::ShareLayers { needed, .. }) = (self.broken, &mut request)
                {
                    *needed = Lsn::ZERO;
                }
                let asked = Box::new(request.clone());
                self.ask_for_fork(node_named(&member.node), ReplyTo::Fork { number, asked }, request);
            }
        }
        if !self.resting() {
            let pause = self.random.millis(2, 20);
            self.schedule(self.now() + pause, Event::ForkTick);
        }
        Ok(())
    }

    fn begin_fork(&mut self) {
        let mut sources = vec![self.metadata.newest().clone(); 2];
        let made = self.forks.iter().filter(|fork| matches!(fork.life, Life::Made));
        sources.extend(made.map(|fork| fork.descriptor.clone()));
        let source = &sources[self.random.below(sources.len() as u64) as usize];
        let path = source.path().expect("a recorded volume has a path");
        let is_cut = |at: &Position| path.sees(*at) && self.checker.boundary(*at) == Some(at.lsn);
        let cuts: Vec<Position> = self.checker.all_acknowledged().filter(is_cut).collect();
        let reach = self.window.as_ref().map_or(CUTS, |_| cuts.len().max(CUTS));
        let back = self.random.below(reach as u64) as usize;
        let Some(cut) = cuts.iter().rev().nth(back) else { return };
        let number = self.forks.len() as u8;
        let epoch = match self.broken {
            Some(Broken::TwoCountersOfEpochs) => cut.epoch.next(),
            _ => Epoch::from_raw(FIRST_EPOCH + u64::from(number)),
        };
        let new = (fork_volume(number), epoch);
        let fork = Fork::of(
            source,
            source,
            *cut,
            new,
            &mut Identities::from_seed([100 + number; 16]),
        );
        let fork = fork.expect("the cut is in the source's history");
        let descriptor = fork.planned().clone();
        for group in &descriptor.groups {
            let home = |node: &str| Home {
                node: node_named(node),
                group: GroupId::from_raw(group.group),
            };
            self.homes
                .extend(group.members.iter().map(|copy| (copy.segment, home(&copy.node))));
        }
        let life = Life::Making(fork.into(), Step::Create, self.now());
        self.forks.push(Forked { descriptor, life });
    }

    /// What is to be asked now.
    fn step_fork(&mut self, number: usize) -> Vec<Question> {
        let (now, is_impatient) = (self.now(), self.random.chance(200));
        let life = &mut self.forks[number].life;
        let Life::Making(fork, step, since) = life else {
            return Vec::new();
        };
        let open = fork.questions(*step);
        match (
            fork.is_enough(*step),
            STEPS.iter().skip_while(|done| *done != step).nth(1),
        ) {
            (Ok(()), _) if !open.is_empty() && !is_impatient => return open,
            (Ok(()), Some(next)) => (*step, *since) = (*next, now),
            (Ok(()), None) => *life = Life::Made,
            (Err(_), _) if now < *since + STEP_LIMIT => return open,
            (Err(_), _) => *life = Life::Discarded,
        }
        Vec::new()
    }

    fn removals(&self, number: usize) -> Vec<Question> {
        let descriptor = &self.forks[number].descriptor;
        let held = descriptor
            .listed()
            .filter(|copy| self.nodes[node_named(&copy.node)].segments.contains_key(&copy.segment));
        let removal = |copy: &volume::descriptor::MemberDescriptor| Question {
            member: copy.member(),
            request: Request::RemoveSegment {
                segment: copy.segment,
                epoch: Epoch::from_raw(u64::MAX),
            },
        };
        held.map(removal).collect()
    }

    /// A node has answered.
    pub(crate) fn fork_answered(&mut self, number: usize, request: &Request, mut response: Response) {
        match (self.broken, &mut response) {
            (Some(Broken::ForkBelowFolded), Response::LayersShared { floor }) => *floor = Lsn::ZERO,
            (Some(Broken::ForkOfLaggard), Response::Reach { last, .. }) => *last = Lsn::ZERO,
            _ => {}
        }
        if let Life::Making(fork, ..) = &mut self.forks[number].life {
            fork.answered(request, &response);
        }
    }

    /// Every fork that was made and is not discarded. Answers how many copies were looked at.
    pub(crate) fn forks_are_exact(&self) -> Result<u64, Violation> {
        let made = (0..self.forks.len()).filter(|number| matches!(self.forks[*number].life, Life::Made));
        made.map(|number| self.fork_is_exact(number)).sum()
    }

    fn fork_is_exact(&self, number: usize) -> Result<u64, Violation> {
        let descriptor = &self.forks[number].descriptor;
        let path = descriptor.path().expect("a fork has a path");
        let mut copies_count = 0;
        for group in &descriptor.groups {
            let id = GroupId::from_raw(group.group);
            let copies = group
                .members
                .iter()
                .map(|copy| (id, node_named(&copy.node), copy.segment));
            let has_vote = |(_, node, segment): &(GroupId, usize, SegmentId)| {
                let copy = self.nodes[*node]
                    .segments
                    .get(segment)
                    .filter(|_| !self.nodes[*node].disk.corruptions())
                    .filter(|_| self.nodes[*node].disk.store().missing_key(*segment).is_none());
                copy.is_some_and(|copy| copy.kind() == SegmentKind::Full && copy.vouches() && !copy.is_copying())
            };
            let sound: Vec<_> = copies.filter(has_vote).collect();
            copies_count += sound.len() as u64;
            let shown = self.group_shows_the_same(descriptor, id, &sound, &path, path.start().lsn);
            let shown = shown.and_then(|()| {
                let mut copies = sound.iter();
                copies.try_for_each(|(_, node, segment)| self.ends_at_its_cut(*node, *segment, &path))
            });
            shown.map_err(|(_, what)| {
                Promise::ForksAreExact.broken(format!("fork {number} at {}: {what}", path.start()))
            })?;
        }
        Ok(copies_count)
    }

    /// Shared layers have later versions of the source. A writer of the fork must never take them for its own.
    fn ends_at_its_cut(&self, node: usize, segment: SegmentId, path: &Path) -> Result<(), Violation> {
        let store = self.nodes[node].disk.store();
        let read = |read_point| store.read_pages(segment, path, read_point, FORK.page(0), BLOCKS);
        match read(path.start().lsn) == read(Lsn::MAX) {
            true => Ok(()),
            false => Err(Promise::ForksAreExact.broken(format!("storage-{} shows log above the cut", node + 1))),
        }
    }
}
