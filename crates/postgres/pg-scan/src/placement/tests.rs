use super::*;

fn runs(blocks: Range<u32>) -> Vec<Range<u32>> {
    let next = AtomicU32::new(blocks.start);
    std::iter::from_fn(|| claim(&next, blocks.end, next.load(Relaxed))).collect()
}

#[test]
fn runs_cover_each_block_once_and_are_aligned() {
    for blocks in [0..0, 0..1, 0..17, 0..10_001, u32::MAX - 5000..u32::MAX] {
        let runs = runs(blocks.clone());
        assert!(
            runs.iter()
                .all(|run| run.start / RUN_PAGES_MAX == (run.end - 1) / RUN_PAGES_MAX)
        );
        assert!(runs.into_iter().flatten().eq(blocks));
    }
}

#[test]
fn a_scan_starts_and_ends_with_short_runs() {
    let lengths: Vec<_> = runs(0..8192).iter().map(Range::len).collect();
    assert_eq!(lengths[..7], [16, 16, 32, 64, 128, 256, 256]);
    assert_eq!(lengths.last(), Some(&16));
    assert!(!may_look_ahead(0, 0) && may_look_ahead(256, 512) && !may_look_ahead(LOOKAHEAD_PAGES_MAX, u32::MAX));
}

#[test]
fn scattered_pages_neither_split_a_request_nor_cause_one() {
    assert_eq!(first_uncached(256..512, |block| block % 7 == 0), Some(256..512));
    assert_eq!(first_uncached(256..512, |block| block % 7 != 0), None);
}

#[test]
fn a_request_covers_the_windows_with_enough_uncached_pages() {
    let pushed = |uncached: Range<u32>| first_uncached(0..100, |block| !uncached.contains(&block));
    assert_eq!(pushed(0..0), None);
    assert_eq!(pushed(0..100), Some(0..100));
    assert_eq!(pushed(28..68), Some(16..80));
    assert_eq!(pushed(29..67), Some(32..64));
    assert_eq!(
        first_uncached(u32::MAX - 5..u32::MAX, |_| false),
        Some(u32::MAX - 5..u32::MAX)
    );
}

#[test]
fn failing_work_is_paused_and_resumes_when_it_succeeds() {
    let mut backoff = Backoff::EVALUATION;
    let mut attempts = |pages: Range<u32>, fails: fn(u32) -> bool| {
        let tried = pages.filter(|&page| {
            let is_tried = !backoff.is_paused(page);
            backoff.note_attempt(page, 1, fails(page).into());
            is_tried
        });
        tried.count()
    };
    assert_eq!(attempts(0..10_000, |page| page % 3 == 0), 10_000);
    assert!(attempts(10_000..20_000, |_| true) < 300);
    assert!(8900 < attempts(20_000..30_000, |_| false));
    assert!(!backoff.is_probing());
}

#[test]
fn a_table_is_fetched_at_its_second_scan_if_it_would_stay_cached() {
    let tables = PushedTables {
        clock: AtomicU32::new(u32::MAX - 500),
        slots: [const { AtomicU64::new(0) }; TABLES_MAX],
    };
    let fetches = |(number, pages): (u64, u32)| {
        let table = Table {
            hash: number << 32 | number,
            pages,
            cache_pages: 1000,
        };
        let fetches = tables.should_fetch(table);
        if !fetches {
            tables.note_request(table, pages);
        }
        fetches
    };
    let (small, large) = ((1, 400), (2, 1001));
    assert_eq!([small, large, large, small].map(fetches), [false, false, false, true]);
    let partitions = [(3, 400), (4, 400), (5, 400)];
    assert!(!partitions.repeat(3).into_iter().any(fetches));
}
