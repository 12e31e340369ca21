//! Pages that were made before, and are read again.

use super::*;

#[test]
fn a_page_made_before_takes_in_what_came_late_and_what_was_truncated() {
    let mut world = World::new();
    world.append(&[vec![1, 50]], 1);
    world.miss(&[vec![1, 60]], 1);
    world.append(&[vec![1, 70]], 1);
    world.sync();
    // As of a read point that the copy is not complete for: nobody asks for it, but it must not be remembered either.
    let read = |world: &World| {
        let page = world
            .store
            .read_pages(SEGMENT, &world.path, world.last.lsn, FORK.page(1), 1);
        page.expect("a page").remove(0)
    };
    read(&world);
    world.fill_holes();
    world.sync();
    assert!(read(&world) == world.model.page(&world.path, world.last.lsn, 1));
    world.check();
    world.append(&[vec![TRUNCATE, 1]], 1);
    world.sync();
    world.check();
    world.append(&[vec![1, 80]], 1);
    world.sync();
    world.check();
}

/// Found by simulation: a read as of where the copy was complete was carried out after that had been materialized. It showed a page
/// without some of its records, and kept it for others to build on.
#[test]
fn nothing_is_read_as_of_where_versions_may_be_folded() {
    let mut world = World::new();
    world.append(&[vec![1, 50]], 1);
    world.sync();
    world.announce(100, true);
    world.store.write_memtables().expect("a good disk");
    world.append(&[vec![1, 60]], 1);
    let before = world.last.lsn;
    world.append(&[vec![TRUNCATE, 1]], 1);
    world.sync();
    let read = |world: &World| {
        world
            .store
            .read_pages(SEGMENT, &world.path, before, FORK.page(1), 1)
            .map(|mut pages| pages.remove(0))
    };
    let page = world.model.page(&world.path, before, 1);
    assert!(read(&world) == Ok(page.into()));
    world.announce(0, true);
    world.store.write_memtables().expect("a good disk");
    let materialized = ReadError::Materialized {
        read_point: before,
        through: world.last.lsn,
    };
    assert_eq!(read(&world).err(), Some(materialized.clone()));
    let scanned = world.store.scan_catalog(SEGMENT, &world.path, before, None, 1);
    assert_eq!(scanned, Err(materialized));
    world.check();
}

/// Thousands of changes of one page, read after each: only what is new is applied.
#[test]
fn reading_a_hot_page_costs_what_is_new() {
    let mut world = World::new();
    let applied = |world: &World| {
        let page = world
            .store
            .read_pages(SEGMENT, &world.path, world.last.lsn, FORK.page(1), 1);
        page.expect("a page")
    };
    let counting = Counting::default();
    world.store = PageStore::open(
        Arc::new(world.disk.clone()),
        StoreConfig::default(),
        Arc::new(counting.clone()),
    )
    .expect("the store opens")
    .store;
    for flush in 0..3000u32 {
        world.append(&[vec![1, 20 + (flush % 200) as u8]], 1);
        world.sync();
        applied(&world);
    }
    assert_eq!(counting.0.load(std::sync::atomic::Ordering::Relaxed), 3000);
    world.check();
}

#[derive(Clone, Default)]
struct Counting(Arc<std::sync::atomic::AtomicU64>);

impl Engine for Counting {
    fn id(&self) -> EngineId {
        EngineId::new("toy", 1, 8 << 10).expect("a name and a page size")
    }

    fn touches(&self, record: &[u8], end: Lsn, touches: &mut Vec<Touch>) -> Result<(), EngineError> {
        Toy.touches(record, end, touches)
    }

    fn apply(&self, record: &[u8], end: Lsn, key: PageKey, page: &mut [u8]) -> Result<(), EngineError> {
        self.0.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
        Toy.apply(record, end, key, page)
    }
}
