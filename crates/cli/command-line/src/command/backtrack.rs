//! `borealis backtrack`: the cluster goes on from another place of its history.

use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use clap::Args;
use compute::status::{InstanceState, InstanceStatus};
use compute::target_search::Flush;
use jiff::Timestamp;
use metadata_store::ControlError;
use metadata_store::message::Backtrack;
use units::{ByteCount, Lsn};
use volume::VolumeDescriptor;

use super::moment::{self, Moment, age, of_micros, shown};
use super::places::{History, Places, explain};
use super::{block_on, retention};
use cluster_config::asking::instance_status;
use cluster_config::engine_name::EngineName;
use cluster_config::layout::{Cluster, Layout};

/// How long the command waits for the writer. The order stays after that.
const ORDER_LIMIT: Duration = Duration::from_secs(90);
/// How long it waits for the readers after that.
const READERS_LIMIT: Duration = Duration::from_secs(20);
const POLL: Duration = Duration::from_millis(20);

const HELP: &str = "\
Everything in the cluster is as it was then: all databases, roles and passwords. Unlogged tables are empty. Nothing is copied.
Idle clients stay connected, the others are closed. What came after is kept for as long as `borealis retention` says. A time
means what users saw then, also if a backtrack has undone it since. To look before you leap: `borealis clone NAME --at TIME`.
Subscriptions are disabled, and MariaDB resets its binlog and stops replicating. The writer does not have to be running.

Examples:
  borealis backtrack --to 14:03:07
  borealis backtrack --to 10m               ten minutes ago
  borealis backtrack --to '2026-12-16 09:00+01'
  borealis backtrack --undo                 to where the last backtrack began
  borealis backtrack --list";

/// Arguments of `borealis backtrack`.
#[derive(Args)]
#[group(required = true, multiple = false)]
#[command(after_help = HELP)]
pub struct BacktrackArguments {
    /// A time, an age, or an LSN.
    #[arg(long, value_name = "TIME|LSN", value_parser = moment::parse, allow_hyphen_values = true)]
    to: Option<Moment>,
    /// Go to the end of the history that the last backtrack left.
    #[arg(long)]
    undo: bool,
    /// Show how far back it can go, and the histories that were left.
    #[arg(long)]
    list: bool,
}

/// Does it.
pub fn run(layout: &Layout, arguments: BacktrackArguments) -> Result<ExitCode> {
    block_on(async {
        let began = Instant::now();
        let places = Places::of(layout).await?;
        if arguments.list {
            return list(layout, &places).await;
        }
        ensure!(
            !places.window().is_zero(),
            "old versions are not kept, so a backtrack could not be undone\nhint:  `borealis retention 1h` keeps them from now on"
        );
        let (history, flush) = match &arguments.to {
            Some(moment) => places.find(moment).await?,
            None => {
                let left = places.left.last();
                let left = left.context("there is no backtrack to undo, or it was more than a window ago")?;
                (left, places.end_of(left).await?)
            }
        };
        ensure!(
            born_lsn(layout)? <= flush.end.lsn,
            "{} was not a cluster of its own yet\nhint:  `borealis clone NAME --from {0} --at TIME` makes one of that moment",
            layout.name()
        );
        let at = match arguments.to {
            Some(Moment::Time { at, .. }) => at,
            _ => of_micros(flush.written_at_us),
        };
        announce(&places, history, flush, at);
        let cluster = Cluster::load(layout)?;
        let writer = &cluster.writer().context("no instance is the writer")?.name;
        let was_available = instance_status(layout, writer)
            .await
            .is_some_and(|status| status.state == InstanceState::Available);
        order(layout, history, flush).await?;
        if cluster.stopped.contains(writer) {
            println!("the backtrack is recorded, and takes effect when the writer starts: `borealis start writer`");
            print_pending_changes(cluster.engine);
            return Ok(());
        }
        let status = wait_for_instances(layout, wait_for_fork(layout, &places).await?).await?;
        if let Some(failure) = &status.failure {
            ensure!(
                !was_available,
                "the backtrack has happened, but the writer does not start; `borealis backtrack --undo` reverts it\n{failure}"
            );
            eprintln!("warning: the writer still does not start: {failure}");
        }
        let (name, at, took) = (layout.name(), shown(at), began.elapsed().as_secs_f64());
        match arguments.undo {
            true => println!("{name} is as before the last backtrack, after {took:.1} s"),
            false => {
                println!("{name} is back at {at} after {took:.1} s; `borealis backtrack --undo` goes forward again")
            }
        }
        match status.state {
            InstanceState::Available => status.notices.iter().for_each(|notice| println!("{notice}")),
            _ => print_pending_changes(cluster.engine),
        }
        Ok(())
    })?;
    Ok(ExitCode::SUCCESS)
}

/// Without a running server it is not known whether the cluster replicates.
fn print_pending_changes(engine: EngineName) {
    let changes = match engine {
        EngineName::Postgresql => "disables all subscriptions",
        EngineName::Mariadb => "resets the binlog, which stops its replicas, and stops replication into the cluster",
    };
    println!("the next start {changes}");
}

