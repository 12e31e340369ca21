use proptest::prelude::*;

use super::*;

const MILLISECOND: Duration = Duration::from_millis(1);

fn pool_key(role: u8, database: u8, fingerprint: Option<u64>) -> PoolKey {
    PoolKey {
        role: role.to_string().into(),
        database: database.to_string().into(),
        fingerprint,
    }
}

fn limits(all: usize) -> Limits {
    Limits {
        all,
        reserve: 0,
        of_role: usize::MAX,
        of_database: usize::MAX,
        moves_always: false,
    }
}

/// Clients that each want a backend again as soon as they have given theirs back, one each millisecond. Gives how often those of each
/// pool key had one, and how many backends were started.
fn crowd(slots_count: usize, clients: &[(PoolKey, usize)], stuck: &[PoolKey]) -> (Vec<usize>, usize) {
    let mut now = Instant::now();
    let mut slots = Slots::<(), (), u8>::new(now, limits(slots_count));
    stuck.iter().for_each(|pool_key| slots.take(pool_key.clone()));
    for (pool_key, count) in clients {
        for _ in 0..*count {
            slots.wait(now, now, pool_key.clone(), false, None, ());
        }
    }
    let (mut busy, mut time_slices, mut started) = (VecDeque::new(), vec![0; clients.len()], 0);
    for _ in 0..10_000 {
        while let Some((pool_key, (), grant)) = slots.next_grant(now) {
            time_slices[clients
                .iter()
                .position(|(known, _)| *known == pool_key)
                .expect("it waited")] += 1;
            started += usize::from(grant != Grant::Free(()));
            busy.push_back(pool_key);
        }
        now += MILLISECOND;
        let pool_key: PoolKey = busy.pop_front().expect("somebody has a backend");
        slots.give_back(now, &pool_key, 1, None, ());
        slots.wait(now, now, pool_key, false, None, ());
    }
    (time_slices, started)
}

#[test]
fn a_thousand_clients_of_one_database_keep_no_other_waiting_and_no_backend_is_started_in_vain() {
    let (time_slices, started) = crowd(
        16,
        &[(pool_key(0, 0, Some(1)), 1000), (pool_key(0, 1, Some(1)), 20)],
        &[],
    );
    assert!(time_slices[0] < time_slices[1] * 3 / 2, "{time_slices:?}");
    assert!(started <= 16 + 8, "{started}");
}

#[test]
fn every_pool_key_has_its_time_slice_though_there_are_more_pool_keys_than_pool_slots_or_its_own_are_stuck() {
    let many: Vec<_> = (0..10).map(|role| (pool_key(role, 0, Some(1)), 5)).collect();
    assert!(crowd(2, &many, &[]).0.iter().all(|time_slices| 100 <= *time_slices));
    assert!(
        crowd(
            4,
            &many[..2],
            &[pool_key(0, 0, None), pool_key(0, 0, Some(1)), pool_key(0, 0, Some(1))]
        )
        .0
        .iter()
        .all(|time_slices| 100 <= *time_slices)
    );
}

#[test]
fn the_reserve_is_for_superusers_when_nothing_moves() {
    let now = Instant::now();
    let mut slots = Slots::<&str, (), u8>::new(
        now,
        Limits {
            reserve: 1,
            ..limits(1)
        },
    );
    let (ordinary, other) = (pool_key(0, 0, None), pool_key(1, 0, None));
    slots.take(ordinary.clone());
    slots.note_ordinary(&ordinary.role);
    slots.wait(now, now, ordinary.clone(), true, None, "known to be none");
    slots.wait(now, now, pool_key(2, 0, None), false, None, "knows that it is none");
    slots.wait(now, now, other.clone(), true, None, "admin");
    slots.wait(now, now, other.clone(), true, None, "one too many");
    assert_eq!(slots.next_grant(now + STUCK_AFTER - MILLISECOND), None);
    assert_eq!(
        slots.next_grant(now + STUCK_AFTER),
        Some((other.clone(), "admin", Grant::Room))
    );
    assert_eq!(slots.next_grant(now + 9 * STUCK_AFTER), None);
    assert!(
        slots
            .in_the_way(&ordinary)
            .starts_with("all 1 backends of the instance")
    );
    slots.give_back(now, &other, 1, None, ());
    assert!(slots.free.is_empty(), "no ordinary client gets the reserve's slot");
}

