//! Fences the volume of another writer, and reads pages at the end of its log.

use std::io;
use std::rc::Rc;
use std::time::Duration;

use metadata_store::Client;
use node_link::Caller;
use units::{Epoch, Position, VolumeId};
use volume::{Shipper, VolumeDescriptor};

use crate::catalog::SharedCatalog;
use crate::config::Limits;
use crate::copies::Copies;
use crate::ended::{Ended, broken};
use crate::fleet::FleetWatch;
use crate::metadata::Metadata;
use crate::pages::{PageSource, ReadSettings, ReadState};
use crate::recovery;
use crate::shipping::{Shipping, TICK};
use crate::state::StateReader;

/// A volume on which no earlier epoch can commit.
pub struct FencedVolume {
    /// Which one it is.
    pub volume: VolumeId,
    /// The epoch that has recovered it, and that writes nothing.
    pub epoch: Epoch,
    /// The end of its log.
    pub end: Position,
}

/// Recovers a volume in a new epoch, without changing the name of its writer, and passes its pages to `read`.
pub async fn fence<T>(
    control: &Client,
    caller: &Caller,
    limits: &Limits,
    read: impl AsyncFnOnce(Rc<PageSource>) -> io::Result<T>,
) -> Result<(FencedVolume, T), Ended> {
    let taken = async {
        match control.writer().await? {
            Some(writer) => control.take_epoch_as(&writer.name).await,
            None => control.take_epoch().await,
        }
    };
    let taken = taken.await.map_err(|error| broken("take an epoch", &error))?;
    let descriptor = VolumeDescriptor::parse(&taken.descriptor.unwrap_or_default());
    let descriptor = descriptor.map_err(|error| broken("the volume's descriptor", &error))?;
    let (volume, epoch) = (descriptor.volume, Epoch::from_raw(taken.epoch));
    let (watch, metadata) = (
        FleetWatch::start(control, caller),
        Metadata::new(control, epoch, taken.revision),
    );
    watch.watch(volume);
    let (mut copies, limit) = (
        Copies::connect(&descriptor.members(), caller),
        Duration::from_millis(limits.opening_ms_max),
    );
    let opened = recovery::recover(epoch, descriptor, &metadata, &mut copies, &watch, limit, &Rc::default()).await?;
    let end = opened.path.position_of(opened.branch);

    let reader = StateReader {
        copies: copies.of_lead_group(),
        epoch,
        at: end.lsn,
        limit,
    };
    let catalog = reader
        .catalog(opened.descriptor.geometry(), opened.descriptor.groups.len())
        .await;
    let catalog = catalog.map_err(|error| broken("the state at the end of the log", &error))?;
    let mut shipping = Shipping::new(Shipper::of(opened, limits.of_shipper()), copies)?;
    let settings = ReadSettings {
        limit,
        ..ReadSettings::new(caller, limits)
    };
    let places = (SharedCatalog::new(catalog), shipping.groups.clone());
    let state = ReadState::new(epoch, places, shipping.durable(), settings);
    let source = PageSource::new(state, shipping.copies.reads.clone());
    let result = tokio::select! {
        result = read(source.clone()) => result.map_err(|error| broken("read the fenced volume", &error))?,
        Err(ended) = wake_groups(&mut shipping, &source) => return Err(ended),
    };
    Ok((FencedVolume { volume, epoch, end }, result))
}

/// Connects to the protection groups that the reads need.
async fn wake_groups(shipping: &mut Shipping, source: &PageSource) -> Result<!, Ended> {
    let (mut ticks, mut changes) = (tokio::time::interval(TICK), shipping.copies.changes);
    loop {
        shipping.go_on(&mut ticks).await?;
        shipping.wake_wanted()?;
        shipping.note_completeness();
        if std::mem::replace(&mut changes, shipping.copies.changes) != changes {
            source.set_copies(shipping.copies.reads.clone());
        }
    }
}
