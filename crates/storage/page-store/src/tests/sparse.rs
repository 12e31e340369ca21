//! A store whose layers begin sparse, against the naive model.

use std::collections::BTreeSet;

use io::Disk;
use proptest::prelude::*;
use units::Position;
use wire_format::versions::{Origin, Outline};

use super::archived::{asked, pass};
use super::copies::Target;
use super::toy::*;
use super::world::*;
use crate::layer::{FOLDER, file_name};
use crate::{Fetch, Progress, ReadError};

/// A store that has the outlines of a world's history, in several passes, and the one object that has their blocks.
struct Restore {
    world: World,
    target: Target,
    object: Vec<u8>,
}

impl Restore {
    fn new() -> Restore {
        Restore::sized(6, 40, 1000)
    }

    /// One whose pieces have several blocks.
    fn with_long_pieces() -> Restore {
        Restore::sized(2, 400, u32::MAX)
    }

    fn sized(passes_count: usize, appends_count: usize, part_bytes: u32) -> Restore {
        let (mut world, mut target, mut object) = (World::new(), Target::new(), Vec::new());
        assert!(!target.store.has_unfetched());
        for round in 0..passes_count {
            appended(&mut world, appends_count);
            world.store.write_memtables().expect("a good disk");
            for (number, (from, versions)) in pass(&world, target.complete, part_bytes).into_iter().enumerate() {
                let outline = Outline {
                    from,
                    next: versions.next.clone(),
                    runs: versions.runs.clone(),
                    origin: Origin {
                        archive: 9,
                        list: 1,
                        random: 2,
                        offset: object.len() as u64,
                    },
                };
                object.extend_from_slice(&versions.content);
                // A layer may have both.
                let taken = match (round + number) % 4 {
                    3 => target.store.take_archived(SEGMENT, &outline.from, &versions),
                    _ => target.store.take_outline(SEGMENT, &outline),
                };
                taken.expect("a good disk");
            }
            target.complete = world.newest_complete();
        }
        Restore { world, target, object }
    }

    fn bytes_of(&self, fetch: &Fetch) -> &[u8] {
        &self.object[fetch.origin().offset as usize..][..fetch.bytes() as usize]
    }

    /// Whether the archive had to be asked.
    fn bring(&self, mut fetch: Fetch) -> Result<bool, ReadError> {
        let store = &self.target.store;
        if store.find_fetched(&mut fetch)? {
            return Ok(false);
        }
        let bytes = self.bytes_of(&fetch);
        assert!(store.take_fetched(&mut fetch, bytes)?);
        Ok(true)
    }

    /// How many pieces the archive was asked for.
    fn bring_all(&self) -> usize {
        let store = &self.target.store;
        let fetches = std::iter::from_fn(|| store.awaited_fetch().or_else(|| store.next_fetch()));
        let asked = fetches.map(|fetch| self.bring(fetch).expect("a good disk"));
        asked.filter(|is_asked| *is_asked).count()
    }

    /// Reads a page, and brings only what the read waits for. Returns the number of bytes that it brought.
    fn check_page(&self, block: u32) -> u64 {
        let mut fetched_bytes = 0;
        let (path, at) = (&self.world.path, self.target.complete.lsn);
        let read = |store: &crate::PageStore| store.read_pages(SEGMENT, path, at, FORK.page(block), 1);
        while let Err(error) = read(&self.target.store) {
            assert_eq!(error, ReadError::NotFetched { archive: 9 });
            let fetch = self.target.store.awaited_fetch().expect("the read has asked for it");
            fetched_bytes += self.bytes_of(&fetch).len() as u64;
            self.bring(fetch).expect("a good disk");
        }
        assert_eq!(read(&self.target.store), read(&self.world.store));
        fetched_bytes
    }

    fn restart(&mut self) {
        self.target.store = open(&self.target.disk).store;
    }

    /// Everything is here, right, and sound at rest.
    fn check_whole(&mut self) {
        self.bring_all();
        self.target.check(&self.world);
        self.target.disk.cut_power(0);
        self.restart();
        assert!(!self.target.store.has_unfetched());
        assert_eq!(self.target.store.scrub(&|_| true).expect("a good disk").damaged, 0);
        self.target.check(&self.world);
    }
}

#[test]
fn a_read_fetches_what_it_needs_and_upkeep_takes_nothing_unfetched_for_damage() {
    let mut restore = Restore::new();
    let (store, all) = (&restore.target.store, restore.target.store.unfetched_bytes(SEGMENT));
    assert!((1..all).contains(&restore.check_page(2)));
    assert_eq!(restore.check_page(2), 0);
    assert_eq!(store.scrub(&|_| true).expect("a good disk").damaged, 0);
    let horizon = restore.world.store.segment(SEGMENT).expect("it is there").horizon();
    horizon
        .into_iter()
        .for_each(|horizon| store.set_horizon(SEGMENT, horizon));
    while store.maintain(&|| ()).expect("nothing fails") != Progress::Idle {}
    assert!(store.has_unfetched() && !store.is_damaged(SEGMENT));
    restore.check_whole();
}

