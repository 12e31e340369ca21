//! The limits of notifications.

use std::time::Duration;

/// The event subscriptions of a directory, as in RDS.
pub const SUBSCRIPTIONS_MAX: usize = 20;
/// The sources that one subscription names.
pub const SOURCES_MAX: usize = 100;
/// The topics of a directory.
pub const TOPICS_MAX: usize = 100;
/// The URLs that subscribe to one topic.
pub const SUBSCRIBERS_MAX: usize = 10;
/// Beyond this number of queued notifications, the oldest are discarded.
pub const QUEUED_MAX: usize = 1000;
/// A notification that is older than this is discarded when its URL fails.
pub const RETRY_PERIOD: Duration = Duration::from_secs(3600);

pub(crate) const NAME_BYTES_MAX: usize = 255;
pub(crate) const URL_BYTES_MAX: usize = 1024;
/// The pause after a failure doubles from one second up to this.
pub(crate) const RETRY_PAUSE_MAX: Duration = Duration::from_secs(60);
/// How long a receiver may take to respond.
pub(crate) const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// The URLs that are called at the same time.
pub(crate) const REQUESTS_MAX: usize = 16;
/// How long a thread without work waits for a change in the metadata store.
pub(crate) const IDLE_WAIT: Duration = Duration::from_secs(30);
