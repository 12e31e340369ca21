//! The cluster as statements see it: who takes part, and what they may ask of the readers.

pub(crate) mod regions;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::{Duration, Instant};

use global_state::report::{State, View};
use rustix::time::{ClockId, clock_gettime};
use serde_json::{Value, json};
use tokio::sync::broadcast;
use units::Epoch;
use wire_format::feed::{Directive, Participant};

use crate::async_commits::AsyncCommits;

/// Directives that wait for one reader; it misses older ones.
const DIRECTIVES_MAX: usize = 16;
/// The use of the processor is the average over at least this long.
const PROCESSOR_WINDOW: Duration = Duration::from_millis(250);
/// A process that waits for a processor so many thousandths of its time is on a crowded host. At half of the most transactions a
/// writer waits some 200, at the most 450.
const CROWDED_PERMILLE: u32 = 350;
/// A writer's process that runs or waits for a CPU for so many thousandths of its time is under steady load.
const LOADED_PERMILLE: u32 = 40;
/// On a crowded host, log that becomes durable within this time of a send goes with the next one: each send wakes three processes
/// of a reader, which take the processor from the writer.
const GATHERING: Duration = Duration::from_millis(8);
/// The same with several readers that are used.
const GATHERING_MAX: Duration = Duration::from_millis(15);
/// The same for a reader that only stands by, while the writer is under steady load. Otherwise it has [`GATHERING`].
const GATHERING_UNUSED: Duration = Duration::from_millis(60);
/// An orderly failover is over so long after each of its steps began, or does not come.
const FAILOVER_WITHIN: Duration = Duration::from_secs(5);
/// An older report no longer tells a reader's lag, so its age is added.
const REPORT_AGE_US_MAX: u64 = 2_000_000;

/// The identifiers of the instances that have one, by their names. They are read again each time, because they change while the process runs.
#[derive(Clone, Default)]
pub struct Identifiers(Option<Arc<dyn Fn() -> BTreeMap<String, String> + Send + Sync>>);

impl Identifiers {
    /// Those that `read` returns.
    pub fn known_to(read: impl Fn() -> BTreeMap<String, String> + Send + Sync + 'static) -> Identifiers {
        Identifiers(Some(Arc::new(read)))
    }
}

impl fmt::Debug for Identifiers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Identifiers")
    }
}

/// Shared by the page broker, which asks, and the feed or the subscription, which tells.
pub struct Topology {
    own_name: String,
    identifiers: Identifiers,
    /// The commits that this instance has acknowledged before they were durable.
    pub async_commits: AsyncCommits,
    /// The writer first.
    pub(crate) participants: RefCell<Vec<Participant>>,
    /// The global database as this region sees it, if the cluster is a member of one.
    pub(crate) global: RefCell<Option<View>>,
    pub(crate) directives: broadcast::Sender<Directive>,
    processor: Cell<ProcessorUse>,
    /// Until then a reader may be promoted at any moment.
    failover_by: Cell<Instant>,
}

/// What the kernel counts: for how long the main thread has run and has waited for a processor, and for how long all threads have run.
#[derive(Clone, Copy)]
struct ProcessorUse {
    /// When the window began, and those times until then.
    since: Instant,
    before: [Duration; 3],
    /// Their thousandths of the last window.
    permille: [u32; 3],
}

impl Topology {
    /// That of the instance of this name.
    pub fn new(own_name: &str, identifiers: Identifiers) -> Topology {
        Topology {
            own_name: own_name.to_owned(),
            identifiers,
            async_commits: AsyncCommits::default(),
            participants: RefCell::default(),
            global: RefCell::default(),
            directives: broadcast::Sender::new(DIRECTIVES_MAX),
            failover_by: Cell::new(Instant::now()),
            processor: Cell::new(ProcessorUse {
                since: Instant::now(),
                before: [Duration::ZERO; 3],
                permille: [0; 3],
            }),
        }
    }

    /// Passes a directive on, and answers to how many connections.
    pub(crate) fn direct(&self, directive: Directive) -> usize {
        self.directives.send(directive).unwrap_or(0)
    }

    /// How busy this process was lately.
    pub(crate) fn processor_permille(&self) -> u32 {
        self.processor_use()[2]
    }

    pub(crate) fn expect_failover(&self) {
        self.failover_by.set(Instant::now() + FAILOVER_WITHIN);
    }

    /// For how long the writer gathers log for the reader of this session, after a send.
    pub(crate) fn gathering(&self, session: u32) -> Option<Duration> {
        let [permille @ .., _] = self.processor_use();
        gathering(&self.participants.borrow(), session, permille).filter(|_| self.failover_by.get() < Instant::now())
    }

    fn processor_use(&self) -> [u32; 3] {
        let ProcessorUse { since, before, .. } = self.processor.get();
        if PROCESSOR_WINDOW <= since.elapsed() {
            let counts = std::fs::read_to_string("/proc/self/schedstat").unwrap_or_default();
            let mut counts = counts.split(' ').map(|count| count.parse().ok());
            let mut now = before.map(|before| counts.next().flatten().map_or(before, Duration::from_nanos));
            now[2] = clock_gettime(ClockId::ProcessCPUTime).try_into().unwrap_or(before[2]);
            let share = |at: usize| now[at].saturating_sub(before[at]).div_duration_f64(since.elapsed());
            self.processor.set(ProcessorUse {
                since: Instant::now(),
                before: now,
                permille: [0, 1, 2].map(|at| (1000.0 * share(at)) as u32),
            });
        }
        self.processor.get().permille
    }

