//! A reader: its server starts where the writer's log stands, and replays what is durable from there on, whoever writes it.
//!
//! A reader keeps nothing that it could not make again. Whatever breaks, it ends its server and opens anew.
//!
//! Invariant: what a record changes in the catalog is known before the server gets the record.

use std::cell::{LazyCell, OnceCell};
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::{Duration, Instant};

use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::watch;
use tokio::time::sleep;
use units::{ForkKey, Lsn};
use wire_format::{CatalogEntry, CatalogKey};

use crate::catalog::Catalog;
use crate::config::Instance;
use crate::database::{Database, ReaderStart, Standby};
use crate::drain::WRITER_NAMED;
use crate::ended::{Ended, broken};
use crate::log::{LogCursor, LogError, Stretch};
use crate::pauses::{Pauses, Stage};
use crate::pausing::protocol::Connection;
use crate::pausing::{self, Pausing};
use crate::process::{Held, Process};
use crate::promotion::promote;
use crate::status::{InstanceState, Role, SharedStatus};
use crate::subscription::{Next, Subscription};

/// How often the server is looked at.
const TICK: Duration = Duration::from_millis(50);

/// Why an instance is no reader any more.
pub(crate) enum Followed<S> {
    /// It was told to end.
    Stopped,
    /// It is the writer, with the server that it had.
    Promoted(Box<(Held, S)>),
    /// It is to be the writer, and has no server.
    Named,
    /// See [`Ended::OtherEngine`].
    OtherEngine,
}

/// Opens the reader again and again, until it is to end or to write. The error tells why it cannot work at all.
pub(crate) async fn run<'a, D: Database>(
    instance: &Instance,
    database: &D,
    status: &SharedStatus,
    pausing: &Pausing,
    process: &LazyCell<Process<'a, D>, impl FnOnce() -> Process<'a, D>>,
    mut stop: watch::Receiver<bool>,
) -> Result<Followed<D::Server>, String> {
    status.borrow_mut().role = Some(Role::Reader);
    let mut writer_named =
        signal(SignalKind::from_raw(WRITER_NAMED.as_raw())).map_err(|error| format!("listen for signals: {error}"))?;
    let mut pauses = Pauses::default();
    loop {
        let (began, subscription, standby) = (Instant::now(), Subscription::new(instance), OnceCell::new());
        let (mut is_named, mut pause) = (false, None);
        let promoting = async {
            subscription.named.notified().await;
            is_named = true;
            tracing::info!("reader.promote");
            let state = std::mem::take(&mut status.borrow_mut().state);
            match standby
                .get()
                .filter(|_| D::HAS_PHYSICAL_READERS && state == InstanceState::Available)
            {
                Some(standby) => promote(process, standby, &subscription.source).await,
                None => Err(Ended::Broken("it has no server to promote".to_owned())),
            }
        };
        let promoted = tokio::select! {
            never = subscription.run(&mut writer_named) => match never {},
            Err(ended) = follow(database, &subscription, &standby, status) => Err(ended),
            promoted = promoting => promoted,
            order = pausing::until_ordered(instance, pausing, database.inspector(Role::Reader)) => {
                pause = Some(order);
                Err(Ended::Stopped)
            }
            () = subscription.left.notified() => Err(Ended::Backtracked),
            _ = stop.wait_for(|stop| *stop) => Err(Ended::Stopped),
        };
        note_end(status, pause.is_some());
        let mut ended = match promoted {
            Ok((held, promotion)) => {
                let server = standby
                    .into_inner()
                    .expect("it was promoted")
                    .into_server(promotion, held.catalog.clone());
                return Ok(Followed::Promoted(Box::new((held, server))));
            }
            Err(ended) => ended,
        };
        if let Some(standby) = standby.into_inner()
            && let Err(worse) = standby.end().await
        {
            ended = worse;
        }
        if let (Ended::Stopped, Some((hold, writer))) = (&ended, pause) {
            drop((hold, subscription));
            tokio::select! {
                biased;
                _ = stop.wait_for(|stop| *stop) => {}
                () = stay_paused(pausing, writer, &mut writer_named) => continue,
            }
        }
        let (why, is_refused) = match ended {
            Ended::Stopped => return Ok(Followed::Stopped),
            Ended::OtherEngine => return Ok(Followed::OtherEngine),
            Ended::Unusable(why) => return Err(why),
            Ended::Broken(why) | Ended::QuorumLost(why) | Ended::RecordRefused(why) | Ended::Replaced(why) => {
                (why, false)
            }
            Ended::Refused(why) => (why, true),
            Ended::Renewed(why) if !is_named => {
                tracing::info!(%why, "reader.renew");
                continue;
            }
            Ended::Renewed(why) => (why, false),
            Ended::Reassigned => ("this region does not write".to_owned(), false),
            Ended::Backtracked => {
                pauses = Pauses::default();
                ("the cluster was backtracked".to_owned(), false)
            }
        };
        if is_named {
            tracing::warn!(%why, "reader.promote: it starts anew as the writer");
            return Ok(Followed::Named);
        }
        tracing::warn!(%why, "reader.reopen");
        status.borrow_mut().activity = format!("starting again: {why}");
        status.borrow_mut().failure = is_refused.then(|| format!("{why}\nhint:  {}", database.hint()));
        tokio::select! {
            // An attempt leaves nothing in the volume.
            () = sleep(pauses.after(Stage::Recovering, began.elapsed())) => {}
            _ = stop.wait_for(|stop| *stop) => return Ok(Followed::Stopped),
        }
    }
}