#[test]
fn a_read_asks_for_the_marks_of_its_fork_together_with_its_versions() {
    let asked_by = |read: &dyn Fn(&Restore) -> bool| {
        let restore = Restore::with_long_pieces();
        assert!(!read(&restore), "nothing is fetched yet");
        let fetches: Vec<Fetch> = std::iter::from_fn(|| restore.target.store.awaited_fetch()).collect();
        BTreeSet::from_iter(
            fetches
                .iter()
                .flat_map(|fetch| (fetch.origin().offset..).take(fetch.bytes() as usize)),
        )
    };
    let of_marks = asked_by(&|Restore { target, .. }| {
        let segment = target.store.segment(SEGMENT).expect("it is there");
        segment.marks(FORK, &target.store.blocks).is_ok()
    });
    let of_versions = asked_by(&|Restore { world, target, .. }| {
        let segment = target.store.segment(SEGMENT).expect("it is there");
        let (page, at) = (FORK.page(2), target.complete.lsn);
        segment
            .visible(
                &crate::key::Key::Page(page),
                &world.path,
                Default::default(),
                at,
                &target.store.blocks,
            )
            .is_ok()
    });
    assert!(!of_marks.is_subset(&of_versions), "the marks lie in other pieces");
    for count in [1, 2] {
        let of_read = asked_by(&|Restore { world, target, .. }| {
            let read = (target.store).read_pages(SEGMENT, &world.path, target.complete.lsn, FORK.page(2), count);
            read.is_ok()
        });
        assert!(of_marks.is_subset(&of_read));
    }
}

#[test]
fn a_read_fetches_parts_of_pieces_and_waits_for_no_sync() {
    let place = |fetch: &Fetch| (fetch.origin().offset, fetch.bytes());
    let mut restore = Restore::with_long_pieces();
    let store = &restore.target.store;
    let pieces = BTreeSet::from_iter(
        Vec::from_iter(std::iter::from_fn(|| store.next_fetch()))
            .iter()
            .map(place),
    );
    let read = store.read_pages(
        SEGMENT,
        &restore.world.path,
        restore.target.complete.lsn,
        FORK.page(2),
        1,
    );
    assert_eq!(read, Err(ReadError::NotFetched { archive: 9 }));
    let awaited = Vec::from_iter(std::iter::from_fn(|| store.awaited_fetch()));
    assert!(awaited.iter().any(|fetch| !pieces.contains(&place(fetch))));
    drop(awaited);
    restore.target.disk.fail_syncs(true);
    for block in 0..7 {
        restore.check_page(block);
    }
    restore.target.disk.fail_syncs(false);
    restore.check_whole();
}

#[test]
fn other_bytes_are_not_taken_and_keep_no_other_piece_back() {
    let mut restore = Restore::new();
    let store = &restore.target.store;
    let mut fetch = store.next_fetch().expect("something is unfetched");
    let (spoiled, sound) = (fetch.origin(), restore.bytes_of(&fetch).to_vec());
    let flipped = |at: usize| [&sound[..at], &[!sound[at]], &sound[at + 1..]].concat();
    let (short, long) = (sound[1..].to_vec(), [&sound[..], &[0]].concat());
    for other in (0..sound.len())
        .map(flipped)
        .chain([short, long, Vec::new(), vec![0; sound.len()]])
    {
        assert_eq!(store.take_fetched(&mut fetch, &other), Ok(false));
    }
    drop(fetch);
    for _ in 0..2000 {
        let fetch = store.next_fetch().expect("one stays");
        if fetch.origin() != spoiled {
            restore.bring(fetch).expect("a good disk");
        }
    }
    assert_eq!(store.unfetched_bytes(SEGMENT), sound.len() as u64);
    restore.check_whole();
}

#[test]
fn what_was_fetched_before_a_restart_is_not_fetched_again() {
    let (all, mut restore) = (Restore::new().bring_all(), Restore::new());
    for _ in 0..all / 2 {
        let fetch = restore.target.store.next_fetch().expect("half is left");
        assert_eq!(restore.bring(fetch), Ok(true));
    }
    restore.restart();
    assert_eq!(restore.bring_all(), all - all / 2);
    restore.check_whole();
}

#[test]
fn a_piece_is_taken_while_the_manifest_is_being_written() {
    let restore = Restore::new();
    let (fetch, (done, is_done)) = (restore.target.store.next_fetch(), std::sync::mpsc::channel());
    std::thread::scope(|scope| {
        let _writing = restore.target.store.manifest.lock();
        scope.spawn(|| done.send(restore.bring(fetch.expect("something is unfetched"))));
        assert_eq!(is_done.recv_timeout(std::time::Duration::from_secs(30)), Ok(Ok(true)));
    });
}

