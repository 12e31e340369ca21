//! Seeded histories in which processes run any procedure at any time, freeze, die, and share a name with their predecessors.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::pin::Pin;
use std::task::{Context, Poll, Waker};

use super::group::{Conflict, Group, Point, Slot};
use super::steps::{Assignment, Destination, Effects, Fenced, State, Writer, release};

const SEEDS_COUNT: u64 = 200;
const PROCESSES_COUNT: usize = 5;

/// The numbers of commits, in their order.
type Log = Vec<u64>;

#[derive(Default)]
struct World {
    seed: u64,
    random: u64,
    counter: u64,
    group: Group,
    /// The volume and the latest epoch of each slot.
    slots: BTreeMap<Slot, (String, u64)>,
    volumes: BTreeMap<String, Log>,
    /// What Galera has ordered in each term. The servers of an earlier term may still add to theirs.
    orders: BTreeMap<u64, Log>,
    servers: Vec<Assignment>,
    acknowledged: Log,
    /// How often each kind of step has succeeded.
    tally: BTreeMap<&'static str, u64>,
}

impl World {
    fn below(&mut self, limit: usize) -> usize {
        self.random = self
            .random
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1_442_695_040_888_963_407);
        (self.random >> 33) as usize % limit
    }

    fn next(&mut self) -> u64 {
        self.counter += 1;
        self.counter
    }

    fn state(&self, volume: &str) -> State {
        let sequence = self.volumes[volume].len() as u64;
        State {
            point: Point {
                volume: volume.to_owned(),
                epoch: 0,
                lsn: sequence,
            },
            sequence,
        }
    }

    /// Makes the order of a server's term durable on its volume, unless that is fenced.
    fn apply(&mut self, own: &Assignment, epoch: u64) -> Result<(), Conflict> {
        self.slots
            .get(&own.slot)
            .filter(|(_, latest)| *latest == epoch)
            .ok_or(Conflict::Changed)?;
        let order = self.orders[&own.term].clone();
        assert!(
            order.starts_with(&self.volumes[&own.volume]),
            "seed {}: a writer has diverged",
            self.seed
        );
        self.volumes.insert(own.volume.clone(), order);
        Ok(())
    }

    fn check(&self) {
        let logs = self.group.members.keys().map(|slot| &self.volumes[&self.slots[slot].0]);
        let best = logs.clone().max_by_key(|log| log.len()).unwrap();
        assert!(
            best.starts_with(&self.acknowledged),
            "seed {}: a commit is lost",
            self.seed
        );
        assert!(
            logs.into_iter().all(|log| best.starts_with(log)),
            "seed {}: the members differ",
            self.seed
        );
    }
}

struct Model(RefCell<World>);

impl Model {
    /// Lets other processes run, and then acts atomically. Sometimes the answer is lost.
    async fn act<T>(&self, action: impl FnOnce(&mut World) -> Result<T, Conflict>) -> Result<T, Conflict> {
        let mut polls = [Poll::Pending, Poll::Ready(())].into_iter();
        std::future::poll_fn(|_| polls.next().unwrap()).await;
        let world = &mut *self.0.borrow_mut();
        let outcome = action(world);
        world.slots.retain(|slot, _| world.group.needs(*slot));
        world.check();
        if world.below(100) == 0 {
            Err(Conflict::Changed)
        } else {
            outcome
        }
    }

    fn below(&self, limit: usize) -> usize {
        self.0.borrow_mut().below(limit)
    }

    fn count(&self, what: &'static str) {
        *self.0.borrow_mut().tally.entry(what).or_default() += 1;
    }

    fn begin_order(&self, own: &Assignment) {
        let world = &mut *self.0.borrow_mut();
        world
            .orders
            .entry(own.term)
            .or_insert_with(|| world.volumes[&own.volume].clone());
        world.servers.push(own.clone());
    }

    async fn live(&self) -> Result<(), Conflict> {
        let number = self.below(3);
        let writer = Writer {
            name: number.to_string(),
            is_first: number == 0,
        };
        let group = self.update(|_| Ok(())).await?;
        let cut = self.act(|world| {
            let donors = Vec::from_iter(world.servers.iter().filter(|one| one.term == group.term).cloned());
            let donor = donors.get(world.below(donors.len().max(1))).ok_or(Conflict::Changed)?;
            Ok(world.state(&donor.volume))
        });
        let (own, what) = match self.below(16) {
            0 => (writer.recover(self, group.term).await?, "recover"),
            _ => (writer.join(self, &group, cut).await?, "join"),
        };
        let opened = self.fence(own.slot).await?;
        (opened.end.point.volume == own.volume)
            .then_some(())
            .ok_or(Conflict::Changed)?;
        self.update(|group| group.confirm(own.term, &own.volume, opened.epoch))
            .await?;
        self.count(what);
        self.begin_order(&own);
        self.serve(&writer, own, opened.epoch).await
    }

