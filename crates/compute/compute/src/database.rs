//! What the instance process asks of a database engine.
//!
//! A reign calls [`Database`] in the order of its functions, and then the [`Server`] that it got. A reader gets a [`Standby`].

use std::marker::PhantomData;
use std::pin::Pin;
use std::rc::Rc;

use bytes::Bytes;
use engine::Touch;
use telemetry::metrics::Scrape;
use units::{EngineId, Epoch, Lsn, Position, VolumeId};
use volume::{FlushParts, RecoveredVolume};
use wire_format::CatalogEntry;
use wire_format::feed::{Drain, StartingPoint};

use crate::activity::Inspector;
use crate::catalog::{Catalog, SharedCatalog};
use crate::ended::Ended;
pub use crate::gc_horizon::LOG_START;
pub use crate::loading::FirstContents;
use crate::log::{LogReader, Records, Stretch};
use crate::pages::PageSource;
use crate::pin::DurableEnd;
pub use crate::replay::ReplayProgress;
use crate::slots::SlotStatus;
use crate::state::StateReader;
use crate::status::{InstanceStatus, Role};
use crate::volume_reader::VolumeReader;

/// The volume as of the end of its log.
pub struct VolumeEnd<'a> {
    /// What the opening found.
    pub opened: &'a RecoveredVolume,
    /// Sizes of forks, and the engine's small values.
    pub catalog: &'a Catalog,
    /// Reads pages of group 0.
    pub reader: &'a StateReader,
    /// Reads the log.
    pub log: LogReader,
}

/// A volume that is to be upgraded.
pub struct Conversion<'a> {
    /// The new major version.
    pub major: u32,
    /// Reads the volume at its end.
    pub reader: &'a VolumeReader,
    /// Its identity.
    pub volume: VolumeId,
    /// The fork that gets the result, and the epoch of those flushes.
    pub fork: (VolumeId, Epoch),
}

/// What an upgrade changes in the fork of a volume.
pub struct Converted {
    /// Records that drop whole forks, each with its touches.
    pub removals: Vec<(Bytes, Vec<Touch>)>,
    /// Adds the new forks and values to the catalog that the removals leave.
    pub additions: Box<dyn FnOnce(&mut Catalog) -> FirstContents>,
}

/// Where a reader starts, and who has told it.
pub enum ReaderOrigin {
    /// What [`Server::starting_point`] gave on the writer.
    Writer(StartingPoint),
    /// There is no writer, so it is unknown which transactions are running.
    Storage {
        /// The end of a durable flush.
        at: Lsn,
        /// The engine's marks in that flush's header.
        marks: Bytes,
    },
}

impl ReaderOrigin {
    pub(crate) fn at(&self) -> Lsn {
        let (ReaderOrigin::Writer(StartingPoint { at, .. }) | ReaderOrigin::Storage { at, .. }) = self;
        *at
    }
}

/// What a reader's server starts with.
pub struct ReaderStart<'a> {
    /// Which volume it reads.
    pub volume: VolumeId,
    /// The writer's reign.
    pub epoch: Epoch,
    /// Where it starts.
    pub point: &'a ReaderOrigin,
    /// The catalog as of there.
    pub catalog: &'a Catalog,
    /// Reads pages of group 0 as of there.
    pub reader: &'a StateReader,
    /// Reads pages as of what the server has replayed,
    pub source: Rc<PageSource>,
    /// Asks how far the log is durable.
    pub writer: DurableEnd,
}

/// One engine on this host, from the first reign of the process to its last.
pub trait Database {
    /// What messages call it.
    const NAME: &str;
    /// Whether a drained server is stopped in order for a switchover. Otherwise it is killed, as in a planned failover to a reader.
    const STOPS_FOR_SWITCHOVER: bool;
    /// Whether the server sends further commits while earlier ones wait. Only then can a delay add commits to a flush.
    const PIPELINES_COMMITS: bool;
    /// Whether a reader's pages are the volume's. Otherwise it reads the volume as of its start, and its server cannot be promoted.
    const HAS_PHYSICAL_READERS: bool;
    /// What a server can start on.
    type Restored;
    /// One run of it.
    type Server: Server;
    /// One run of it as a reader.
    type Standby: Standby<Server = Self::Server>;

