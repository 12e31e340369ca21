//! Runs the policy against a model of a server whose CPU is limited.

use super::*;

const GIB: u64 = 1 << 30;

#[derive(Clone, Copy, Default)]
struct Demand {
    cpus: f64,
    backends: u64,
    working_set_bytes: u64,
}

struct Server {
    scaler: Scaler,
    now: Duration,
    cached_bytes: u64,
    cacheable_bytes_max: u64,
    /// How long its caches were smaller than the working set.
    thrashed: Duration,
}

fn range(min: f64, max: f64) -> CapacityRange {
    CapacityRange {
        min_acu: min.try_into().unwrap(),
        max_acu: max.try_into().unwrap(),
        pause_after_seconds: None,
    }
}

fn cpus(cpus: f64) -> Demand {
    Demand {
        cpus,
        ..Demand::default()
    }
}

impl Server {
    fn new(min: f64, max: f64) -> Server {
        Server {
            scaler: Scaler::new(range(min, max)),
            now: Duration::ZERO,
            cached_bytes: 0,
            cacheable_bytes_max: u64::MAX,
            thrashed: Duration::ZERO,
        }
    }

    /// Returns the target after this many seconds.
    fn run(&mut self, seconds: f64, demand: Demand) -> f64 {
        let end = self.now + Duration::from_secs_f64(seconds);
        while self.now < end {
            self.now += SAMPLE_INTERVAL;
            let capacity = self.scaler.target();
            let (limit, cacheable_bytes) = (
                f64::from(capacity) / 2.0,
                self.cacheable_bytes_max.min(capacity.bytes() / 4),
            );
            let missed_bytes = demand.working_set_bytes.saturating_sub(self.cached_bytes).min(GIB / 32);
            self.cached_bytes = cacheable_bytes.min(self.cached_bytes + missed_bytes);
            self.thrashed += SAMPLE_INTERVAL * u32::from(cacheable_bytes < demand.working_set_bytes);
            let load = Load {
                capacity,
                busy_cpus: demand.cpus.min(limit),
                cpu_limit: Some(limit),
                cpus_per_acu: 0.5,
                backends: demand.backends,
                cacheable_bytes,
                cached_bytes: self.cached_bytes,
                missed_bytes_per_second: missed_bytes as f64 / SAMPLE_INTERVAL.as_secs_f64(),
            };
            self.scaler.observe(load, self.now);
        }
        self.scaler.target().into()
    }
}

#[test]
fn a_burst_gets_the_maximum_within_two_seconds_and_returns_it_in_steps() {
    let mut server = Server::new(0.5, 128.0);
    assert_eq!(server.run(2.0, cpus(64.0)), 128.0);
    assert_eq!(server.scaler.driver(), Driver::Cpu);
    assert_eq!(server.run(59.0, cpus(0.0)), 128.0);
    assert_eq!(server.run(2.0, cpus(0.0)), 96.0);
    assert_eq!(server.run(15.0, cpus(0.0)), 72.0);
    assert_eq!(server.scaler.driver(), Driver::ScalingDown);
    assert_eq!(server.run(300.0, cpus(0.0)), 0.5);
}

#[test]
fn spikes_and_dips_change_nothing() {
    let mut server = Server::new(0.5, 128.0);
    assert_eq!(server.run(300.0, cpus(2.0)), 6.0);
    for seconds in 1..50 {
        assert_eq!(server.run(0.5, cpus(50.0)), 6.0);
        assert_eq!(server.run(seconds.into(), cpus(0.1)), 6.0);
        assert_eq!(server.run(1.0, cpus(2.0)), 6.0);
    }
}

#[test]
fn the_cpu_time_of_a_resize_does_not_cause_another() {
    let mut server = Server::new(0.5, 8.0);
    let using = |busy_cpus| Demand {
        working_set_bytes: GIB / 3,
        ..cpus(busy_cpus)
    };
    while server.run(0.25, using(0.1)) == 0.5 {}
    assert_eq!(server.run(0.5, using(1.0)), 1.0);
    assert_eq!(server.scaler.driver(), Driver::WorkingSet);
}

#[test]
fn idle_backends_need_memory() {
    let mut server = Server::new(0.5, 8.0);
    assert_eq!(
        server.run(
            600.0,
            Demand {
                backends: 200,
                ..cpus(0.0)
            }
        ),
        3.5
    );
    assert_eq!(server.scaler.driver(), Driver::Connections);
}

#[test]
fn the_capacity_follows_the_working_set_and_rarely_falls_below_it() {
    let mut server = Server::new(0.5, 128.0);
    let using = |working_set_bytes| Demand {
        working_set_bytes,
        ..cpus(0.1)
    };
    assert!((8.0..=16.0).contains(&server.run(60.0, using(4 * GIB))));
    assert_eq!(server.scaler.driver(), Driver::WorkingSet);
    server.thrashed = Duration::ZERO;
    server.run(6.0 * 3600.0, using(4 * GIB));
    assert!(server.thrashed < Duration::from_secs(20), "{:?}", server.thrashed);
    assert!(server.run(4000.0, using(GIB)) <= 4.0);
    assert_eq!(server.run(200.0, cpus(0.0)), 0.5);
}

#[test]
fn caches_that_the_settings_limit_do_not_drive_the_capacity_to_the_maximum() {
    let mut server = Server::new(0.5, 128.0);
    server.cacheable_bytes_max = GIB / 2;
    for _ in 0..100 {
        assert!(
            server.run(
                10.0,
                Demand {
                    working_set_bytes: 100 * GIB,
                    ..cpus(0.1)
                }
            ) <= 1.5
        );
    }
}

#[test]
fn a_new_range_applies_at_once_and_an_inherited_size_lasts_for_the_delay() {
    let mut server = Server::new(4.0, 8.0);
    server.scaler.set_range(range(1.0, 2.0));
    assert_eq!(server.run(0.0, cpus(0.0)), 2.0);
    assert_eq!(server.run(100.0, cpus(0.0)), 1.0);
    server.scaler.inherit(Acu::MAX, server.now);
    assert_eq!(server.run(59.0, cpus(0.0)), 2.0);
    assert_eq!(server.run(2.0, cpus(0.0)), 1.5);
}