    async fn serve(&self, writer: &Writer, mut own: Assignment, epoch: u64) -> Result<(), Conflict> {
        loop {
            let (group, durable) = self
                .act(|world| Ok((world.group.clone(), world.state(&own.volume))))
                .await?;
            match self.below(40) {
                0 => drop(
                    self.update(|group| group.request_backtrack("job", durable.point.clone()))
                        .await?,
                ),
                1..4 => {
                    writer.continue_alone(self, own.term, epoch, durable.sequence).await?;
                    own.term += 1;
                    self.begin_order(&own);
                    self.count("continue");
                }
                4..10 if group.term == own.term => {
                    let absent = group.members.keys().nth(self.below(group.members.len())).unwrap();
                    release(self, &group, *absent, epoch, durable.sequence).await?;
                    self.count("release");
                }
                4..20 => self.act(|world| world.apply(&own, epoch)).await?,
                _ => {
                    self.act(|world| {
                        let commit = world.next();
                        world.orders.get_mut(&own.term).unwrap().push(commit);
                        world.apply(&own, epoch)?;
                        let log = world.volumes[&own.volume].clone();
                        assert!(
                            log.starts_with(&world.acknowledged),
                            "seed {}: two histories",
                            world.seed
                        );
                        world.acknowledged = log;
                        Ok(())
                    })
                    .await?;
                    self.count("commit");
                }
            }
        }
    }
}

impl Effects for Model {
    type Error = Conflict;

    async fn update(&self, change: impl Fn(&mut Group) -> Result<(), Conflict>) -> Result<Group, Conflict> {
        self.act(|world| {
            world.group = world.group.after(change)?;
            Ok(world.group.clone())
        })
        .await
    }

    async fn unused_slot(&self) -> Result<Slot, Conflict> {
        self.act(|world| Ok(Slot(world.next()))).await
    }

    async fn fence(&self, slot: Slot) -> Result<Fenced, Conflict> {
        self.act(|world| {
            let epoch = world.next();
            world.slots.get_mut(&slot).ok_or(Conflict::Changed)?.1 = epoch;
            Ok(Fenced {
                epoch,
                end: world.state(&world.slots[&slot].0),
            })
        })
        .await
    }

    async fn fork(&self, source: &Point, into: Destination<'_>) -> Result<String, Conflict> {
        self.act(|world| {
            let (volume, log) = (
                world.next().to_string(),
                world.volumes[&source.volume][..source.lsn as usize].to_vec(),
            );
            let (slot, epoch) = match into {
                Destination::New(slot) => (slot, 0),
                Destination::Superseding(old) | Destination::Abandoning(old) => (Slot::CLUSTER, old.epoch),
            };
            if world.slots.get(&slot).is_some_and(|(_, latest)| *latest != epoch) {
                return Err(Conflict::Changed);
            }
            if let Destination::Abandoning(old) = into {
                let undone = std::mem::replace(&mut world.acknowledged, log.clone());
                assert!(
                    world.volumes[&old.end.point.volume].starts_with(&undone),
                    "seed {}: no undo",
                    world.seed
                );
                *world.tally.entry("backtrack").or_default() += 1;
            }
            world.slots.insert(slot, (volume.clone(), epoch));
            world.volumes.insert(volume.clone(), log);
            Ok(volume)
        })
        .await
    }

    fn refusal(_: &Conflict) -> Option<String> {
        None
    }
}

#[test]
fn no_interleaving_loses_an_acknowledged_commit() {
    let mut tally = BTreeMap::new();
    for seed in 0..SEEDS_COUNT {
        let model = Model(RefCell::new(World {
            seed,
            random: seed,
            slots: [(Slot::CLUSTER, ("first".to_owned(), 0))].into(),
            volumes: [("first".to_owned(), Log::new())].into(),
            tally,
            ..World::default()
        }));
        let mut processes: [Pin<Box<_>>; PROCESSES_COUNT] = std::array::from_fn(|_| Box::pin(model.live()));
        for _ in 0..400 {
            // The last processes run rarely, so they act on what they have read long ago.
            let process = &mut processes[model.below(1 + model.below(PROCESSES_COUNT))];
            for _ in 0..model.below(16) {
                if process
                    .as_mut()
                    .poll(&mut Context::from_waker(Waker::noop()))
                    .is_ready()
                {
                    *process = Box::pin(model.live());
                }
            }
        }
        tally = std::mem::take(&mut model.0.borrow_mut().tally);
    }
    assert!(
        tally.len() == 6 && tally.values().all(|count| SEEDS_COUNT < *count),
        "{tally:?}"
    );
}
