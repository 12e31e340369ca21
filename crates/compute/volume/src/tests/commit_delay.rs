//! The commit delay under clients that each begin a transaction when their last one has committed.

use std::time::Duration;

use units::Lsn;

use crate::commit_delay::{CommitDelay, Pressure};

const MILLISECOND: Duration = Duration::from_millis(1);
const DELAY_MAX: Duration = Duration::from_millis(8);

/// The clients share a CPU. A transaction and a flush each take a millisecond.
#[derive(Clone, Copy)]
struct Load {
    /// Clients that wait for a lock do not count.
    clients_count: u64,
    commit_bytes: u64,
    pressure: Pressure,
}

const CPU_BOUND: Load = Load {
    clients_count: 32,
    commit_bytes: 500,
    pressure: Pressure {
        idle_percent: 0,
        reads_count: 0,
    },
};

struct Writer {
    delay: CommitDelay,
    now: Duration,
    durable: Lsn,
}

impl Writer {
    fn new(delay_max: Duration) -> Writer {
        Writer {
            delay: CommitDelay::new(delay_max),
            now: Duration::ZERO,
            durable: Lsn::ZERO,
        }
    }

    /// The delays of a thousand flushes, in milliseconds.
    fn run(&mut self, load: Load) -> Vec<u64> {
        let mut delay = Duration::ZERO;
        let flush = |_| {
            let commits_count = load.clients_count.min(1 + delay.as_millis() as u64);
            self.now += delay + MILLISECOND;
            self.durable = self.durable.advanced_by(commits_count * load.commit_bytes);
            let has_overlapped = commits_count < load.clients_count;
            delay = self
                .delay
                .after_flush(self.now, self.durable, has_overlapped, || load.pressure);
            delay.as_millis() as u64
        };
        (0..1000).map(flush).collect()
    }
}

fn longest_delay(load: Load) -> Option<u64> {
    Writer::new(DELAY_MAX).run(load).into_iter().max()
}

#[test]
fn many_clients_on_busy_cpus_reach_the_limit() {
    assert_eq!(longest_delay(CPU_BOUND), Some(8));
    assert_eq!(Writer::new(Duration::ZERO).run(CPU_BOUND), [0; 1000]);
}

#[test]
fn commits_are_grouped_while_many_page_reads_wait() {
    let mut load = CPU_BOUND;
    load.pressure = Pressure {
        idle_percent: 50,
        reads_count: 8,
    };
    assert_eq!(longest_delay(load), Some(8));
    load.clients_count = 1;
    assert_eq!(longest_delay(load), Some(0));
}

#[test]
fn nothing_waits_with_one_committer_idle_cpus_or_large_flushes() {
    let mut loads = [CPU_BOUND; 3];
    loads[0].clients_count = 1;
    loads[1].pressure = Pressure {
        idle_percent: 30,
        reads_count: 7,
    };
    loads[2].commit_bytes = 1 << 20;
    assert_eq!(loads.map(longest_delay), [Some(0); 3]);
}

#[test]
fn the_delay_stops_growing_once_every_client_waits() {
    assert_eq!(
        longest_delay(Load {
            clients_count: 4,
            ..CPU_BOUND
        }),
        Some(3)
    );
}

#[test]
fn the_delay_ends_with_the_load() {
    let mut writer = Writer::new(DELAY_MAX);
    writer.run(CPU_BOUND);
    let delays = writer.run(Load {
        clients_count: 1,
        ..CPU_BOUND
    });
    assert_eq!(delays[10..], [0; 990]);
    writer.run(CPU_BOUND);
    writer.now += Duration::from_secs(1);
    assert_eq!(writer.run(CPU_BOUND)[0], 0);
}