fn born_lsn(layout: &Layout) -> Result<Lsn> {
    let further = Cluster::load(layout)?.further;
    Ok(Lsn::from_raw(further.map_or(0, |further| further.born_lsn)))
}

fn announce(places: &Places, history: &History, flush: Flush, at: Timestamp) {
    let distance = match history.leaving {
        Some(_) => format!("{} ago, in a history that was left", age(at)),
        None => format!(
            "{} and {} of log ago",
            age(at),
            history.end.bytes_since(flush.end.lsn).unwrap_or(ByteCount(0))
        ),
    };
    let until = shown(Timestamp::now() + places.window());
    println!(
        "{} is {}: {distance}. What came after stays until {until}.",
        shown(at),
        flush.end.lsn
    );
}

/// Records the request, which the writer's instance carries out.
async fn order(layout: &Layout, history: &History, flush: Flush) -> Result<()> {
    let order = Backtrack {
        number: 0,
        volume: history.descriptor.volume.to_string(),
        epoch: flush.end.epoch.raw(),
        lsn: flush.end.lsn.raw(),
    };
    match layout.control().order_backtrack(order).await {
        Err(ControlError::Refused(_)) => bail!("another backtrack is under way\nhint:  try again when it has ended"),
        ordered => ordered.context("it is not known whether the order stands: `borealis backtrack --list` tells"),
    }
}

/// Waits until the cluster has its new volume, and returns that volume's latest epoch.
async fn wait_for_fork(layout: &Layout, places: &Places) -> Result<u64> {
    const PENDING: &str = "hint:  the order stands, and the writer carries it out as soon as it can; `borealis status` shows what is missing";
    let (control, began) = (layout.control(), Instant::now());
    let _alert = places.alert_writer().await;
    let settled = loop {
        match control.histories().await {
            Ok(histories) if histories.present.backtrack.is_none() => break histories,
            _ if began.elapsed() < ORDER_LIMIT => tokio::time::sleep(POLL).await,
            _ => bail!("the backtrack has not happened yet\n{PENDING}"),
        }
    };
    let descriptor = VolumeDescriptor::parse(&settled.present.descriptor.context("the volume is gone")?)?;
    if descriptor.volume == places.present.descriptor.volume {
        let why = settled.refusal.unwrap_or_default();
        bail!("{why}\nhint:  the cluster goes on where it was; `borealis status` shows which storage nodes answer");
    }
    Ok(descriptor.last().map_or(0, |timeline| timeline.epoch.raw()))
}

/// Until the writer, and every reader that answers, is in `epoch` or a later one, or the writer fails to start. Returns the
/// writer's status.
async fn wait_for_instances(layout: &Layout, epoch: u64) -> Result<InstanceStatus> {
    let began = Instant::now();
    loop {
        let cluster = Cluster::load(layout)?;
        let working = if cluster.is_stopped {
            InstanceState::Stopped
        } else {
            InstanceState::Available
        };
        let (mut writer, mut has_readers) = (None, true);
        for instance in cluster.instances.iter().filter(|instance| !instance.retired) {
            let status = instance_status(layout, &instance.name).await;
            let is_there = status
                .as_ref()
                .map(|status| status.state == working && Some(epoch) <= status.epoch);
            match instance.reader {
                true => has_readers &= is_there != Some(false) || READERS_LIMIT < began.elapsed(),
                false => writer = status.filter(|status| is_there == Some(true) || status.failure.is_some()),
            }
        }
        if let Some(writer) = writer.filter(|writer| has_readers || writer.failure.is_some()) {
            return Ok(writer);
        }
        ensure!(
            began.elapsed() < ORDER_LIMIT,
            "the backtrack has happened, but the writer does not answer yet\nhint:  `borealis status` shows why"
        );
        tokio::time::sleep(POLL).await;
    }
}

async fn list(layout: &Layout, places: &Places) -> Result<()> {
    let window = places.window();
    println!("{}", retention::words(window.as_secs().unsigned_abs()));
    if window.is_zero() {
        return Ok(());
    }
    let moments = places.moments(&places.present).await?;
    let mut first = moments.first().await.map_err(explain)?;
    let born = born_lsn(layout)?;
    if first.end.lsn < born {
        first = moments.of_lsn(born).await.map_err(explain)?;
    }
    let since = of_micros(first.written_at_us).max(Timestamp::now() - window);
    // The first whole second.
    let since = shown(since + Duration::from_secs(1));
    println!(
        "any second since {since}; any LSN from {} to {}",
        first.end.lsn, places.present.end
    );
    for leaving in places.left.iter().filter_map(|left| left.leaving) {
        let (at, [end, to]) = (of_micros(leaving.at_us), [leaving.end, leaving.to].map(Lsn::from_raw));
        println!(
            "backtrack at {} from {end} to {to}; what it left stays until {}",
            shown(at),
            shown(at + window)
        );
    }
    Ok(())
}