    /// The ID of the global database, and the epochs of the last failover in this volume's log and of the last one that is known.
    pub fn last_failovers(&self) -> Option<(String, [Epoch; 2])> {
        let view = self.global.borrow();
        let record = &view.as_ref()?.record;
        let epochs = [&record.volume_history, &record.shared.history].map(|history| history.current().failover_epoch);
        Some((record.shared.id.clone(), epochs))
    }

    /// Whether the cluster belongs to a global database that has an RPO.
    pub fn has_rpo(&self) -> bool {
        let view = self.global.borrow();
        view.as_ref()
            .is_some_and(|view| view.record.shared.settings.rpo_ms.is_some())
    }

    /// Whether this is a secondary region that does not follow a running writer just now.
    pub(crate) fn lacks_primary(&self) -> bool {
        self.global
            .borrow()
            .as_ref()
            .is_some_and(|View { record, regions, .. }| {
                let state = |name: &str| {
                    Some(
                        regions
                            .get(name)
                            .filter(|region| region.is_reachable)?
                            .report
                            .as_ref()?
                            .state,
                    )
                };
                let states = [state(record.shared.primary()), state(&record.region)];
                !record.is_primary() && states != [Some(State::Writing), Some(State::Streaming)]
            })
    }

    /// What an engine's SQL functions make their rows of.
    pub fn to_json(&self) -> String {
        let identifiers = self.identifiers.0.as_ref().map(|read| read()).unwrap_or_default();
        let called = |name: &str| identifiers.get(name).map_or(name, String::as_str).to_owned();
        let row = |Participant {
                       name,
                       session,
                       heard_at_us,
                       standing,
                   }: &Participant| {
            let age_us = crate::system::now_us().unsigned_abs().saturating_sub(*heard_at_us);
            let silence_us = if REPORT_AGE_US_MAX < age_us { age_us } else { 0 };
            json!({
                "name": called(name),
                "alias": name,
                "session": session,
                "heard_at_us": heard_at_us,
                "durable": standing.durable.raw(),
                "replayed": standing.replayed.raw(),
                "hold": standing.hold.raw(),
                "lag_us": standing.lag_us.saturating_add(silence_us),
                "feedback": standing.feedback,
                "pages_read": standing.pages_read,
                "processor_permille": standing.processor_permille,
            })
        };
        let (participants, view) = (self.participants.borrow(), self.global.borrow());
        // In a secondary region the first participant is the receiver, which has no server.
        let is_secondary = view.as_ref().is_some_and(|view| !view.record.is_primary());
        let servers = participants.iter().filter(|one| one.session != 0 || !is_secondary);
        let rows: Vec<Value> = servers.map(row).collect();
        let mut regions = regions::rows(view.as_ref(), &participants);
        // The first region is this one. The others report no identifiers.
        let own = regions.first_mut().and_then(|own| own["instances"].as_array_mut());
        for instance in own.into_iter().flatten() {
            instance["name"] = called(instance["name"].as_str().unwrap_or_default()).into();
        }
        json!({ "name": called(&self.own_name), "participants": rows, "regions": regions }).to_string()
    }
}

/// What [`Topology::gathering`] is while no failover is under way.
fn gathering(participants: &[Participant], session: u32, [running, waiting]: [u32; 2]) -> Option<Duration> {
    let used = participants.iter().skip(1).filter(|one| !one.standing.is_unused);
    match used.clone().any(|one| one.session == session) {
        true => (CROWDED_PERMILLE <= waiting).then(|| GATHERING_MAX.min(GATHERING * used.count() as u32)),
        false if LOADED_PERMILLE <= running + waiting => Some(GATHERING_UNUSED),
        false => Some(GATHERING),
    }
}

#[cfg(test)]
mod tests {
    use wire_format::feed::InstanceStanding;

    use super::*;

    #[test]
    fn a_reader_that_is_used_does_not_wait_for_the_sake_of_those_that_are_not() {
        let milliseconds = |are_unused: [bool; 3], waiting| {
            let participant = |(session, is_unused)| Participant {
                name: String::new(),
                session,
                heard_at_us: 0,
                standing: InstanceStanding {
                    is_unused,
                    ..InstanceStanding::default()
                },
            };
            let all: Vec<_> = (0..)
                .zip([false].into_iter().chain(are_unused))
                .map(participant)
                .collect();
            [1, 2, 3].map(|session| gathering(&all, session, [20, waiting]).unwrap_or_default().as_millis())
        };
        assert_eq!(milliseconds([true, false, true], 0), [8, 0, 8]);
        assert_eq!(milliseconds([true, false, true], 25), [60, 0, 60]);
        assert_eq!(milliseconds([true, false, true], 450), [60, 8, 60]);
        assert_eq!(milliseconds([false, false, false], 450), [15, 15, 15]);
    }
}
