//! Switchover, failover and the duty of an epoch.

use units::{Epoch, Lsn, VolumeId};

use super::{fail_over, opened, regions, switch_over};
use crate::{Duty, Intent, Opened, Refusal};

#[test]
fn a_switchover_completes_only_when_its_target_has_the_whole_log_of_the_term() {
    let [mut us, mut eu, _] = regions();
    let at = opened(16, 50);
    us.request(Intent::Switchover("eu".into())).unwrap();
    assert!(!us.permits(&Duty::Write));
    assert!(!us.hand_over(at, "eu", Epoch::ZERO, Lsn::from_raw(49)));
    assert!(!us.hand_over(at, "eu", Epoch::from_raw(1), at.end));
    assert!(!us.hand_over(at, "ap", Epoch::ZERO, at.end));
    assert!(us.hand_over(at, "eu", Epoch::ZERO, at.end));
    assert!(!us.cancel_switchover());
    assert_eq!(us.request(Intent::Switchover("eu".into())), Ok(()));
    assert_eq!(us.begin(opened(32, 50)), Duty::Receive);
    eu.merge(&us.shared);
    assert!(!eu.permits(&Duty::Receive) && !eu.permits(&Duty::Write));
    assert_eq!(eu.begin(opened(1, 50)), Duty::Write);
}

#[test]
fn a_pending_switchover_excludes_other_requests_until_it_is_cancelled() {
    let [mut us, ..] = regions();
    us.request(Intent::Switchover("eu".into())).unwrap();
    for other in [
        Intent::Switchover("ap".into()),
        Intent::Switchover("us".into()),
        Intent::Failover,
    ] {
        assert_eq!(us.request(other), Err(Refusal::Busy));
    }
    assert!(us.cancel_switchover());
    assert!(!us.hand_over(opened(16, 50), "eu", Epoch::ZERO, Lsn::from_raw(50)));
    assert!(us.permits(&Duty::Write));
}

#[test]
fn an_epoch_below_the_current_term_decides_no_term() {
    let [mut us, mut eu, mut ap] = regions();
    let term = Epoch::from_raw(16);
    switch_over(&mut us, "eu", opened(16, 50));
    eu.merge(&us.shared);
    assert_eq!(eu.begin(opened(1, 50)), Duty::Write);
    eu.request(Intent::Switchover("us".into())).unwrap();
    assert!(!eu.hand_over(opened(1, 50), "us", term, Lsn::from_raw(50)));
    ap.merge(&us.shared);
    ap.request(Intent::Failover).unwrap();
    assert_eq!(ap.begin(opened(2, 50)), Duty::SkipEpochs(term));
}

#[test]
fn a_failover_outranks_a_later_switchover_and_longer_logs_are_rewound() {
    let [mut us, mut eu, _] = regions();
    fail_over(&mut eu, opened(1, 30));
    switch_over(&mut us, "ap", opened(16, 50));
    eu.merge(&us.shared);
    us.merge(&eu.shared);
    assert!(eu.permits(&Duty::Write));
    assert_eq!(us.begin(opened(32, 50)), Duty::Rewind(Lsn::from_raw(30)));
    assert!(!us.permits(&Duty::Receive));
    assert_eq!(us.begin(opened(48, 30)), Duty::Receive);
}

#[test]
fn a_new_term_or_an_empty_volume_cancels_a_failover() {
    let [_, mut eu, mut ap] = regions();
    ap.request(Intent::Failover).unwrap();
    assert_eq!(ap.clone().begin(opened(2, 0)), Duty::Receive);
    fail_over(&mut eu, opened(1, 30));
    ap.merge(&eu.shared);
    assert_eq!(ap.begin(opened(2, 30)), Duty::Receive);
}

#[test]
fn the_history_of_a_seed_applies_only_to_its_volume() {
    let [mut us, mut eu, _] = regions();
    let volume = VolumeId::from_bytes([2; 16]);
    fail_over(&mut eu, opened(1, 30));
    us.merge(&eu.shared);
    us.plan_seed(volume, eu.volume_history);
    assert_eq!(us.begin(opened(16, 50)), Duty::Rewind(Lsn::from_raw(30)));
    assert_eq!(
        us.begin(Opened {
            volume,
            ..opened(32, 50)
        }),
        Duty::Receive
    );
}

#[test]
fn a_primary_with_an_outdated_record_keeps_the_log_of_its_own_term() {
    let [_, mut eu, _] = regions();
    let mut outdated = eu.clone();
    fail_over(&mut eu, opened(1, 30));
    outdated.merge(&eu.shared);
    assert_eq!(outdated.begin(opened(17, 90)), Duty::Write);
}
