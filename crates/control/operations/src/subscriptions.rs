//! Operations on event subscriptions.

use anyhow::Result;
use control_api::notifications::NotificationRequest;
use serde_json::Value;

use crate::context::Context;

pub(crate) fn dispatch(_context: &Context<'_>, request: NotificationRequest) -> Result<Value> {
    match request {}
}