/// The reader's server no longer replays the log.
fn note_end(status: &SharedStatus, is_pausing: bool) {
    let status = &mut *status.borrow_mut();
    if !is_pausing {
        (status.state, status.is_paused) = (InstanceState::Starting, false);
    }
    (status.postmaster_pid, status.lag_ms, status.replay_lsn) = (None, None, None);
    (status.hears_writer, status.changed_bytes) = (None, None);
}

/// Returns when the writer has resumed, has ended or has been replaced.
async fn stay_paused(pausing: &Pausing, mut writer: Connection, writer_named: &mut Signal) {
    pausing.note_stopped();
    tokio::select! {
        () = writer.closed() => {}
        Some(()) = writer_named.recv() => {}
    }
    pausing.note_resuming();
}

/// Starts a server in `standby`, where the caller ends it, and gives it the log.
async fn follow<D: Database>(
    database: &D,
    subscription: &Subscription<'_>,
    standby: &OnceCell<D::Standby>,
    status: &SharedStatus,
) -> Result<!, Ended> {
    status.borrow_mut().activity = "waiting for the writer".to_owned();
    let point = subscription.starting_point().await;
    let (view, reader) = (subscription.view(), subscription.state_at(point.at()));
    if view.descriptor.engine != database.engine() {
        return Err(Ended::OtherEngine);
    }
    tracing::info!(at = %point.at(), "reader.open");
    status.borrow_mut().activity = format!("starting {}", D::NAME);
    let geometry = view.descriptor.geometry();
    let catalog = reader.catalog(geometry, view.descriptor.groups.len()).await;
    let catalog = catalog.map_err(|error| broken("the state at the starting point", &error))?;
    if !D::HAS_PHYSICAL_READERS {
        subscription.source.state().hold_at(point.at());
        *subscription.replay.catalog.write() = catalog.clone();
    }
    let start = ReaderStart {
        volume: view.descriptor.volume,
        epoch: reader.epoch,
        point: &point,
        catalog: &catalog,
        reader: &reader,
        source: subscription.source.clone(),
        writer: subscription.durable_end(),
    };
    let started = database.start_standby(start).await?;
    let standby = standby.get_or_init(|| started);
    let stripes_of = |(fork, blocks): (&ForkKey, &u32)| (*fork, blocks.div_ceil(geometry.stripe_blocks));
    let mut supply = Supply {
        subscription,
        standby,
        given: point.at(),
        sizes: catalog.sizes(),
        stripe_blocks: geometry.stripe_blocks,
        stripes_counts: catalog.forks().iter().map(stripes_of).collect(),
    };
    *subscription.replay.catalog.write() = catalog;
    drop((view, reader));
    tokio::select! {
        ended = supply.run() => ended,
        ended = watch_over(subscription, standby, status) => ended,
        ended = pass_on(subscription, standby) => ended,
    }
}

/// What the server and the writer have to say to each other.
async fn pass_on(subscription: &Subscription<'_>, standby: &impl Standby) -> Result<!, Ended> {
    loop {
        tokio::select! {
            progress = standby.progress() => subscription.replay.note_progress(progress, standby.awaited()),
            () = subscription.reloading.notified() => standby.reload()?,
        }
    }
}

