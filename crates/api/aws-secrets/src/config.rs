//! The limits of secrets. They are lower than AWS's, because the metadata store keeps the values.

use std::time::Duration;

/// The secrets that users create. Those of master users do not count.
pub(crate) const SECRETS_MAX: usize = 200;
/// The size of one value.
pub(crate) const VALUE_BYTES_MAX: usize = 4096;
/// The staging labels of one secret. A version is kept for as long as it has one.
pub(crate) const STAGES_MAX: usize = 5;

pub(crate) const NAME_BYTES_MAX: usize = 512;
pub(crate) const DESCRIPTION_BYTES_MAX: usize = 2048;
/// The length of a version's ID, a staging label and a schedule expression.
pub(crate) const LABEL_BYTES_MAX: usize = 256;
pub(crate) const ERASURE_INTERVAL: Duration = Duration::from_secs(3600);
/// The time until a failed rotation is tried again.
pub(crate) const ROTATION_RETRY_PAUSE: Duration = Duration::from_secs(600);