#[test]
fn a_new_client_takes_the_place_of_the_warmest_backend_that_began_as_it_does() {
    let (now, new) = (Instant::now(), pool_key(0, 0, None));
    let startup = |text: &str| Some(text.as_bytes().into());
    let mut slots = Slots::<(), u8, u8>::new(now, limits(4));
    for (backend, began) in (0..).zip([None, startup("app"), startup("app"), startup("psql")]) {
        slots.take(new.clone());
        slots.give_back(now, &new, 1, began, backend);
    }
    for (begins, backend) in [
        (startup("app"), 2),
        (startup("other"), 0),
        (startup("psql"), 3),
        (None, 1),
    ] {
        slots.wait(now, now, new.clone(), true, begins, ());
        assert_eq!(
            slots.next_grant(now),
            Some((new.clone(), (), Grant::InPlaceOf(backend)))
        );
    }
}

/// Slots that are all taken by clients of this pool key, of which so many more wait.
fn short_of(slots_count: usize, pool_key: &PoolKey, waiting_count: usize) -> (Slots<(), (), u8>, Instant) {
    let now = Instant::now();
    let mut slots = Slots::new(now, limits(slots_count));
    (0..slots_count).for_each(|_| slots.take(pool_key.clone()));
    for _ in 0..waiting_count {
        slots.wait(now, now, pool_key.clone(), false, None, ());
    }
    (slots, now)
}

fn members(slots: &mut Slots<(), (), u8>, now: Instant) -> Vec<u8> {
    assert_eq!(slots.next_grant(now), None);
    std::iter::from_fn(|| Some(*slots.next_member(now)?.1)).collect()
}

#[test]
fn a_multiplexed_group_takes_its_share_of_the_waiters_and_more_only_when_the_other_backends_are_stuck() {
    let own = pool_key(0, 0, Some(1));
    let (mut slots, now) = short_of(4, &own, 12);
    let first = slots.gather(now, &own, || 1).expect("backends are short");
    assert_eq!(members(&mut slots, now), [1; 3]);
    slots.gather(now, &own, || 2).expect("backends are short");
    assert_eq!(members(&mut slots, now), [2; 3]);
    assert_eq!(members(&mut slots, now + 20 * MILLISECOND), [1, 2, 1, 2, 1, 2]);

    slots.close(first);
    slots.wait(now, now, own.clone(), false, None, ());
    assert_eq!(members(&mut slots, now + 20 * MILLISECOND), [2]);
}

#[test]
fn multiplexed_groups_pause_longer_after_one_that_has_served_only_its_first_member() {
    let own = pool_key(0, 0, Some(1));
    for (served_count, pause_ms) in [(2, 130), (1, 410)] {
        let (mut slots, now) = short_of(4, &own, 12);
        let outcome = GroupOutcome {
            members_count: 32,
            served_count,
            had_long_time_slice: true,
        };
        slots.note_parting(now, &own, outcome);
        assert_eq!(slots.gather(now + (pause_ms - 1) * MILLISECOND, &own, || 3), None);
        assert!(slots.gather(now + pause_ms * MILLISECOND, &own, || 3).is_some());
    }
}

#[test]
fn a_client_that_returns_unserved_keeps_its_place() {
    let (now, own) = (Instant::now(), pool_key(0, 0, Some(1)));
    let mut slots = Slots::<u32, (), u8>::new(now, limits(4));
    let places = [2, 4, 1, 3].map(|since_ms| {
        slots.wait(
            now + 4 * MILLISECOND,
            now + since_ms * MILLISECOND,
            own.clone(),
            false,
            None,
            since_ms,
        )
    });
    slots.leave(&own, places[3]);
    let served = std::iter::from_fn(|| Some(slots.next_grant(now + 5 * MILLISECOND)?.1));
    assert_eq!(Vec::from_iter(served), [1, 2, 4]);
}

