//! Puts small increments together on their way into a new volume: storage nodes sync for every pass, however small.

use std::collections::{BTreeMap, BTreeSet};

use units::GroupId;
use wire_format::message::VersionCursor;

use crate::parts::Part;

/// Of the small passes of a group that become one.
const BYTES_MAX: usize = 512 << 10;
const RUNS_MAX: usize = 512;

/// The parts of a plan go in, in their order, and parts with the same versions come out. No pass begins amid another of its group.
#[derive(Default)]
pub struct Coalescer {
    waiting: BTreeMap<GroupId, Vec<Part>>,
    /// Groups with a pass that has begun and not ended.
    open: BTreeSet<GroupId>,
}

impl Coalescer {
    /// What is to be given now.
    pub fn add(&mut self, part: Part) -> Option<Part> {
        let is_whole = part.from == VersionCursor::default() && part.next.is_none();
        if !is_whole || !fit([&part]) {
            self.pass_by(part.group, part.next.is_some());
            return Some(part);
        }
        let waiting = self.waiting.entry(part.group).or_default();
        let full = (!fit(waiting.iter().chain([&part]))).then(|| std::mem::take(waiting));
        waiting.push(part);
        joined(full?)
    }

    /// A part is given as it is.
    pub fn pass_by(&mut self, group: GroupId, goes_on: bool) {
        match goes_on {
            true => self.open.insert(group),
            false => self.open.remove(&group),
        };
    }

    /// What is left to be given; `None`: a pass has not ended.
    pub fn finish(self) -> Option<Vec<Part>> {
        let left = self.waiting.into_values().filter_map(joined);
        self.open.is_empty().then(|| left.collect())
    }
}

fn fit<'a>(parts: impl IntoIterator<Item = &'a Part>) -> bool {
    let add = |(bytes, runs), part: &Part| (bytes + part.content.len(), runs + part.runs.len().max(1));
    let (bytes, runs) = parts.into_iter().fold((0, 0), add);
    bytes <= BYTES_MAX && runs <= RUNS_MAX
}

fn joined(parts: Vec<Part>) -> Option<Part> {
    let (group, content) = (parts.first()?.group, parts.iter().map(|part| &part.content[..]));
    Some(Part {
        group,
        from: VersionCursor::default(),
        next: None,
        content: content.collect::<Vec<_>>().concat().into(),
        runs: parts.into_iter().flat_map(|part| part.runs).collect(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn part(group: u32, bytes: usize, goes_on: bool) -> Part {
        Part {
            group: GroupId::from_raw(group),
            from: VersionCursor::default(),
            next: goes_on.then(VersionCursor::default),
            runs: vec![Default::default()],
            content: vec![group as u8; bytes].into(),
        }
    }

    #[test]
    fn every_byte_comes_out_once_with_its_group_and_an_open_pass_is_no_end() {
        let (mut coalescer, sizes) = (Coalescer::default(), [10, 4000, BYTES_MAX + 1, 70]);
        let size = |at: usize| sizes[if at.is_multiple_of(500) { 2 } else { at % 2 }];
        let mut given: Vec<Part> = (0..3000)
            .filter_map(|at| coalescer.add(part(at as u32 % 3, size(at), false)))
            .collect();
        given.extend(coalescer.finish().unwrap());
        assert!(given.len() < 30);
        assert!(
            given
                .iter()
                .all(|part| part.content.iter().all(|byte| u32::from(*byte) == part.group.raw()))
        );
        assert_eq!(given.iter().map(|part| part.runs.len()).sum::<usize>(), 3000);
        assert_eq!(
            given.iter().map(|part| part.content.len()).sum::<usize>(),
            (0..3000).map(size).sum::<usize>()
        );

        let mut coalescer = Coalescer::default();
        assert!(coalescer.add(part(0, sizes[3], true)).is_some());
        assert_eq!(coalescer.finish(), None);
    }
}
