//! Whole failovers against scripted surroundings, compared as lists of their steps.

use std::collections::BTreeMap;

use super::*;
use crate::fixtures::{cluster, daemon, stop};

const CHOSEN: Cause = Cause::Requested { target: None };

struct Script {
    desired: Desired,
    assigned: Assigned,
    quorum: Result<(), Refusal>,
    /// Readers without an entry are fit.
    readers: BTreeMap<&'static str, Result<ServingReader, Unfitness>>,
    named: String,
    /// So many attempts to name the writer fail, and whether they take effect nevertheless.
    failures: (u32, bool),
}

impl Script {
    fn new(readers: &[&str]) -> Script {
        let (desired, mut assigned) = cluster(readers);
        let plan = admit(&assigned).expect("nothing holds the writer");
        assigned.commit(&plan).expect("it is the first plan");
        Script {
            desired,
            assigned,
            quorum: Ok(()),
            readers: BTreeMap::new(),
            named: "w".to_owned(),
            failures: (0, false),
        }
    }

    /// The steps after the survey. Each takes a second.
    fn run(&mut self, cause: Cause) -> String {
        let (mut failover, mut step) = Failover::begin(cause);
        let (mut trace, mut now) = (Vec::new(), Duration::ZERO);
        loop {
            let (text, input) = match step {
                Step::ConfirmQuorum => (None, Input::Quorum(self.quorum.clone())),
                Step::AskReader(name) => {
                    let status = self.readers.get(name.as_str()).cloned();
                    let status = status.unwrap_or(Ok(ServingReader::default()));
                    (Some(format!("ask {name}")), Input::Reader(status))
                }
                Step::Drain(name) => (Some(format!("drain {name}")), Input::Done),
                Step::ShutDown(name) => (Some(format!("shut down {name}")), Input::Done),
                Step::ConfigureInstance => (None, Input::Configured("new".to_owned())),
                Step::ReadWriter { .. } => (None, Input::Named(Some(self.named.clone()))),
                Step::NameWriter { name, replaces } => (Some(format!("name {name}")), self.name(name, replaces)),
                Step::Commit(plan) => return format!("{}: {:?}", trace.join(", "), plan.changes),
                Step::Abandon(refusal) => return format!("{}: {refusal}", trace.join(", ")),
            };
            trace.extend(text);
            now += Duration::from_secs(1);
            step = failover.step(&self.desired, &self.assigned, input, now);
        }
    }

    fn name(&mut self, name: String, replaces: Option<String>) -> Input {
        assert_eq!(replaces.as_ref(), Some(&self.named));
        let (failures_count, takes_effect) = self.failures;
        if failures_count == 0 || takes_effect {
            self.named = name;
        }
        self.failures.0 = failures_count.saturating_sub(1);
        match failures_count {
            0 => Input::Done,
            _ => Input::StoreFailed("timeout".to_owned()),
        }
    }
}

fn serving(cache_bytes: u64, backlog_bytes: u64) -> Result<ServingReader, Unfitness> {
    Ok(ServingReader {
        cache_size: Some(ByteCount(cache_bytes)),
        replay_backlog: Some(ByteCount(backlog_bytes)),
    })
}

fn to(name: &str) -> Cause {
    let target = Some(name.to_owned());
    Cause::Requested { target }
}

#[test]
fn one_failover_runs_at_a_time() {
    assert_eq!(admit(&Script::new(&[]).assigned), Err(Refusal::Busy));
}

#[test]
fn nothing_happens_without_a_write_quorum() {
    for cause in [Cause::WriterDied, CHOSEN, to("a")] {
        let mut script = Script::new(&["a"]);
        let refusal = Refusal::NoWriteQuorum {
            unavailable: Vec::new(),
        };
        script.quorum = Err(refusal.clone());
        assert_eq!(script.run(cause), format!(": {refusal}"));
    }
}

#[test]
fn the_lowest_tier_wins_then_the_largest_cache_then_the_first_name() {
    let mut script = Script::new(&["a", "b", "c", "d", "e"]);
    daemon(&mut script.desired, "a").promotion_tier = 2;
    script.readers = [("b", serving(1, 0)), ("c", serving(2, 0)), ("d", serving(2, 0))].into();
    assert_eq!(
        script.run(Cause::WriterDied),
        r#"ask b, ask c, ask d, ask e, name c: [Promote("c")]"#
    );
}