#[test]
fn no_multiplexed_group_begins_beside_room_or_for_more_than_its_shared_states_or_for_a_pool_key_that_may_claim_more_backends()
 {
    let (own, other) = (pool_key(0, 0, Some(1)), pool_key(0, 1, Some(1)));
    let (mut slots, now) = short_of(2, &own, 0);
    slots.release(&own);
    assert_eq!(slots.gather(now, &own, || 1), None);
    let (mut slots, now) = short_of(2, &own, 2 * pg_session::layout::SHARED_STATES_COUNT);
    assert_eq!(slots.gather(now, &own, || 1), None);
    let (mut slots, now) = short_of(4, &other, 0);
    slots.release(&other);
    slots.take(own.clone());
    assert_eq!(slots.gather(now, &own, || 1), None);
}

#[test]
fn the_smallest_multiplexed_group_makes_way_for_another_pool_key_and_one_at_a_time() {
    let own = pool_key(0, 0, Some(1));
    let (mut slots, now) = short_of(2, &own, 3);
    let [large, small] = [1, 2].map(|sender| slots.gather(now, &own, || sender).expect("backends are short"));
    assert!(!slots.makes_way(now, small), "its own waiters become members");
    assert_eq!(members(&mut slots, now), [1, 2, 1]);
    slots.wait(now, now, pool_key(0, 0, None), true, None, ());
    assert!(!slots.makes_way(now, large) && slots.makes_way(now, small));
    slots.close(small);
    assert!(!slots.makes_way(now, large) && slots.makes_way(now + 5 * MILLISECOND, large));
}

proptest! {
    #[test]
    fn no_limit_is_passed_and_no_backend_changes_its_pool_key(steps in prop::collection::vec((0..5_u8, 0..3_u8, 0..3_u8, 0..99_usize), 0..300)) {
        let mut now = Instant::now();
        let mut slots = Slots::<PoolKey, PoolKey, u8>::new(now, Limits { of_role: 3, of_database: 4, ..limits(6) });
        let (mut busy, mut tickets) = (Vec::<PoolKey>::new(), Vec::new());
        for (step, role, database, any) in steps {
            now += MILLISECOND * any as u32;
            let pool_key = pool_key(role, database, [None, Some(0), Some(1)][any % 3]);
            match step {
                0 | 1 => tickets.push((slots.wait(now, now, pool_key.clone(), true, None, pool_key.clone()), pool_key)),
                2 if !busy.is_empty() => {
                    let slot = busy.swap_remove(any % busy.len());
                    let fingerprint = u64::from(role % 2);
                    slots.give_back(now, &slot, fingerprint, None, PoolKey { fingerprint: Some(fingerprint), ..slot.clone() });
                }
                3 if !busy.is_empty() => slots.release(&busy.swap_remove(any % busy.len())),
                _ => {
                    tickets.get(any).into_iter().for_each(|(ticket, pool_key)| slots.leave(pool_key, *ticket));
                    slots.retire(now - MILLISECOND * any as u32);
                }
            }
            while let Some((pool_key, client, grant)) = slots.next_grant(now) {
                prop_assert_eq!(&pool_key, &client);
                prop_assert!(!matches!(grant, Grant::Free(backend) if backend != client));
                busy.push(pool_key);
            }
            let all: Vec<_> = busy.iter().chain(slots.free.iter().map(|free| &free.pool_key)).collect();
            prop_assert_eq!(all.len(), slots.taken.values().sum::<usize>());
            prop_assert!(all.len() <= 6);
            for one in &all {
                prop_assert!(all.iter().filter(|other| other.role == one.role).count() <= 3);
                prop_assert!(all.iter().filter(|other| other.database == one.database).count() <= 4);
            }
        }
    }
}