async fn watch_over(
    subscription: &Subscription<'_>,
    standby: &impl Standby,
    status: &SharedStatus,
) -> Result<!, Ended> {
    let replay = &subscription.replay;
    loop {
        sleep(TICK).await;
        let status = &mut *status.borrow_mut();
        replay.advance(standby.tick(status)?);
        if standby.has_sessions() {
            replay.note_use();
        }
        if replay.is_below_floor(subscription.source.durable()) {
            return Err(lapsed(subscription.source.durable()));
        }
        let silence = subscription.silence.borrow();
        status.lag_ms = Some(subscription.lag().as_millis() as u64);
        status.hears_writer = Some(silence.is_none());
        status.durable_lsn = Some(subscription.durable.get().lsn.to_string());
        status.replay_lsn = Some(replay.position().to_string());
        status.epoch = Some(subscription.source.state().epoch().raw());
        status.pages_read = subscription.source.state().pages_read();
        if status.state == InstanceState::Available {
            (status.failure, status.is_paused) = (None, false);
            status.activity = silence
                .as_ref()
                .map_or_else(String::new, |why| format!("hears no writer ({why})"));
        }
    }
}

fn lapsed(at: Lsn) -> Ended {
    Ended::Broken(format!(
        "its hold has lapsed: the volume as of {at} is no longer retained"
    ))
}

/// Brings the log to the server.
struct Supply<'a, S> {
    subscription: &'a Subscription<'a>,
    standby: &'a S,
    /// The server has the log up to here. What follows is as of there.
    given: Lsn,
    sizes: Catalog,
    stripe_blocks: u32,
    stripes_counts: BTreeMap<ForkKey, u32>,
}

impl<S: Standby> Supply<'_, S> {
    async fn run(&mut self) -> Result<!, Ended> {
        loop {
            match self.subscription.next(self.given).await {
                Next::Fed(stretch) => self.give(stretch).await?,
                Next::Stored(through) => self.give_stored(through).await?,
            }
            // The feed and the server's questions have their turn, too.
            tokio::task::yield_now().await;
        }
    }

    /// Gives as much as the storage nodes answer.
    async fn give_stored(&mut self, through: Lsn) -> Result<(), Ended> {
        let (mut log, mut cursor) = (self.subscription.log(), LogCursor::new(self.given, through));
        let local_time_us = self.subscription.local_time_of_stored_log();
        while self.given < through {
            match cursor.next(&mut log).await {
                Ok(Some(stretch)) => {
                    let written_at_us = local_time_us.unwrap_or(stretch.written_at_us);
                    self.give(Stretch {
                        written_at_us,
                        ..stretch
                    })
                    .await?;
                }
                Ok(None) => {
                    return Err(Ended::Broken(format!(
                        "the log ends at {}, not at {through}",
                        self.given
                    )));
                }
                Err(error @ LogError::Unreachable { .. }) => {
                    tracing::warn!(%error, "reader.wait");
                    break;
                }
                Err(LogError::Collected { .. }) => return Err(lapsed(self.given)),
                Err(error) => return Err(broken("the log", &error)),
            }
        }
        Ok(())
    }

    async fn give(&mut self, stretch: Stretch) -> Result<(), Ended> {
        let mut changes = Vec::new();
        for entry in self.standby.changes(&stretch.records, &mut self.sizes)? {
            let CatalogKey::ForkBlocks(fork) = entry.key else {
                continue;
            };
            let blocks = entry.value.as_ref().and_then(|value| value.first_chunk());
            let count = blocks.map_or(0, |four| u32::from_le_bytes(*four).div_ceil(self.stripe_blocks));
            let before = match count {
                0 => self.stripes_counts.remove(&fork),
                _ => self.stripes_counts.insert(fork, count),
            };
            changes.extend(self.groups_of(fork, before.unwrap_or(0)..count, entry.lsn).await);
            changes.push(entry);
        }
        self.subscription
            .replay
            .expect(stretch.end, stretch.written_at_us, changes);
        self.given = stretch.end;
        while self.subscription.is_stalled() {
            sleep(TICK / 10).await;
        }
        self.standby.replay(stretch).await
    }

    /// Which groups the writer gave the stripes that the record at `lsn` begins. The log does not tell, the volume's catalog does.
    async fn groups_of(&self, fork: ForkKey, stripes: Range<u32>, lsn: Lsn) -> Vec<CatalogEntry> {
        if stripes.is_empty() || self.subscription.view().descriptor.groups.len() == 1 {
            return Vec::new();
        }
        loop {
            let reader = self.subscription.state_at(lsn);
            let is_replaced = async {
                while self.subscription.source.state().epoch() == reader.epoch {
                    sleep(TICK).await;
                }
            };
            tokio::select! {
                read = reader.stripes(fork, stripes.clone()) => match read {
                    Ok(entries) => return entries.into_iter().map(|entry| CatalogEntry { lsn, ..entry }).collect(),
                    Err(error) => tracing::warn!(%error, "reader.wait"),
                },
                () = is_replaced => {}
            }
        }
    }
}
