//! When tails get a batch: 1, 3 and 5 are full, 2, 4 and 6 are tails.

use std::time::Duration;

use super::recovery::id;
use super::shipper::{Writer, limits};
use super::tails::kind;
use crate::ShipperLimits;

const MILLISECOND: Duration = Duration::from_millis(1);

impl Writer {
    /// Has sent 101 to all six, and 102 to the full copies.
    fn busy() -> Writer {
        let limits = ShipperLimits {
            full_lag_max: MILLISECOND,
            ..limits()
        };
        let mut writer = Writer::of(limits, kind);
        writer.commit(101, Duration::ZERO);
        writer.commit(102, Duration::ZERO);
        assert_eq!(writer.sent_to_a_tail(), [101]);
        writer
    }

    /// A flush that copy 5 acknowledges `lag` after the other full ones.
    fn commit(&mut self, end: u64, lag: Duration) {
        self.submit(end, end);
        self.appended(1..=1, end);
        self.appended(3..=3, end);
        self.now += lag;
        self.appended(5..=5, end);
        assert_eq!(self.shipper.durable().raw(), end);
    }

    fn next_tick(&mut self) {
        self.now += 10 * MILLISECOND;
        self.shipper.tick(self.now, &mut self.effects);
    }

    fn sent_to_a_tail(&mut self) -> Vec<u64> {
        let to_tail = self.sent().into_iter().filter(|(copy, ..)| *copy == id(2));
        to_tail.map(|(_, end, _)| end.raw()).collect()
    }
}

#[test]
fn tails_of_a_busy_volume_get_its_batches_with_every_fifth_tick_and_hear_of_none_before() {
    let mut writer = Writer::busy();
    writer.appended(2..=2, 101);
    let mut sends = Vec::new();
    for end in 103..=117 {
        writer.commit(end, Duration::ZERO);
        assert!(writer.sent_to_a_tail().is_empty());
        writer.next_tick();
        let is_silent = writer.effects.is_empty();
        let sent = writer.sent_to_a_tail();
        assert_eq!(is_silent, sent.is_empty());
        sends.extend((!is_silent).then_some(sent));
    }
    assert_eq!(sends, [102..=107, 108..=112, 113..=117].map(Vec::from_iter));
}

#[test]
fn tails_get_everything_once_commits_pause_and_the_next_batch_at_once() {
    let mut writer = Writer::busy();
    writer.next_tick();
    writer.next_tick();
    assert!(writer.sent_to_a_tail().is_empty());
    writer.next_tick();
    assert_eq!(writer.sent_to_a_tail(), [102]);
    writer.submit(103, 103);
    assert_eq!(writer.sent_to_a_tail(), [103]);
}

#[test]
fn a_large_batch_goes_at_once_behind_what_was_withheld() {
    let mut writer = Writer::busy();
    writer.submit_bytes(103, 128 << 10);
    assert_eq!(writer.sent_to_a_tail(), [102, 103]);
}

#[test]
fn nothing_is_withheld_while_a_full_copy_is_away() {
    let mut writer = Writer::busy();
    writer.shipper.disconnected(id(3));
    writer.submit(103, 103);
    assert_eq!(writer.sent_to_a_tail(), [102, 103]);
}

#[test]
fn a_full_copy_that_stands_still_delays_commits_for_two_ticks() {
    let mut writer = Writer::busy();
    for end in [103, 104] {
        writer.submit(end, end);
        writer.appended(1..=1, end);
        writer.next_tick();
        assert_eq!(writer.sent_to_a_tail().last(), Some(&end));
    }
    writer.submit(105, 105);
    assert_eq!(writer.sent_to_a_tail(), [105]);
}

#[test]
fn nothing_is_withheld_for_as_long_as_a_full_copy_is_slow() {
    let mut writer = Writer::busy();
    (103..=120).for_each(|end| writer.commit(end, 3 * MILLISECOND));
    assert_eq!(writer.sent_to_a_tail().last(), Some(&120));
    (121..=150).for_each(|end| writer.commit(end, Duration::ZERO));
    assert!(writer.sent_to_a_tail().last() < Some(&140));
}

#[test]
fn full_segments_that_are_late_in_turn_keep_the_tails_batched_until_one_freezes() {
    let mut writer = Writer::busy();
    let mut order = [1, 3, 5];
    for end in 103..200 {
        writer.submit(end, end);
        for (segment, lag_ms) in order.into_iter().zip([0, 0, 4]) {
            writer.now += lag_ms * MILLISECOND;
            writer.appended(segment..=segment, end);
        }
        order.rotate_left(1);
    }
    assert!(writer.sent_to_a_tail().is_empty());
    writer.next_tick();
    writer.submit(200, 200);
    writer.appended(1..=1, 200);
    assert_eq!(writer.sent_to_a_tail().last(), Some(&199));
    writer.next_tick();
    assert_eq!(writer.sent_to_a_tail(), [200]);
}

#[test]
fn a_volume_stays_busy_while_a_flush_outlasts_a_tick() {
    let mut writer = Writer::busy();
    writer.submit(103, 103);
    writer.next_tick();
    for segment in [1, 3, 5] {
        writer.appended(segment..=segment, 103);
    }
    writer.next_tick();
    writer.next_tick();
    writer.submit(104, 104);
    assert!(writer.sent_to_a_tail().is_empty());
}
