//! How a reign gets its epoch from the metadata store.

use std::time::Duration;

use control_plane::message::StoredVolume;
use control_plane::{Client, ControlError};

use crate::config::Instance;
use crate::ended::{Ended, broken};
use crate::status::SharedStatus;

const CONTROL_PAUSE: Duration = Duration::from_millis(20);

/// Names this instance as the writer, with its address, unless another one is named.
pub(crate) async fn claim(instance: &Instance, control: &Client, status: &SharedStatus) -> Result<(), Ended> {
    let Instance { name, address, .. } = instance;
    if named_address(instance, control, status).await?.as_ref() != Some(address) {
        patiently(status, async || control.set_writer(name.clone(), address.clone()).await).await?;
    }
    Ok(())
}

/// Takes the next epoch, unless another instance is to be the writer.
pub(crate) async fn take(instance: &Instance, control: &Client, status: &SharedStatus) -> Result<StoredVolume, Ended> {
    let taken = patiently(status, async || control.take_epoch().await).await?;
    // The agent names a writer before that takes its epoch: another name here means that a later epoch follows.
    named_address(instance, control, status).await?;
    Ok(taken)
}

/// The writer's address, if one is named. It has to be this instance.
async fn named_address(instance: &Instance, control: &Client, status: &SharedStatus) -> Result<Option<String>, Ended> {
    match patiently(status, async || control.writer().await).await? {
        Some(writer) if writer.name != instance.name => Err(Ended::Replaced(format!("{} is the writer", writer.name))),
        writer => Ok(writer.map(|writer| writer.address)),
    }
}

/// Waits for the metadata store: without it no reign begins.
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
            Err(error) => return Err(broken("control", &error)),
        }
    }
}
