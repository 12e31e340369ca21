//! Runs the rounds on a table of sessions.

use super::*;

fn instance(name: char) -> Instance {
    Instance {
        name: name.to_string(),
        address: String::new(),
    }
}

fn wanted(destinations: &str, leaving: &str) -> Rebalancing {
    Rebalancing {
        destinations: destinations.chars().map(instance).collect(),
        leaving: leaving.chars().map(String::from).collect(),
    }
}

fn row(session: &Placement) -> &Row {
    session.0.as_ref().unwrap()
}

/// Each letter is a session on the instance of that name, and a capital one is pinned. Returns where they are after the last round.
fn settle(before: &str, destinations: &str, leaving: &str) -> String {
    let balancer = Arc::<Balancer>::default();
    let mut sessions = Vec::from_iter(
        before
            .to_lowercase()
            .chars()
            .map(|name| balancer.place(&instance(name))),
    );
    balancer.note_change(wanted(destinations, leaving));
    let mut asked = Vec::new();
    while balancer.run_round() {
        for (index, letter) in before.char_indices() {
            if letter.is_lowercase() && row(&sessions[index]).request.is_pending() {
                assert!(!asked.contains(&index), "{before}: session {index} is asked twice");
                asked.push(index);
                sessions[index].choose();
            }
        }
    }
    sessions.iter().map(|session| row(session).instance.as_str()).collect()
}

#[test]
fn a_new_instance_gets_old_and_new_sessions_but_no_pinned_one() {
    assert_eq!(settle("aaaaaa", "ab", ""), "bababa");
    assert_eq!(settle("AaAaAa", "ab", ""), "ababab");
    assert_eq!(settle("aab", "ab", ""), "aab");
}

#[test]
fn only_an_instance_that_has_left_is_emptied() {
    assert_eq!(settle("cccCdddd", "ab", "c"), "abacdddd");
    assert_eq!(settle("ccc", "", "c"), "ccc");
}

#[test]
fn every_distribution_becomes_even_and_then_stays() {
    for number in 0..10_000 {
        let counts = [number % 10, number / 10 % 10, number / 100 % 10, number / 1000];
        let parts = ["a", "b", "c", "d"].into_iter().zip(counts);
        let after = settle(
            &String::from_iter(parts.map(|(name, count)| name.repeat(count))),
            "acd",
            "b",
        );
        let mut shares = ['a', 'c', 'd'].map(|name| after.matches(name).count());
        shares.sort_unstable();
        assert!(
            shares[2] <= shares[0] + 1 && !after.contains('b'),
            "{counts:?}: {after}"
        );
        assert_eq!(settle(&after, "acd", "b"), after);
    }
}

#[test]
fn a_login_that_ends_after_its_instance_has_left_moves_too() {
    let balancer = Arc::<Balancer>::default();
    balancer.note_change(wanted("a", "b"));
    let mut late = balancer.place(&instance('b'));
    assert!(row(&late).request.is_pending());
    assert_eq!(late.choose(), Some(instance('a')));
    drop(late);
    assert!(locked(&balancer.0).sessions.is_empty());
}
