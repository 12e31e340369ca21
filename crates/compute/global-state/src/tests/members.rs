//! Merging, admission and removal.

use units::Lsn;

use super::{fail_over, member, opened, regions, switch_over};
use crate::config::REGIONS_MAX;
use crate::{Duty, Intent, Record, Refusal};

#[test]
fn merging_in_any_order_keeps_all_members_and_the_settings_of_the_best_history() {
    let [mut us, mut eu, mut ap] = regions();
    us.admit("sa-1".to_owned(), member("sa")).unwrap();
    us.configure(|settings| settings.rpo_ms = Some(5000)).unwrap();
    ap.merge(&us.shared);
    assert_eq!(ap.shared.settings.rpo_ms, Some(5000));
    ap.remove("ap").unwrap();
    fail_over(&mut eu, opened(1, 50));
    for order in [[&us, &eu, &ap], [&ap, &us, &eu], [&eu, &ap, &us]] {
        let mut merged = order[0].shared.clone();
        order.iter().for_each(|other| merged.merge(&other.shared));
        let active: Vec<_> = merged.active_members().map(|member| &member.region).collect();
        assert_eq!(active, ["eu", "sa", "us"]);
        assert_eq!((merged.primary(), merged.settings.rpo_ms), ("eu", None));
    }
}

#[test]
fn another_database_is_not_merged() {
    let [mut us, mut eu, _] = regions();
    fail_over(&mut eu, opened(1, 50));
    eu.shared.id = "another".to_owned();
    us.merge(&eu.shared);
    assert!(us.permits(&Duty::Write));
}

#[test]
fn the_primary_admits_one_cluster_of_each_region_up_to_the_limit() {
    let [mut us, mut eu, _] = regions();
    assert_eq!(
        eu.admit("sa-1".into(), member("sa")),
        Err(Refusal::NotPrimary("us".into()))
    );
    assert_eq!(us.admit("eu-1".into(), member("eu")), Ok(()));
    assert_eq!(
        us.admit("eu-2".into(), member("eu")),
        Err(Refusal::RegionExists("eu".into()))
    );
    for index in 3..REGIONS_MAX {
        us.admit(index.to_string(), member(&index.to_string())).unwrap();
    }
    assert_eq!(us.admit("sa-1".into(), member("sa")), Err(Refusal::TooManyRegions));
}

#[test]
fn the_primary_is_removed_last_and_then_admits_no_member() {
    let [mut us, mut eu, _] = regions();
    assert_eq!(eu.remove("ap"), Err(Refusal::NotPrimary("us".into())));
    assert_eq!(us.remove("us"), Err(Refusal::IsPrimary("us".into())));
    for region in ["eu", "ap", "us"] {
        us.remove(region).unwrap();
    }
    assert!(us.admit("sa-1".into(), member("sa")).is_err());
    assert_eq!(us.begin(opened(16, 50)), Duty::Detach);
}

#[test]
fn the_removal_of_its_target_cancels_a_switchover() {
    let [mut us, mut eu, _] = regions();
    us.request(Intent::Switchover("eu".into())).unwrap();
    assert_eq!(us.remove("eu"), Err(Refusal::Busy));
    eu.remove("eu").unwrap();
    us.merge(&eu.shared);
    assert_eq!(us.begin(opened(16, 50)), Duty::Write);
}

#[test]
fn a_primary_that_has_handed_over_to_a_removed_region_takes_over_again() {
    let [mut us, mut eu, mut ap] = regions();
    eu.remove("eu").unwrap();
    switch_over(&mut us, "eu", opened(16, 50));
    eu.merge(&us.shared);
    assert_eq!(eu.remove("us"), Err(Refusal::UnknownRegion("eu".into())));
    us.merge(&eu.shared);
    ap.merge(&us.shared);
    assert!(!us.permits(&Duty::Receive));
    assert_eq!(us.begin(opened(32, 50)), Duty::Write);
    assert_eq!(ap.begin(opened(34, 40)), Duty::Receive);
}

#[test]
fn the_failover_of_a_removed_region_costs_the_primary_no_commit() {
    let [mut us, mut eu, mut ap] = regions();
    switch_over(&mut us, "ap", opened(16, 50));
    ap.merge(&us.shared);
    assert_eq!(ap.begin(opened(2, 50)), Duty::Write);
    ap.remove("eu").unwrap();
    fail_over(&mut eu, opened(1, 30));
    ap.merge(&eu.shared);
    assert_eq!(ap.begin(opened(18, 90)), Duty::Write);
    assert_eq!(ap.shared.history.current().start, Lsn::from_raw(90));
    eu.merge(&ap.shared);
    assert_eq!(eu.begin(opened(17, 40)), Duty::Detach);
}

#[test]
fn a_new_member_does_not_continue_a_term_of_its_regions_removed_member() {
    let [mut us, mut removed, _] = regions();
    us.remove("eu").unwrap();
    us.admit("eu-2".into(), member("eu")).unwrap();
    let mut eu = Record::new("eu".into(), "eu-2".into(), us.shared.clone());
    fail_over(&mut removed, opened(1, 30));
    eu.merge(&removed.shared);
    assert_eq!(eu.begin(opened(17, 20)), Duty::Receive);
}
