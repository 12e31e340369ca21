//! Which runs of shared buffers a resize keeps.

#[path = "../src/memory/buffer_runs.rs"]
mod buffer_runs;

use buffer_runs::{Run, plan};

const BUFFERS: usize = 256;
const EMPTY: Run = Run {
    buffers: BUFFERS,
    withdrawn: 0,
    pinned: 0,
    usage: 0,
};

fn kept(runs: &[Run], count: usize) -> Vec<usize> {
    let keeps = plan(runs, count * BUFFERS).keeps;
    (0..runs.len()).filter(|index| keeps[*index]).collect()
}

#[test]
fn empty_runs_are_kept_at_even_distances() {
    assert_eq!(kept(&[EMPTY; 1024], 64), Vec::from_iter((0..1024).step_by(16)));
    assert_eq!(kept(&[EMPTY; 3], 64), [0, 1, 2]);
}

#[test]
fn the_coldest_runs_go_first_and_growth_keeps_those_in_use() {
    let mut runs = Vec::from_iter((0..4096).map(|usage| Run { usage, ..EMPTY }));
    runs[7].pinned = 1;
    let small = kept(&runs, 64);
    assert!((4049..4096).chain([7]).all(|index| small.contains(&index)));
    assert!(small.windows(2).all(|pair| pair[1] - pair[0] <= 256));
    for (index, run) in runs.iter_mut().enumerate() {
        let withdrawn = if small.contains(&index) { 0 } else { BUFFERS };
        *run = Run { withdrawn, ..EMPTY };
    }
    assert_eq!(kept(&runs, 64), small);
    let large = kept(&runs, 100);
    assert!(large.len() == 100 && small.iter().all(|index| large.contains(index)));
}

#[test]
fn pins_leave_half_of_the_limit_unpinned() {
    let mut runs = vec![EMPTY; 1024];
    assert!(!plan(&runs, 64 * BUFFERS).exceeds_limit);
    runs[..100].fill(Run {
        pinned: BUFFERS,
        ..EMPTY
    });
    assert_eq!(kept(&runs, 64).len(), 132);
    assert!(plan(&runs, 64 * BUFFERS).exceeds_limit);
}
