//! The rules of the store, at their edges and in seeded histories.

use super::*;
use crate::change::Progress;

const OWN: VolumeId = VolumeId::from_bytes([1; 16]);
const FORK: VolumeId = VolumeId::from_bytes([2; 16]);

fn step(values: &mut Values, writes: impl FnOnce(&Values) -> Writes) {
    for (key, value) in writes(values) {
        match value {
            Some(value) => values.insert(key, value),
            None => values.remove(&key),
        };
    }
}

fn log(values: &mut Values, end: u64, change: &Change) {
    let change = Change::decode(&change.encode()).unwrap().unwrap();
    step(values, |values| apply(values, OWN, Lsn::from_raw(end), change).unwrap());
    step(values, prune);
}

fn saved(name: &str, restart_lsn: u64, is_persistent: bool) -> Change {
    Change::Saved {
        state: State::example(name, restart_lsn, is_persistent),
        snapshot: Some(restart_lsn.to_string().into()),
    }
}

fn mapping(start: u64, offset: u64, rows: &[u8]) -> Mapping {
    let header = [7, 1259, offset, 1, start].map(u64::to_le_bytes);
    Mapping::decode(9, &[header.as_flattened(), rows].concat()).unwrap()
}

#[test]
fn a_message_of_a_database_is_no_change_and_a_path_is_no_name() {
    let mut data = saved("a", 8, true).encode();
    data[0] = 5;
    assert_eq!(Change::decode(&data), Ok(None));
    assert!(Change::decode(&saved("../a", 8, true).encode()).is_err());
}

#[test]
fn a_new_slot_retains_what_a_copy_would_need() {
    let values = &mut Values::new();
    log(values, 100, &saved("a", 0, false));
    assert_eq!(needed_from(values), Some(Lsn::from_raw(100)));
    log(values, 200, &saved("b", 0, false));
    log(values, 300, &saved("a", 250, true));
    assert_eq!(needed_from(values), Some(Lsn::from_raw(100)));
    step(values, |values| recover(values, OWN, true).unwrap());
    assert_eq!(needed_from(values), Some(Lsn::from_raw(250)));
}

#[test]
fn another_history_invalidates_a_slot_for_good_and_keeps_its_confirmed_position() {
    for (volume, reason) in [(FORK, Invalidation::OtherVolume), (OWN, Invalidation::WalLevel)] {
        let (values, name) = (&mut Values::new(), "a".to_owned());
        let progress = Progress {
            confirmed: Lsn::from_raw(150),
            is_active: true,
            retained_bytes_max: 1,
        };
        log(values, 100, &saved("a", 50, true));
        log(values, 200, &Change::Progressed { name, progress });
        log(values, 300, &saved("a", 60, true));
        step(values, |values| recover(values, volume, false).unwrap());
        log(values, 400, &saved("a", 70, true));
        step(values, |values| recover(values, OWN, true).unwrap());
        let slot = slots(values).next().unwrap();
        assert_eq!((slot.invalidation, slot.is_active), (Some(reason), false));
        assert_eq!(
            (slot.state.restart_lsn(), slot.state.confirmed_lsn()),
            (None, progress.confirmed)
        );
    }
}

#[test]
fn the_next_writer_gets_exactly_the_files_that_the_valid_slots_need() {
    for mut seed in 1..=50_u64 {
        let mut below = |count: u64| {
            seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            (seed >> 33) % count
        };
        let (values, mut restarts, mut rewrites) = (&mut Values::new(), BTreeMap::new(), Vec::new());
        for end in (1..200).map(|index| index << 28) {
            let (name, reason) = (format!("s{}", below(3)), Invalidation::WalLimit);
            match (below(8), restarts.get(&name).copied()) {
                (0, _) => {
                    restarts.remove(&name);
                    log(values, end, &Change::Dropped(name));
                }
                (1, Some(_)) => {
                    restarts.insert(name.clone(), None);
                    log(values, end, &Change::Invalidated { name, reason });
                }
                (2 | 3, _) => {
                    rewrites.push(end);
                    step(values, |values| add_mapping(values, &mapping(end, 0, b"ab")));
                    step(values, |values| add_mapping(values, &mapping(end, 2, b"c")));
                }
                (4, _) | (_, Some(None)) => step(values, |values| recover(values, OWN, true).unwrap()),
                (_, before) => {
                    let restart = before.flatten().map_or(end, |before| u64::midpoint(before, end));
                    log(values, end, &saved(&name, restart, true));
                    restarts.insert(name, Some(restart));
                }
            }
            let lowest = restarts.values().flatten().min().copied().unwrap_or(u64::MAX);
            rewrites.retain(|start| lowest <= *start);
            let files = files(values, Major::V15, "l").unwrap();
            let mut starts = Vec::from_iter(files.iter().filter_map(|(path, rows)| {
                Mapping::start_of(path)
                    .inspect(|_| assert_eq!(rows, b"abc"))
                    .map(Lsn::raw)
            }));
            starts.sort_unstable();
            assert_eq!(starts, rewrites);
            assert_eq!(under(values, MAPPINGS).count(), 2 * rewrites.len());
            for (name, restart) in &restarts {
                let state = State::of_file(&files[&format!("pg_replslot/{name}/state")]).unwrap();
                let snapshot = state.snapshot_path().map(|path| files[&format!("l/{path}")].clone());
                assert_eq!(snapshot, restart.map(|restart| restart.to_string().into_bytes()));
            }
        }
    }
}
