//! Records an event for each replication slot that a writer reports as invalid.

use std::collections::BTreeSet;

use anyhow::Result;
use cluster_records::events;
use cluster_records::layout::Layout;
use compute::slots::SlotStatus;
use control_api::clusters::Event;

const KIND: &str = "replication-slot-invalidated";

/// The invalid slots of one cluster, each as the message of its event.
#[derive(Default)]
pub(crate) struct InvalidSlots {
    reported: BTreeSet<String>,
    unrecorded: BTreeSet<String>,
}

impl InvalidSlots {
    pub(crate) fn observe(&mut self, slots: &[SlotStatus]) {
        let reported = BTreeSet::from_iter(slots.iter().filter_map(SlotStatus::invalidation));
        self.unrecorded.extend(reported.difference(&self.reported).cloned());
        self.reported = reported;
    }

    pub(crate) fn record(&mut self, layout: &Layout) -> Result<()> {
        if self.unrecorded.is_empty() {
            return Ok(());
        }
        let store = layout.store()?;
        // An earlier agent, or that of another host, may have recorded them.
        for event in events::read(&store)?
            .iter()
            .filter(|event| event.cluster == layout.name())
        {
            self.unrecorded.remove(&event.message);
        }
        while let Some(message) = self.unrecorded.first() {
            events::record(&store, &Event::now(layout.name(), KIND, message.clone()))?;
            self.unrecorded.pop_first();
        }
        Ok(())
    }
}
