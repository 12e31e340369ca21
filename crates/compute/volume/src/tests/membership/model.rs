//! Changes of members under any order of events.

use super::*;

/// Seven copies, the descriptor, and writers that follow each other. What a copy has not acknowledged an opener may miss.
struct Model {
    /// Up to where each of A to G is complete; G counts only once it is whole.
    complete: [u64; 7],
    present: [bool; 7],
    exists: bool,
    /// G is no copy in the making any more.
    whole: bool,
    sent: u64,
    acknowledged: u64,
    descriptor: GroupDescriptor,
    /// A change of the descriptor that is on its way, and whether the store has made it.
    asked: Option<(GroupDescriptor, bool)>,
    counting: Membership,
    change: Option<Change>,
    now: u64,
}

impl Model {
    fn new() -> Model {
        Model {
            complete: [1; 7],
            present: [true; 7],
            exists: false,
            whole: false,
            sent: 1,
            acknowledged: 1,
            descriptor: group(),
            asked: None,
            counting: group().membership(),
            change: Change::new(&group(), segment('F'), member('G'), true),
            now: 0,
        }
    }

    /// What a copy acknowledges: one that is being copied acknowledges nothing.
    fn vote(&self, copy: usize) -> u64 {
        if copy == 6 && !self.whole {
            0
        } else {
            self.complete[copy]
        }
    }

    fn votes(&self) -> impl Fn(SegmentId) -> Lsn + '_ {
        |segment| Lsn::from_raw(self.vote(usize::from(segment.bytes()[0] - b'A')))
    }

    fn acknowledge(&mut self) {
        self.acknowledged = self.acknowledged.max(self.counting.durable(self.votes()).raw());
    }

    fn act(&mut self, action: u8, copy: usize) {
        match action {
            // Log is sent, and taken by a copy that is there.
            0 => self.sent += 1,
            1 | 2 if self.present[copy] && (copy != 6 || self.exists) => {
                self.complete[copy] = self.sent;
                self.acknowledge();
            }
            3 => self.present[copy] = !self.present[copy],
            // G has copied everything that one source has, which may be less than what was acknowledged, and votes from now on.
            4 if self.exists && self.present[6] && !self.whole => {
                self.complete[6] = self.complete[copy % 6].max(self.complete[6]);
                self.whole = 0 < self.complete[6];
            }
            5 => self.now += 7,
            6 => self.answer(),
            7 => {
                if let Some((group, done @ false)) = &mut self.asked {
                    (self.descriptor, *done) = (group.clone(), true);
                }
            }
            8 if copy == 0 => self.next_reign(),
            _ => self.tick(),
        }
    }

    fn tick(&mut self) {
        let one = |copy: usize| CopyStanding {
            member: member(char::from(b'A' + copy as u8)).member(),
            live: self.present[copy],
            vouches: 0 < self.vote(copy),
            complete: Lsn::from_raw(self.vote(copy)),
        };
        let standing: Vec<CopyStanding> = (0..7).map(one).collect();
        let mut effects = Vec::new();
        if let Some(change) = &mut self.change {
            change.tick(seconds(self.now), &standing, &mut effects);
        }
        self.perform(effects);
    }

    fn answer(&mut self) {
        let mut effects = Vec::new();
        match (&mut self.change, &self.asked) {
            (Some(change), Some((_, true))) => {
                change.recorded(&mut effects);
                self.asked = None;
            }
            (Some(change), None) if self.exists => change.created(&mut effects),
            _ => {}
        }
        self.perform(effects);
    }

    fn perform(&mut self, effects: Vec<ChangeEffect>) {
        for effect in effects {
            match effect {
                ChangeEffect::Create(_) => self.exists = true,
                ChangeEffect::Count { membership, .. } => {
                    self.counting = membership;
                    self.acknowledge();
                }
                ChangeEffect::Record(group) => self.asked = Some((group, false)),
                ChangeEffect::Remove(loser) => {
                    if loser.segment == segment('G') {
                        (self.exists, self.whole, self.complete[6]) = (false, false, 0);
                    } else {
                        self.complete[5] = 0;
                    }
                }
                ChangeEffect::Ended(_) => {
                    self.change = Change::new(&self.descriptor, segment('F'), member('G'), true);
                }
            }
        }
    }

    /// The writer dies; what it asked of the store is done or not. The next one fences by the descriptor, finds the end from the
    /// copies that promise, and brings a writable set up to it: as many as are there, or nothing happens.
    fn next_reign(&mut self) {
        let fence = self.descriptor.membership();
        let promising: BTreeSet<SegmentId> = (0..7)
            .filter(|copy| self.present[*copy] && 0 < self.vote(*copy))
            .map(|copy| segment(char::from(b'A' + copy as u8)))
            .collect();
        if !fence.writable(&promising) {
            return;
        }
        let end = (0..7)
            .filter(|copy| self.present[*copy])
            .map(|copy| self.vote(copy))
            .max()
            .unwrap_or(0);
        for copy in (0..7)
            .filter(|copy| self.present[*copy] && 0 < self.vote(*copy))
            .collect::<Vec<_>>()
        {
            self.complete[copy] = end;
        }
        (self.sent, self.asked, self.counting) = (end, None, fence);
        self.change = Change::resume(&self.descriptor, true);
        self.acknowledge();
    }

    /// Every set of copies that an opener may hear, by the descriptor as it is, includes one with everything acknowledged.
    fn check(&self) {
        let fence = self.descriptor.membership();
        for chosen in 0_u32..1 << 7 {
            let heard: Vec<usize> = (0..7)
                .filter(|copy| chosen >> copy & 1 == 1 && 0 < self.vote(*copy))
                .collect();
            let promised = heard
                .iter()
                .map(|copy| segment(char::from(b'A' + *copy as u8)))
                .collect();
            if fence.fenced(&promised) {
                let found = heard.iter().map(|copy| self.vote(*copy)).max().unwrap_or(0);
                assert!(
                    self.acknowledged <= found,
                    "{} was acknowledged, but {heard:?} know only {found} of it; votes {:?}, record {:?}",
                    self.acknowledged,
                    (0..7).map(|copy| self.vote(copy)).collect::<Vec<_>>(),
                    self.descriptor,
                );
            }
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(test_support::scaled(100, 2000)))]

    /// Whatever comes in between (copies that go and return, a writer that dies anywhere, a record that was changed without
    /// its knowing), an opener finds everything that was acknowledged.
    #[test]
    fn an_opener_never_misses_anything_at_any_step_of_a_change(
        actions in prop::collection::vec((0_u8..12, 0_usize..7), 1..200),
    ) {
        let mut model = Model::new();
        for (action, copy) in actions {
            model.act(action, copy);
            model.check();
        }
    }
}

/// The model finds a change that is wrong: counting the new list alone while the descriptor still names the old one.
#[test]
#[should_panic(expected = "was acknowledged, but")]
fn the_model_notices_a_list_that_counts_too_early() {
    let mut model = Model::new();
    model.exists = true;
    model.whole = true;
    model.counting = Membership::new("ABCDEG".chars().map(segment).collect());
    model.sent = 9;
    for copy in [0, 1, 2, 6] {
        model.complete[copy] = 9;
    }
    model.acknowledge();
    model.check();
}
