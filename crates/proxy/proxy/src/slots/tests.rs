use proptest::prelude::*;

use super::*;

const MILLISECOND: Duration = Duration::from_millis(1);

fn class(role: u8, database: u8, kin: Option<u64>) -> Class {
    Class {
        role: role.to_string().into(),
        database: database.to_string().into(),
        kin,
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
/// class had one, and how many backends were started.
fn crowd(seats_count: usize, clients: &[(Class, usize)], stuck: &[Class]) -> (Vec<usize>, usize) {
    let mut now = Instant::now();
    let mut seats = Seats::<(), (), u8>::new(now, limits(seats_count));
    stuck.iter().for_each(|class| seats.take(class.clone()));
    for (class, count) in clients {
        for _ in 0..*count {
            seats.wait(now, class.clone(), false, None, ());
        }
    }
    let (mut busy, mut turns, mut started) = (VecDeque::new(), vec![0; clients.len()], 0);
    for _ in 0..10_000 {
        while let Some((class, (), grant)) = seats.next_grant(now) {
            turns[clients
                .iter()
                .position(|(known, _)| *known == class)
                .expect("it waited")] += 1;
            started += usize::from(grant != Grant::Free(()));
            busy.push_back(class);
        }
        now += MILLISECOND;
        let class: Class = busy.pop_front().expect("somebody has a backend");
        seats.give_back(now, &class, 1, None, ());
        seats.wait(now, class, false, None, ());
    }
    (turns, started)
}

#[test]
fn a_thousand_clients_of_one_database_keep_no_other_waiting_and_no_backend_is_started_in_vain() {
    let (turns, started) = crowd(16, &[(class(0, 0, Some(1)), 1000), (class(0, 1, Some(1)), 20)], &[]);
    assert!(turns[0] < turns[1] * 3 / 2, "{turns:?}");
    assert!(started <= 16 + 8, "{started}");
}

#[test]
fn every_class_has_its_turn_though_there_are_more_classes_than_seats_or_its_own_are_stuck() {
    let many: Vec<_> = (0..10).map(|role| (class(role, 0, Some(1)), 5)).collect();
    assert!(crowd(2, &many, &[]).0.iter().all(|turns| 100 <= *turns));
    assert!(
        crowd(
            4,
            &many[..2],
            &[class(0, 0, None), class(0, 0, Some(1)), class(0, 0, Some(1))]
        )
        .0
        .iter()
        .all(|turns| 100 <= *turns)
    );
}

#[test]
fn the_reserve_is_for_superusers_when_nothing_moves() {
    let now = Instant::now();
    let mut seats = Seats::<&str, (), u8>::new(
        now,
        Limits {
            reserve: 1,
            ..limits(1)
        },
    );
    let (ordinary, other) = (class(0, 0, None), class(1, 0, None));
    seats.take(ordinary.clone());
    seats.note_ordinary(&ordinary.role);
    seats.wait(now, ordinary.clone(), true, None, "known to be none");
    seats.wait(now, class(2, 0, None), false, None, "knows that it is none");
    seats.wait(now, other.clone(), true, None, "admin");
    seats.wait(now, other.clone(), true, None, "one too many");
    assert_eq!(seats.next_grant(now + STUCK_AFTER - MILLISECOND), None);
    assert_eq!(
        seats.next_grant(now + STUCK_AFTER),
        Some((other.clone(), "admin", Grant::Room))
    );
    assert_eq!(seats.next_grant(now + 9 * STUCK_AFTER), None);
    assert!(
        seats
            .in_the_way(&ordinary)
            .starts_with("all 1 backends of the instance")
    );
    seats.give_back(now, &other, 1, None, ());
    assert!(seats.free.is_empty(), "no ordinary client gets the reserve's seat");
}

#[test]
fn a_new_client_takes_the_place_of_the_warmest_backend_that_began_as_it_does() {
    let (now, new) = (Instant::now(), class(0, 0, None));
    let startup = |text: &str| Some(text.as_bytes().into());
    let mut seats = Seats::<(), u8, u8>::new(now, limits(4));
    for (backend, began) in (0..).zip([None, startup("app"), startup("app"), startup("psql")]) {
        seats.take(new.clone());
        seats.give_back(now, &new, 1, began, backend);
    }
    for (begins, backend) in [
        (startup("app"), 2),
        (startup("other"), 0),
        (startup("psql"), 3),
        (None, 1),
    ] {
        seats.wait(now, new.clone(), true, begins, ());
        assert_eq!(
            seats.next_grant(now),
            Some((new.clone(), (), Grant::InPlaceOf(backend)))
        );
    }
}

/// Seats that are all taken by clients of this class, of which so many more wait.
fn short_of(seats_count: usize, class: &Class, waiting_count: usize) -> (Seats<(), (), u8>, Instant) {
    let now = Instant::now();
    let mut seats = Seats::new(now, limits(seats_count));
    (0..seats_count).for_each(|_| seats.take(class.clone()));
    for _ in 0..waiting_count {
        seats.wait(now, class.clone(), false, None, ());
    }
    (seats, now)
}

fn guests(seats: &mut Seats<(), (), u8>, now: Instant) -> Vec<u8> {
    assert_eq!(seats.next_grant(now), None);
    std::iter::from_fn(|| Some(*seats.next_guest(now)?.1)).collect()
}

#[test]
fn a_party_takes_its_share_of_the_waiters_and_more_only_when_the_other_backends_are_stuck() {
    let own = class(0, 0, Some(1));
    let (mut seats, now) = short_of(4, &own, 12);
    let first = seats.gather(now, &own, || 1).expect("backends are short");
    assert_eq!(guests(&mut seats, now), [1; 3]);
    seats.gather(now, &own, || 2).expect("backends are short");
    assert_eq!(guests(&mut seats, now), [2; 3]);
    assert_eq!(guests(&mut seats, now + 20 * MILLISECOND), [1, 2, 1, 2, 1, 2]);

    seats.close(first);
    seats.note_parting(now, &own, 30, true);
    assert_eq!(seats.gather(now + 129 * MILLISECOND, &own, || 3), None);
    assert!(seats.gather(now + 130 * MILLISECOND, &own, || 3).is_some());
}

#[test]
fn no_party_begins_beside_room_or_for_more_than_its_slates_or_for_a_class_that_may_claim_more_backends() {
    let (own, other) = (class(0, 0, Some(1)), class(0, 1, Some(1)));
    let (mut seats, now) = short_of(2, &own, 0);
    seats.release(&own);
    assert_eq!(seats.gather(now, &own, || 1), None);
    let (mut seats, now) = short_of(2, &own, 2 * pg_session::layout::SLATES_COUNT);
    assert_eq!(seats.gather(now, &own, || 1), None);
    let (mut seats, now) = short_of(4, &other, 0);
    seats.release(&other);
    seats.take(own.clone());
    assert_eq!(seats.gather(now, &own, || 1), None);
}

#[test]
fn the_smallest_party_makes_way_for_another_class_and_one_at_a_time() {
    let own = class(0, 0, Some(1));
    let (mut seats, now) = short_of(2, &own, 3);
    let [large, small] = [1, 2].map(|door| seats.gather(now, &own, || door).expect("backends are short"));
    assert!(!seats.makes_way(now, small), "its own waiters become guests");
    assert_eq!(guests(&mut seats, now), [1, 2, 1]);
    seats.wait(now, class(0, 0, None), true, None, ());
    assert!(!seats.makes_way(now, large) && seats.makes_way(now, small));
    seats.close(small);
    assert!(!seats.makes_way(now, large) && seats.makes_way(now + 5 * MILLISECOND, large));
}

proptest! {
    #[test]
    fn no_limit_is_passed_and_no_backend_changes_its_class(steps in prop::collection::vec((0..5_u8, 0..3_u8, 0..3_u8, 0..99_usize), 0..300)) {
        let mut now = Instant::now();
        let mut seats = Seats::<Class, Class, u8>::new(now, Limits { of_role: 3, of_database: 4, ..limits(6) });
        let (mut busy, mut tickets) = (Vec::<Class>::new(), Vec::new());
        for (step, role, database, any) in steps {
            now += MILLISECOND * any as u32;
            let class = class(role, database, [None, Some(0), Some(1)][any % 3]);
            match step {
                0 | 1 => tickets.push((seats.wait(now, class.clone(), true, None, class.clone()), class)),
                2 if !busy.is_empty() => {
                    let seat = busy.swap_remove(any % busy.len());
                    let kin = u64::from(role % 2);
                    seats.give_back(now, &seat, kin, None, Class { kin: Some(kin), ..seat.clone() });
                }
                3 if !busy.is_empty() => seats.release(&busy.swap_remove(any % busy.len())),
                _ => {
                    tickets.get(any).into_iter().for_each(|(ticket, class)| seats.leave(class, *ticket));
                    seats.retire(now - MILLISECOND * any as u32);
                }
            }
            while let Some((class, client, grant)) = seats.next_grant(now) {
                prop_assert_eq!(&class, &client);
                prop_assert!(!matches!(grant, Grant::Free(backend) if backend != client));
                busy.push(class);
            }
            let all: Vec<_> = busy.iter().chain(seats.free.iter().map(|free| &free.class)).collect();
            prop_assert_eq!(all.len(), seats.taken.values().sum::<usize>());
            prop_assert!(all.len() <= 6);
            for one in &all {
                prop_assert!(all.iter().filter(|other| other.role == one.role).count() <= 3);
                prop_assert!(all.iter().filter(|other| other.database == one.database).count() <= 4);
            }
        }
    }
}