    /// The engine and version whose log it writes. It opens no other volume.
    fn engine(&self) -> EngineId;

    /// Checks what the user has set. A refusal here costs neither an epoch nor a timeline.
    fn check_settings(&self) -> Result<(), Ended>;

    /// An empty database, if there is no volume yet. It may block: nothing else has begun.
    fn first_contents(&self) -> Result<FirstContents, Ended>;

    /// The counter of identifiers that clients and replicas remember, as of the end of the log. A backtrack continues it instead of
    /// rewinding it ([`volume::FirstStart`]).
    fn identifier_counter(opened: &RecoveredVolume, catalog: &Catalog) -> Result<u32, Ended>;

    /// Makes what a server needs to go on at the end of the log. The flush is the reign's first; it is durable before the server
    /// starts.
    fn restore(&self, end: VolumeEnd<'_>) -> impl Future<Output = Result<(Self::Restored, FlushParts), Ended>>;

    /// Converts the system catalogs to another major version, while no server runs. The error is the reason for the operator.
    fn convert(&self, conversion: Conversion<'_>) -> impl Future<Output = std::io::Result<Converted>>;

    /// From where on [`Database::restore`] reads the log, should it end at `durable`. The floor stays below.
    fn log_needed_from(durable: Lsn) -> Lsn;

    /// The replication slots in this volume's catalog. The floor also stays below what they need.
    fn slots(_catalog: &Catalog, _volume: VolumeId) -> Vec<SlotStatus> {
        Vec::new()
    }

    /// Starts a server, which reads from `source` and keeps `catalog` in step with its log.
    fn start(
        &self,
        restored: Self::Restored,
        catalog: SharedCatalog,
        source: Rc<PageSource>,
    ) -> Result<Self::Server, Ended>;

    /// Starts a server that replays log and takes no writes. The start itself is its last step: it awaits nothing after that.
    fn start_standby(&self, start: ReaderStart<'_>) -> impl Future<Output = Result<Self::Standby, Ended>>;

    /// Reports whether one run of a server in this role can pause.
    fn inspector(&self, role: Role) -> Box<dyn Inspector>;

    /// The writer's server has stopped for a pause, or because another region writes. Frees the memory that would otherwise be kept for the next one.
    fn release_memory(&self);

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

/// What a server changed in order to start, above all for [`volume::FirstStart`].
#[derive(Default)]
pub struct StartReport {
    /// The changes are durable once the log is durable up to here.
    pub end: Lsn,
    /// What the operator has to know about them.
    pub notices: Vec<String>,
}

/// The processes of a database during one reign.
pub trait Server {
    /// The process that all others descend from.
    fn pid(&self) -> u32;

    /// Waits for the server, and takes all that came at once. Cancel-safe.
    fn receive(&mut self) -> impl Future<Output = Result<Received, Ended>>;

    /// Called once, after the first [`Received::StreamStarted`]. Fails if the server has not done what its start required.
    fn start_report(&mut self) -> Result<StartReport, Ended>;

    /// The next flush of what was received.
    fn next_flush(&mut self, written_at_us: u64) -> Result<Option<FlushParts>, Ended>;

    /// The last record end of the flushes so far.
    fn log_end(&self) -> Lsn;

    /// Asked at each tick while a reader waits: what it needs to start at [`Server::log_end`], or at an end since it began to wait.
    fn starting_point(&self) -> Option<StartingPoint>;

    /// Releases the commits up to `durable`; those that wait for the readers, too, as far as these have replayed.
    fn report(&mut self, durable: Lsn, readers: ReplayProgress) -> impl Future<Output = ()>;

    /// Makes way for the next writer. If none comes, it goes on by itself. The step begins when it is first polled.
    fn drain(&self, step: Drain) -> Pin<Box<dyn Future<Output = ()>>>;

    /// Time passes: the server tells its part of the status.
    fn tick(&mut self, status: &mut InstanceStatus);

    /// Whether it has to be stopped in order and started again.
    fn needs_restart(&self) -> bool {
        false
    }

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

/// The processes of a reader's database, from one opening to the next.
pub trait Standby {
    /// What it is as the writer.
    type Server;
    /// What it remembers from one step of its promotion to the next.
    type Promotion;

    /// Carries out what these records do to the catalog, and answers with the entries that say so. Fails if the server cannot go on
    /// with them.
    fn changes(&self, records: &Records, catalog: &mut Catalog) -> Result<Vec<CatalogEntry>, Ended>;

    /// Gives it the next log, and waits until it has room for more.
    fn replay(&self, stretch: Stretch) -> impl Future<Output = Result<(), Ended>>;

    /// Time passes: the server tells its part of the status, and how far it has replayed. Fails once it has ended.
    fn tick(&self, status: &mut InstanceStatus) -> Result<Lsn, Ended>;

    /// Waits until it tells something that the writer may wait for. Cancel-safe.
    fn progress(&self) -> impl Future<Output = ReplayProgress>;

    /// The end of the last commit that waits until readers show it, of those that it was given.
    fn awaited(&self) -> Lsn;

    /// Whether a client may be connected.
    fn has_sessions(&self) -> bool;

    /// Has it read its settings anew.
    fn reload(&self) -> Result<(), Ended>;

    /// This instance has opened the volume. The flush is the reign's first, and the last that the server replays.
    fn first_flush(&self, opened: &RecoveredVolume) -> Result<(Self::Promotion, FlushParts), Ended>;

    /// Returns once it has replayed that flush and takes writes. From the flush on it reads `catalog` and `source`.
    fn promote(
        &self,
        promotion: &Self::Promotion,
        catalog: SharedCatalog,
        source: Rc<PageSource>,
    ) -> impl Future<Output = Result<(), Ended>>;

    /// The promoted server, which keeps `catalog` in step with its log.
    fn into_server(self, promotion: Self::Promotion, catalog: SharedCatalog) -> Self::Server;

    /// Ends it, to the last process.
    fn end(self) -> impl Future<Output = Result<(), Ended>>;
}

/// The [`Standby`] of an engine without readers. It has no values.
pub struct NoStandby<S>(!, PhantomData<S>);

impl<S> Standby for NoStandby<S> {
    type Server = S;
    type Promotion = !;

    fn changes(&self, _: &Records, _: &mut Catalog) -> Result<Vec<CatalogEntry>, Ended> {
        match self.0 {}
    }

    async fn replay(&self, _: Stretch) -> Result<(), Ended> {
        match self.0 {}
    }

    fn tick(&self, _: &mut InstanceStatus) -> Result<Lsn, Ended> {
        match self.0 {}
    }

    async fn progress(&self) -> ReplayProgress {
        match self.0 {}
    }

    fn awaited(&self) -> Lsn {
        match self.0 {}
    }

    fn has_sessions(&self) -> bool {
        match self.0 {}
    }

    fn reload(&self) -> Result<(), Ended> {
        match self.0 {}
    }

    fn first_flush(&self, _: &RecoveredVolume) -> Result<(!, FlushParts), Ended> {
        match self.0 {}
    }

    async fn promote(&self, _: &!, _: SharedCatalog, _: Rc<PageSource>) -> Result<(), Ended> {
        match self.0 {}
    }

    fn into_server(self, _: !, _: SharedCatalog) -> S {
        match self.0 {}
    }

    async fn end(self) -> Result<(), Ended> {
        match self.0 {}
    }
}