#[test]
fn a_sync_that_fails_leaves_the_layer_sparse() {
    let mut restore = Restore::new();
    restore.target.disk.fail_syncs(true);
    let mut fetches = std::iter::from_fn(|| restore.target.store.next_fetch());
    assert!(fetches.any(|fetch| restore.bring(fetch).is_err()));
    restore.target.disk.fail_syncs(false);
    restore.check_whole();
}

#[test]
fn a_piece_that_comes_after_its_segment_has_gone_leaves_no_file() {
    let restore = Restore::new();
    let (store, disk) = (&restore.target.store, &restore.target.disk);
    let mut fetch = store.next_fetch().expect("something is unfetched");
    // The index is read while the file is there.
    assert_eq!(store.find_fetched(&mut fetch), Ok(false));
    assert!(store.is_unfetched(fetch.layer()));
    let removal = crate::JournalEntry::State {
        segment: SEGMENT,
        bytes: Default::default(),
    };
    store
        .append(&[removal])
        .and_then(|()| store.sync())
        .expect("a good disk");
    while store.maintain(&|| ()).expect("nothing fails") != Progress::Idle {}
    assert!(!store.is_unfetched(fetch.layer()));
    let bytes = restore.bytes_of(&fetch);
    assert_ne!(store.take_fetched(&mut fetch, bytes), Ok(false));
    drop(fetch);
    assert_eq!(disk.list(FOLDER).expect("a good disk"), Vec::<String>::new());
}

#[test]
fn a_sparse_layer_that_rots_costs_the_vote_and_is_repaired_whole() {
    let mut restore = Restore::new();
    let store = &restore.target.store;
    // The last piece of the largest layer stays away.
    let mut fetches: Vec<Fetch> = std::iter::from_fn(|| store.next_fetch()).collect();
    let last = fetches.pop();
    for fetch in fetches {
        restore.bring(fetch).expect("a good disk");
    }
    let layers = store.segment(SEGMENT).expect("it is there").layers();
    let layer = layers
        .iter()
        .find(|layer| layer.is_sparse())
        .expect("one piece is away");
    restore.target.disk.flip_bit(&file_name(layer.number), 5);
    let mut from = Some(Default::default());
    while let Some(Ok(given)) =
        from.map(|from| store.versions(SEGMENT, &asked(&restore.world, Position::ZERO, from, 1)))
    {
        from = given.next;
    }
    assert!(store.is_damaged(SEGMENT));
    drop((last, layers));
    let mut repair = store
        .begin_repair(SEGMENT)
        .expect("a good disk")
        .expect("peers have it");
    while let Some(from) = repair.wants() {
        let given = restore
            .world
            .store
            .versions(SEGMENT, &asked(&restore.world, Position::ZERO, from, 1000));
        store
            .repair(&mut repair, &given.expect("a good disk"))
            .expect("a good disk");
    }
    assert_eq!(store.end_repair(repair), Ok(true));
    assert!(!store.has_unfetched());
    restore.check_whole();
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn fetches_may_end_or_fail_in_any_order(steps in prop::collection::vec((0..6u8, 0..1000usize), 0..200)) {
        let (mut restore, mut running) = (Restore::with_long_pieces(), Vec::new());
        let (store, at) = (&restore.target.store, restore.target.complete.lsn);
        for (step, random) in steps {
            let read = |store: &crate::PageStore| store.read_pages(SEGMENT, &restore.world.path, at, FORK.page(random as u32 % 7), 1);
            let not_fetched = Err(ReadError::NotFetched { archive: 9 });
            match step {
                0 => prop_assert!([read(&restore.world.store), not_fetched].contains(&read(store))),
                1 => running.extend(std::iter::from_fn(|| store.awaited_fetch()).take(3)),
                2 => running.extend(store.next_fetch()),
                _ if running.is_empty() => {}
                3 => drop(running.swap_remove(random % running.len())),
                _ => prop_assert!(restore.bring(running.swap_remove(random % running.len())).is_ok()),
            }
        }
        drop(running);
        restore.check_whole();
    }

    #[test]
    fn no_power_cut_makes_a_wrong_page(steps in prop::collection::vec((0..4u8, any::<u64>()), 0..40)) {
        let mut restore = Restore::new();
        for (step, mut random) in steps {
            match step {
                0 => {
                    restore.check_page((random % 7) as u32);
                }
                1 => {
                    restore.target.disk.cut_power_anyhow(|| {
                        random = random.rotate_right(1);
                        random & 1 == 0
                    });
                    restore.restart();
                }
                _ => {
                    let brought = restore.target.store.next_fetch().map(|fetch| restore.bring(fetch));
                    brought.transpose().expect("a good disk");
                }
            }
            prop_assert!(!restore.target.store.is_damaged(SEGMENT));
        }
        restore.check_whole();
    }
}
