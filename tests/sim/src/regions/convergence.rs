//! What the regions' segments must show, and when a history is over.

use global_state::Duty;
use units::{GroupId, Position, SegmentKind};
use volume::VolumeDescriptor;
use volume::descriptor::MemberDescriptor;

use super::GlobalWorld;
use super::instance::Instance;
use super::ledger::require;
use super::network::RegionId;
use crate::checker::Violation;
use crate::layout::Layout;
use crate::names::node_named;
use crate::outcome::Promise;
use crate::toy::{self, FORK};

impl GlobalWorld {
    /// Why the regions have not converged yet.
    pub(super) fn obstacle(&self) -> Option<String> {
        let term = self.regions[RegionId::Us].record.shared.history.current();
        let end = self.ledger.end_of(term.epoch);
        for at in RegionId::ALL {
            let Some(open) = self.holder(at).and_then(Instance::open) else {
                return Some(format!("{at:?} has no open volume"));
            };
            let (duty, durable) = (&open.duty, open.shipper.durable());
            let is_steady = match term.primary == at.name() {
                true => *duty == Duty::Write && end.epoch == open.opened.epoch,
                false => *duty == Duty::Receive,
            };
            if !is_steady
                || !self.regions[at].record.permits(duty)
                || (open.term, open.last, durable) != (term.epoch, end, end.lsn)
            {
                return Some(format!(
                    "{at:?} has the duty {duty:?} at {durable}, and {term:?} ends with {end}"
                ));
            }
        }
        self.volumes().into_iter().find_map(|(at, volume, last)| {
            let full_count = volume
                .listed()
                .filter(|member| member.kind == SegmentKind::Full)
                .count();
            let is_complete = self.complete_segments(at, &volume, last).len() == full_count;
            (!is_complete).then(|| format!("a segment of {} in {at:?} lacks log up to {last}", volume.volume))
        })
    }

    pub(super) fn check_end(&mut self) -> Result<(), Violation> {
        let volumes = self.volumes();
        self.ledger.check_kept(volumes.iter().map(|(.., last)| *last))?;
        volumes
            .iter()
            .try_for_each(|(at, volume, last)| self.check_pages(*at, volume, *last))
    }

    /// Compares the pages and the catalog of every complete full segment with the log that ends with `last`.
    pub(super) fn check_pages(
        &mut self,
        at: RegionId,
        volume: &VolumeDescriptor,
        last: Position,
    ) -> Result<(), Violation> {
        let (path, catalog) = (
            volume.path().expect("a recorded volume has a path"),
            self.ledger.catalog(last),
        );
        let layout = Layout::read(&catalog, volume.geometry(), volume.groups.len(), last.lsn);
        let blocks = (0..).zip(layout.groups_at(last.lsn));
        let pages = Vec::from_iter(blocks.map(|(block, group)| (block, *group, self.ledger.page(last, block))));
        for (group, member) in self.complete_segments(at, volume, last) {
            let store = self.regions[at].storage.nodes[node_named(&member.node)].disk.store();
            let place = || format!("as of {last}, {} in {at:?}", member.node);
            for (block, _, expected) in pages.iter().filter(|(_, of, _)| *of == group) {
                let read = store.read_pages(member.segment, &path, last.lsn, FORK.page(*block), 1);
                let shown = read.map(|pages| toy::listed(&pages[0]));
                let what = || format!("{} shows block {block} as {shown:?} instead of {expected:?}", place());
                require(shown.as_ref() == Ok(expected), Promise::PagesAreExact, what)?;
                self.pages_count += 1;
            }
            if group == GroupId::LEAD {
                let shown = store.scan_catalog(member.segment, &path, last.lsn, None, usize::MAX);
                let what = || format!("{} shows the catalog {shown:?} instead of {catalog:?}", place());
                require(shown.as_ref() == Ok(&catalog), Promise::PagesAreExact, what)?;
            }
        }
        Ok(())
    }

    /// The open volumes and the surplus clones, each with its last flush.
    fn volumes(&self) -> Vec<(RegionId, VolumeDescriptor, Position)> {
        let of_region = |at: RegionId| {
            let own = self
                .holder(at)
                .and_then(Instance::open)
                .map(|open| (open.descriptor.clone(), open.last));
            self.regions[at]
                .clones
                .iter()
                .cloned()
                .chain(own)
                .map(move |(volume, last)| (at, volume, last))
        };
        RegionId::ALL.into_iter().flat_map(of_region).collect()
    }

    fn complete_segments<'a>(
        &self,
        at: RegionId,
        volume: &'a VolumeDescriptor,
        last: Position,
    ) -> Vec<(GroupId, &'a MemberDescriptor)> {
        let path = volume.path().expect("a recorded volume has a path");
        let complete = |member: &'a MemberDescriptor| {
            let segment = self.regions[at].storage.nodes[node_named(&member.node)]
                .segments
                .get(&member.segment)?;
            let has_log = self.ledger.last_batch(last, segment.group()) <= path.reach(segment.complete()).lsn;
            (has_log && segment.vouches() && !segment.is_copying()).then_some((segment.group(), member))
        };
        volume
            .listed()
            .filter(|member| member.kind == SegmentKind::Full)
            .filter_map(complete)
            .collect()
    }
}
