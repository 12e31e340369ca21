//! How a writer gets its epoch from the metadata store.

use std::time::Duration;

use metadata_store::message::StoredVolume;
use metadata_store::{Client, ControlError};

use crate::config::Instance;
use crate::ended::{Ended, broken};
use crate::status::SharedStatus;

const CONTROL_PAUSE: Duration = Duration::from_millis(20);

/// Names this instance as the writer, with its address, unless another one is named.
pub(crate) async fn claim(instance: &Instance, control: &Client, status: &SharedStatus) -> Result<(), Ended> {
    let Instance { name, address, .. } = instance;
    patiently(status, async || control.set_writer(name, address, None).await).await
}

/// Takes the next epoch, unless another instance is to be the writer.
pub(crate) async fn take(instance: &Instance, control: &Client, status: &SharedStatus) -> Result<StoredVolume, Ended> {
    // The previous server may have ended because its disk was full.
    io::reserve::release();
    let take = async || match control.take_epoch_as(&instance.name).await {
        // An earlier attempt whose outcome was unknown can still be committed after the epoch has been read again.
        Err(ControlError::Refused(_)) => control.take_epoch_as(&instance.name).await,
        taken => taken,
    };
    patiently(status, take).await
}

/// Waits for the metadata store: without it no writer epoch begins.
pub(crate) async fn patiently<T>(
    status: &SharedStatus,
    mut ask: impl AsyncFnMut() -> Result<T, ControlError>,
) -> Result<T, Ended> {
    loop {
        match ask().await {
            Ok(answer) => return Ok(answer),
            Err(ControlError::Unreachable { .. }) => {
                status.borrow_mut().activity = "waiting for the control process".to_owned();
                tokio::time::sleep(CONTROL_PAUSE).await;
            }
            Err(error @ ControlError::OtherWriter(_)) => return Err(Ended::Replaced(error.to_string())),
            Err(error) => return Err(broken("control", &error)),
        }
    }
}
