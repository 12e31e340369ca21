//! Runs the autoscaler against a model of a cluster, one second at a time.

use control_api::scaling::TargetTracking;

use super::*;

const TRACKING: TargetTracking = TargetTracking {
    target: 50.0,
    scale_in_cooldown_seconds: 60,
    scale_out_cooldown_seconds: 30,
    is_scale_in_disabled: false,
};

#[derive(Default)]
struct Model {
    autoscaler: Autoscaler,
    seen: Observation,
    now: Duration,
    /// What the writer uses for its writes.
    write_cpu: f64,
    /// Changes each observation before the autoscaler gets it.
    fault: Option<fn(&mut Observation)>,
    actions: Vec<Action>,
}

/// Numbers from 0 to 1.
fn random(mut state: u64) -> impl FnMut() -> f64 {
    move || {
        state = state.wrapping_add(1).wrapping_mul(6_364_136_223_846_793_005);
        (state >> 40) as f64 / f64::from(1 << 24)
    }
}

impl Model {
    fn with_readers(count: usize) -> Model {
        let mut model = Model::default();
        model.seen.policy = AutoscalingPolicy {
            max_readers: 8,
            cpu: Some(TRACKING),
            connections: Some(TRACKING),
            ..AutoscalingPolicy::default()
        };
        model.apply(&Action::Add(count));
        model
    }

    /// Runs with this total load of the reader endpoint, and returns the number of readers.
    fn run(&mut self, seconds: u64, cpu: f64, connections: f64) -> usize {
        for _ in 0..seconds {
            self.now += INTERVAL;
            let serving_count = self.seen.readers.iter().filter(|one| !one.is_draining).count();
            let load = |serves: bool, other_cpu: f64| {
                let share = f64::from(serves) / serving_count.max(1) as f64;
                Load {
                    cpu_percent: Some((cpu * share + other_cpu).min(100.0)),
                    connections: Some(connections * share),
                }
            };
            self.seen.writer = load(serving_count == 0, self.write_cpu);
            for reader in &mut self.seen.readers {
                reader.load = load(!reader.is_draining, 0.0);
                reader.added_ago = reader.added_ago.map(|age| age + INTERVAL);
            }
            let mut seen = self.seen.clone();
            self.fault.iter().for_each(|fault| fault(&mut seen));
            if let Some(decision) = self.autoscaler.step(self.now, Some(&seen)) {
                self.apply(&decision.action);
                self.actions.push(decision.action);
            }
        }
        self.seen.readers.len()
    }

    fn apply(&mut self, action: &Action) {
        let readers = &mut self.seen.readers;
        match action {
            Action::Add(count) => readers.extend((0..*count).map(|index| Reader {
                name: format!("{}.{index}", self.now.as_secs()),
                added_ago: Some(Duration::ZERO),
                is_available: true,
                backends: Some(0),
                ..Reader::default()
            })),
            Action::Remove(name) => readers.retain(|one| one.name != *name),
            Action::Drain(name) => readers.iter_mut().for_each(|one| one.is_draining = one.name == *name),
            Action::Keep(_) => readers.iter_mut().for_each(|one| one.is_draining = false),
        }
    }
}

#[test]
fn a_noisy_steady_load_changes_the_count_in_one_direction_only() {
    for seed in 0..200 {
        let mut random = random(seed);
        let mut model = Model::with_readers(seed as usize % 9);
        // No cooldown hides a wrong threshold.
        let tracking = Some(TargetTracking {
            scale_in_cooldown_seconds: 0,
            scale_out_cooldown_seconds: 0,
            ..TRACKING
        });
        (model.seen.policy.cpu, model.seen.policy.connections) = (tracking, tracking);
        model.write_cpu = 70.0 * random();
        let [cpu, connections] = [(); 2].map(|()| 1.0 + 350.0 * random() * random());
        for second in 1..600 {
            let factor = match second % 20 {
                0 => 10.0,
                10 => 0.0,
                _ => 0.9 + 0.2 * random(),
            };
            model.run(1, cpu * factor, connections * factor);
        }
        let added = model.actions.iter().filter(|one| matches!(one, Action::Add(_))).count();
        assert!(
            added == 0 || added == model.actions.len(),
            "seed {seed}: {:?}",
            model.actions
        );
        let (count, ideal) = (
            model.seen.readers.len().max(1) as f64,
            cpu.max(connections) / TRACKING.target,
        );
        assert!(
            ideal <= count && count <= ideal / 0.8 + 1.0,
            "seed {seed}: {count} for {ideal}"
        );
    }
}