#[test]
fn unfit_readers_are_passed_over() {
    let mut script = Script::new(&["a", "b", "c", "d"]);
    stop(&mut script.desired, "a");
    daemon(&mut script.desired, "d").promotion_tier = 2;
    script.readers = [
        ("b", Err(Unfitness::Silent)),
        ("c", serving(9, REPLAY_BACKLOG_MAX.0 + 1)),
        ("d", serving(1, REPLAY_BACKLOG_MAX.0)),
    ]
    .into();
    assert_eq!(script.run(to("a")), ": a is stopped or paused");
    assert_eq!(script.run(to("b")), "ask b: b does not answer");
    assert_eq!(script.run(to("w")), ": w is not a reader");
    assert_eq!(
        script.run(CHOSEN),
        r#"ask b, ask c, ask d, drain w, name d: [Promote("d")]"#
    );
}

#[test]
fn only_a_requested_failover_creates_an_instance() {
    let mut script = Script::new(&["a"]);
    script.readers = [("a", Err(Unfitness::Starting))].into();
    assert_eq!(script.run(Cause::WriterDied), "ask a: no reader can be promoted");
    assert_eq!(
        script.run(CHOSEN),
        r#"ask a, drain w, name new: [ReplaceWriter("new")]"#
    );

    let mut script = Script::new(&[]);
    script.desired.shuts_down_for_failover = true;
    assert_eq!(script.run(CHOSEN), r#"shut down w, name new: [ReplaceWriter("new")]"#);
}

#[test]
fn a_reader_that_cannot_be_promoted_takes_over_only_if_it_is_named() {
    let run = |cause| {
        let mut script = Script::new(&["a"]);
        (script.desired.promotes_readers, script.desired.shuts_down_for_failover) = (false, true);
        script.run(cause)
    };
    assert_eq!(run(CHOSEN), r#"shut down w, name new: [ReplaceWriter("new")]"#);
    let target = Some("a".to_owned());
    assert_eq!(
        run(Cause::Requested { target }),
        r#"ask a, shut down w, name a: [Promote("a")]"#
    );
}

#[test]
fn a_stopped_writer_is_replaced_by_a_new_instance_and_a_paused_one_is_not_drained() {
    let mut script = Script::new(&["a"]);
    stop(&mut script.desired, "w");
    assert_eq!(script.run(CHOSEN), r#"name new: [ReplaceWriter("new")]"#);

    let mut script = Script::new(&["a"]);
    daemon(&mut script.desired, "w").is_paused = true;
    assert_eq!(script.run(CHOSEN), r#"ask a, name a: [Promote("a")]"#);
}

#[test]
fn an_unknown_outcome_is_resolved_by_reading_again() {
    for (failures, expected) in [
        ((1, true), r#"ask a, name a: [Promote("a")]"#),
        ((1, false), r#"ask a, name a, name a: [Promote("a")]"#),
        (
            (9, false),
            "ask a, name a, name a, name a: the control process is unavailable: timeout",
        ),
    ] {
        let mut script = Script::new(&["a"]);
        script.failures = failures;
        assert_eq!(script.run(Cause::WriterDied), expected);
    }
}

#[test]
fn an_automatic_failover_completes_an_interrupted_promotion() {
    let mut script = Script::new(&["a", "b"]);
    script.named = "b".to_owned();
    script.readers = [("b", Err(Unfitness::Starting))].into();
    assert_eq!(script.run(Cause::WriterDied), r#"ask a, ask b: [Promote("b")]"#);
}

#[test]
fn a_silent_writer_is_not_drained_and_only_one_host_replaces_it() {
    let silent = |readers: &[&str], may_start_instance| Cause::WriterLost {
        writer: "w".to_owned(),
        readers: readers.iter().map(|name| (*name).to_owned()).collect(),
        may_start_instance,
    };
    let mut script = Script::new(&["r1", "r2"]);
    assert_eq!(script.run(silent(&[], false)), ": no reader can be promoted");
    assert_eq!(
        script.run(silent(&["r2"], false)),
        r#"ask r2, name r2: [Promote("r2")]"#
    );
    assert_eq!(
        script.run(silent(&["r1"], false)),
        "ask r1: another host has made r2 the writer"
    );
    assert_eq!(
        Script::new(&[]).run(silent(&[], true)),
        r#"name new: [ReplaceWriter("new")]"#
    );
}
