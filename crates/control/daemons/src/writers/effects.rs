//! The steps of the planner's procedures, on the metadata store and the storage nodes.

use anyhow::{Result, anyhow};
use cluster_records::layout::{Cluster, Layout};
use cluster_records::writer_slots;
use compute::config::Limits;
use compute::fork::{Forking, ForkingError};
use compute::metrics::GROUP_FENCES;
use compute::system::now_us;
use compute_mariadb::galera::recorded_sequence;
use metadata_store::Client;
use metadata_store::message::Abandonment;
use node_link::Caller;
use planner::writers::steps::{Destination, Effects, Fenced, State};
use planner::writers::{Conflict, Group, Point, Slot};
use units::{Epoch, Lsn, Position};
use volume::VolumeDescriptor;

#[derive(Debug, thiserror::Error)]
#[error("that timeline is no longer retained")]
struct NotRetained;

pub(super) struct Storage {
    pub(super) layout: Layout,
    /// As it was when the process started.
    pub(super) cluster: Cluster,
    pub(super) caller: Caller,
    pub(super) limits: Limits,
}

impl Storage {
    pub(super) fn control(&self, slot: Slot) -> Client {
        writer_slots::layout_of(&self.layout, slot).control()
    }

    /// A current or an abandoned volume of any slot.
    async fn find(&self, volume: &str) -> Result<VolumeDescriptor> {
        for slot in [Slot::CLUSTER]
            .into_iter()
            .chain(writer_slots::additional(&self.layout).await?)
        {
            let histories = self.control(slot).histories().await?;
            let abandoned = histories.left.into_iter().map(|left| left.descriptor);
            for text in histories.present.descriptor.into_iter().chain(abandoned) {
                let descriptor = VolumeDescriptor::parse(&text)?;
                if descriptor.volume.to_string() == volume {
                    return Ok(descriptor);
                }
            }
        }
        Err(NotRetained.into())
    }
}

impl Effects for Storage {
    type Error = anyhow::Error;

    async fn update(&self, change: impl Fn(&mut Group) -> Result<(), Conflict>) -> Result<Group> {
        writer_slots::update(&self.layout, &self.cluster, change).await
    }

    /// No epoch is used twice, even after a recovery of the metadata store.
    async fn unused_slot(&self) -> Result<Slot> {
        Ok(Slot(self.layout.control().reserve_epoch().await?))
    }

    async fn fence(&self, slot: Slot) -> Result<Fenced> {
        let fenced = Box::pin(compute::fencing::fence(
            &self.control(slot),
            &self.caller,
            &self.limits,
            recorded_sequence,
        ))
        .await;
        let (fenced, sequence) = fenced.map_err(|ended| anyhow!("fence a volume: {ended}"))?;
        GROUP_FENCES.increment();
        tracing::info!(volume = %fenced.volume, epoch = %fenced.epoch, sequence, "writers.fence");
        let point = Point {
            volume: fenced.volume.to_string(),
            epoch: fenced.end.epoch.raw(),
            lsn: fenced.end.lsn.raw(),
        };
        Ok(Fenced {
            epoch: fenced.epoch.raw(),
            end: State { point, sequence },
        })
    }

    async fn fork(&self, source: &Point, into: Destination<'_>) -> Result<String> {
        let descriptor = self.find(&source.volume).await?;
        let (control, held, leaving) = match into {
            Destination::New(slot) => {
                let control = self.control(slot);
                control.add_cluster().await?;
                let epoch = control.take_epoch().await?.epoch;
                (control, epoch, None)
            }
            Destination::Superseding(old) | Destination::Abandoning(old) => {
                let leaving = Abandonment {
                    at_us: now_us().unsigned_abs(),
                    end: old.end.point.lsn,
                    to: source.lsn,
                    is_superseded: matches!(into, Destination::Superseding(_)),
                    upgrade_epoch: None,
                };
                (self.control(Slot::CLUSTER), old.epoch, Some(leaving))
            }
        };
        let cut = Position::new(Epoch::from_raw(source.epoch), Lsn::from_raw(source.lsn));
        let mut forking = Forking::new(&control, &self.caller, Epoch::from_raw(held));
        let fork = forking.share_between_writers(&descriptor, cut, leaving).await?;
        tracing::info!(source = source.volume, %cut, volume = %fork.volume, "writers.fork");
        Ok(fork.volume.to_string())
    }

    fn refusal(error: &anyhow::Error) -> Option<String> {
        let is_final = error.is::<NotRetained>() || matches!(error.downcast_ref(), Some(ForkingError::Fork(_)));
        is_final.then(|| error.to_string())
    }
}