#[test]
fn cooldowns_hold_under_any_load_and_across_restarts() {
    for seed in 0..50 {
        let (mut random, mut model) = (random(seed), Model::with_readers(1));
        let (mut load, mut count, mut added_at, mut changed_at) = (0.0, 1, 0, 0);
        for second in 1..3000 {
            if random() < 0.02 {
                load = 500.0 * random() * random();
            }
            if random() < 0.01 {
                model.autoscaler = Autoscaler::default();
            }
            let before = std::mem::replace(&mut count, model.run(1, load, load));
            if before < count {
                assert!(added_at + 30 <= second, "seed {seed}");
                (added_at, changed_at) = (second, second);
            } else if count < before {
                assert!(changed_at + 60 <= second, "seed {seed}");
                changed_at = second;
            }
        }
        assert!(0 < added_at, "seed {seed}");
        assert_eq!(model.run(600, 0.0, 0.0), 0, "seed {seed}");
    }
}

#[test]
fn either_metric_adds_readers_and_both_must_agree_to_remove_one() {
    let mut model = Model::with_readers(0);
    assert_eq!(model.run(3, 1.0, 140.0), 0);
    assert_eq!(model.run(1, 1.0, 140.0), 3);
    assert_eq!(model.run(500, 190.0, 1.0), 4);
    assert_eq!(model.run(500, 1.0, 190.0), 4);
    assert_eq!(model.run(500, 70.0, 70.0), 2);
    assert_eq!(model.run(500, 9000.0, 1.0), 8);
}

#[test]
fn a_busy_writer_gets_one_reader_and_only_while_the_reader_endpoint_is_used() {
    let mut model = Model::with_readers(0);
    model.write_cpu = 95.0;
    assert_eq!(model.run(500, 0.0, 0.0), 0);
    model.run(500, 1.0, 2.0);
    assert_eq!(model.actions, [Action::Add(1)]);
    assert_eq!(model.run(500, 0.0, 0.0), 0);
}

#[test]
fn nothing_is_removed_without_samples_or_without_permission() {
    let faults: [fn(&mut Observation); 9] = [
        |seen| seen.readers[0].load.cpu_percent = None,
        |seen| seen.readers[0].is_available = false,
        |seen| seen.is_partial = true,
        |seen| seen.policy.is_scale_in_suspended = true,
        |seen| seen.policy.min_readers = 3,
        |seen| (seen.policy.cpu, seen.policy.connections) = (None, None),
        |seen| {
            (seen.policy.cpu, seen.policy.connections) = (
                None,
                Some(TargetTracking {
                    is_scale_in_disabled: true,
                    ..TRACKING
                }),
            )
        },
        |seen| seen.readers.iter_mut().for_each(|one| one.added_ago = None),
        |seen| seen.readers.iter_mut().for_each(|one| one.is_required = true),
    ];
    for (index, fault) in faults.into_iter().enumerate() {
        let mut model = Model::with_readers(3);
        model.fault = Some(fault);
        model.run(500, 0.0, 0.0);
        assert_eq!(model.actions, [], "case {index}");
    }
}

#[test]
fn a_reader_that_never_starts_is_the_last_that_is_added_and_the_first_that_is_removed() {
    let mut model = Model::with_readers(2);
    model.seen.readers[1].is_available = false;
    assert_eq!(model.run(500, 900.0, 900.0), 2);
    model.seen.policy.max_readers = 1;
    assert_eq!(model.run(5, 900.0, 900.0), 1);
    assert!(model.seen.readers[0].is_available);
}

#[test]
fn the_bounds_apply_while_scaling_is_suspended() {
    let mut model = Model::with_readers(0);
    (model.seen.policy.min_readers, model.seen.policy.is_scale_out_suspended) = (2, true);
    assert_eq!([model.run(1, 0.0, 0.0), model.run(500, 900.0, 900.0)], [2, 2]);
}

#[test]
fn a_pause_decides_nothing_and_restarts_the_cooldown() {
    let mut model = Model::with_readers(1);
    model.run(55, 0.0, 0.0);
    assert_eq!(model.autoscaler.step(model.now, None), None);
    assert_eq!([model.run(55, 0.0, 0.0), model.run(15, 0.0, 0.0)], [1, 0]);
}

#[test]
fn a_drain_ends_when_a_session_stays_or_the_load_returns() {
    for (seconds, load) in [(DRAIN_RETRY_PAUSE.as_secs(), 1.0), (4, 90.0)] {
        let mut model = Model::with_readers(1);
        model.seen.readers[0].backends = Some(1);
        model.run(70, 1.0, 1.0);
        model.run(seconds, load, 1.0);
        assert!(
            matches!(model.actions[..], [Action::Drain(_), Action::Keep(_)]),
            "{:?}",
            model.actions
        );
        model.seen.readers[0].backends = Some(0);
        assert_eq!(model.run(70, 0.0, 0.0), 0);
    }
}
