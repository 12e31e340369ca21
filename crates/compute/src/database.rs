//! What the instance process asks of a database engine.
//!
//! A reign calls [`Database`] in the order of its functions, and then the [`Server`] that it got.

use std::cell::RefCell;
use std::rc::Rc;

use bytes::Bytes;
use telemetry::metrics::Scrape;
use units::{EngineId, Lsn, PageKey, Position};
use volume::{FlushParts, Opened};
use wire_format::{CatalogEntry, SentPage};

use crate::catalog::Catalog;
use crate::ended::Ended;
use crate::log::LogReader;
use crate::pages::PageSource;
use crate::state::StateReader;
use crate::status::InstanceStatus;

/// What a new volume begins with.
pub struct FirstContents {
    /// Every page that is not zeros.
    pub pages: Vec<(PageKey, SentPage)>,
    /// The catalog, as of `end`.
    pub catalog: Vec<CatalogEntry>,
    /// The engine's marks, as of `end`.
    pub marks: Bytes,
    /// Where the engine's log goes on. The pages take one LSN for each 128 of them, from 1 on: it has to be above those.
    pub end: Lsn,
}

/// The volume as of the end of its log.
pub struct VolumeEnd<'a> {
    /// What the opening found.
    pub opened: &'a Opened,
    /// Sizes of forks, and the engine's small values.
    pub catalog: &'a Catalog,
    /// Reads pages of group 0.
    pub reader: &'a StateReader,
    /// Reads the log.
    pub log: LogReader,
}

/// One engine on this host, from the first reign of the process to its last.
pub trait Database {
    /// Whose log it writes. It opens no other volume.
    const ENGINE: EngineId;
    /// What messages call it.
    const NAME: &str;
    /// What a server can start on.
    type Restored;
    /// One run of it.
    type Server: Server;

    /// Checks what the user has set. A refusal here costs neither an epoch nor a timeline.
    fn check_settings(&self) -> Result<(), Ended>;

    /// An empty database, if there is no volume yet. It may block: nothing else has begun.
    fn first_contents(&self) -> Result<FirstContents, Ended>;

    /// Makes what a server needs to go on at the end of the log. The flush is the reign's first; it is durable before the server
    /// starts.
    fn restore(&self, end: VolumeEnd<'_>) -> impl Future<Output = Result<(Self::Restored, FlushParts), Ended>>;

    /// Starts a server, which reads from `source` and keeps `catalog` in step with its log.
    fn start(
        &self,
        restored: Self::Restored,
        catalog: Rc<RefCell<Catalog>>,
        source: Rc<PageSource>,
    ) -> Result<Self::Server, Ended>;

    /// What an operator can do about [`Ended::Refused`].
    fn hint(&self) -> &'static str;

    /// Returns once the settings are others than those that were checked last.
    fn settings_changed(&self) -> impl Future<Output = ()>;

    /// Sets the metrics that only the engine knows.
    fn measure(&self, scrape: &mut Scrape);
}

/// What came from a server.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Received {
    /// It streams its log from now on: commits return.
    StreamStarted,
    /// Log, perhaps.
    Log,
    /// Its stream has ended: it may be dead.
    StreamEnded,
}

/// The processes of a database during one reign.
pub trait Server {
    /// The process that all others descend from.
    fn pid(&self) -> u32;

    /// Waits for the server, and takes all that came at once. Cancel-safe.
    fn receive(&mut self) -> impl Future<Output = Result<Received, Ended>>;

    /// The next flush of what was received.
    fn next_flush(&mut self, written_at_us: u64) -> Result<Option<FlushParts>, Ended>;

    /// The last record end of the flushes so far.
    fn log_end(&self) -> Lsn;

    /// Releases the commits up to here.
    fn report(&mut self, durable: Lsn) -> impl Future<Output = ()>;

    /// From where on [`Database::restore`] reads the log, should it end at `durable`. The floor stays below.
    fn log_needed_from(&self, durable: Lsn) -> Lsn;

    /// Time passes: the server tells its part of the status.
    fn tick(&mut self, status: &mut InstanceStatus);

    /// Asks it to end in order.
    fn stop(&mut self) -> Result<(), Ended>;

    /// How it ended, if it has.
    fn ended(&mut self) -> Result<Option<String>, Ended>;

    /// Kills what is left of it, to the last process.
    fn kill(&mut self) -> Result<(), Ended>;

    /// Whether it ended in order. If so, [`Server::next_flush`] now gives what the log still lacks.
    fn complete_log(&mut self) -> Result<bool, Ended>;

    /// The completed log is durable, and ends at `last`: the server leaves to the next one what is in no log.
    fn bequeath(&mut self, last: Position) -> Result<(), Ended>;

    /// What it complained of, if it never came to start.
    fn complaints(&mut self) -> Option<String>;
}
