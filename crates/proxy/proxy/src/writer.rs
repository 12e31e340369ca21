//! Follows which instance is the writer.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use metadata_store::Client;
use metadata_store::message::Instance;
use tokio::sync::{Notify, watch};
use tokio::time::timeout;

use crate::hosts::peers::Peers;
use crate::hosts::regions::Regions;
use crate::metrics::{WRITER_CHANGES, WRITER_UNKNOWN};
use crate::polling::Polling;

/// How often the control process is asked who the writer is, while no client is held.
const WRITER_PAUSE: Duration = Duration::from_millis(50);
/// The same while a watch reports changes, so that polling only has to notice the loss of the store.
const WATCHED_WRITER_PAUSE: Duration = Duration::from_millis(500);
/// With several hosts, the instances' own reports count if the metadata store takes longer than this.
const STORE_TIMEOUT: Duration = Duration::from_millis(500);

/// The writer that an earlier proxy wrote down.
pub(crate) fn remembered(file: &Path) -> Option<Instance> {
    let text = std::fs::read_to_string(file).ok()?;
    let (name, address) = text.trim().split_once(' ')?;
    Some(Instance {
        name: name.to_owned(),
        address: address.to_owned(),
    })
}

/// Writes the writer down for a proxy that starts without the control process.
pub(crate) fn remember(file: &Path, writer: &Instance) -> std::io::Result<()> {
    let next = file.with_extension("next");
    std::fs::write(&next, format!("{} {}\n", writer.name, writer.address))?;
    std::fs::rename(&next, file)
}

/// The instance to which the cluster endpoint leads. In a secondary region that is the primary's writer, and never the `designated`
/// instance, which is the receiver. The result is kept current for as long as the designation is.
pub(crate) fn across_regions(
    mut designated: watch::Receiver<Option<Instance>>,
    mut regions: watch::Receiver<Option<Regions>>,
) -> watch::Receiver<Option<Instance>> {
    let select = |designated: &Option<Instance>, regions: &Option<Regions>| {
        regions
            .as_ref()
            .and_then(Regions::foreign_writer)
            .or_else(|| designated.clone())
    };
    let (sender, writer) = watch::channel(select(&designated.borrow(), &regions.borrow()));
    tokio::spawn(async move {
        loop {
            let is_global_change = tokio::select! {
                changed = designated.changed() => match changed {
                    Ok(()) => false,
                    Err(_) => return,
                },
                Ok(()) = regions.changed() => true,
            };
            let now = select(&designated.borrow(), &regions.borrow());
            if *sender.borrow() != now {
                if let Some(writer) = now.as_ref().filter(|_| is_global_change) {
                    tracing::info!(writer = %writer.name, "proxy.route");
                    WRITER_CHANGES.increment();
                }
                sender.send_replace(now);
            }
        }
    });
    writer
}

/// Keeps asking who the writer is. While nobody can tell, the last answer stands.
pub(crate) async fn follow_writer(
    control: Client,
    leading: Option<watch::Sender<Option<Instance>>>,
    told: watch::Sender<Option<Instance>>,
    file: Option<PathBuf>,
    asking: Arc<Notify>,
    peers: Arc<Peers>,
    polling: Polling,
) {
    let mut known_epoch = 0;
    let mut change = Box::pin(next_change(&control, 0));
    loop {
        // Even with several writers, a host needs to know whether the store answers.
        let named = if leading.is_none() || peers.exist() {
            ask(&control, &peers, &mut known_epoch).await
        } else {
            Ok(None)
        };
        match leading.as_ref().map_or(named, |leading| Ok(leading.borrow().clone())) {
            Ok(writer) if *told.borrow() != writer => {
                let name = writer.as_ref().map_or("none", |writer| writer.name.as_str());
                tracing::info!(writer = %name, "proxy.route");
                if let Some((file, writer)) = file.as_deref().zip(writer.as_ref())
                    && let Err(error) = remember(file, writer)
                {
                    tracing::warn!(%error, file = %file.display(), "proxy.remember");
                }
                WRITER_CHANGES.increment();
                told.send_replace(writer);
            }
            Ok(_) => {}
            Err(error) => {
                tracing::debug!(%error, "proxy.route");
            }
        }
        // On one host the agent signals a change instead.
        let is_watched = leading.is_none() && peers.exist() && peers.store_answers.load(Ordering::Relaxed);
        tokio::select! {
            () = polling.wait(if is_watched { WATCHED_WRITER_PAUSE } else { WRITER_PAUSE }) => {}
            revision = &mut change, if is_watched => change.set(next_change(&control, revision)),
            () = asking.notified() => polling.speed_up(),
        }
    }
}

/// Ends with a later revision when the writer may have changed. A watch that fails acts as a poll.
async fn next_change(control: &Client, after: u64) -> u64 {
    tokio::time::sleep(WRITER_PAUSE).await;
    let changed = control.clone().recent().wait_for_writer_change(after).await;
    changed
        .inspect_err(|error| tracing::debug!(%error, "proxy.watch"))
        .unwrap_or(after)
}

async fn ask(control: &Client, peers: &Peers, known_epoch: &mut u64) -> Result<Option<Instance>, String> {
    let failed = |error: String| {
        WRITER_UNKNOWN.increment();
        error
    };
    if !peers.exist() {
        return control.writer().await.map_err(|error| failed(error.to_string()));
    }
    let answer = match timeout(STORE_TIMEOUT, control.clone().recent().writer()).await {
        Ok(answer) => answer.map_err(|error| failed(error.to_string())),
        Err(elapsed) => Err(failed(elapsed.to_string())),
    };
    peers.store_answers.store(answer.is_ok(), Ordering::Relaxed);
    let reported = peers
        .network
        .topology
        .borrow()
        .as_ref()
        .and_then(|topology| topology.latest_writer.clone());
    choose(answer, reported, known_epoch)
}

/// Without the store's answer, the instance that has `reported` the highest epoch is the writer. An epoch that the proxy has followed
/// before does not count, because the store may have named a successor since.
fn choose<E>(
    answer: Result<Option<Instance>, E>,
    reported: Option<(u64, Instance)>,
    known_epoch: &mut u64,
) -> Result<Option<Instance>, E> {
    let Some((epoch, holder)) = reported.filter(|(epoch, _)| *known_epoch < *epoch) else {
        return answer;
    };
    let writer = answer.unwrap_or_else(|_| Some(holder.clone()));
    if writer.as_ref().is_some_and(|writer| writer.name == holder.name) {
        *known_epoch = epoch;
    }
    Ok(writer)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn without_the_store_only_a_new_epoch_changes_the_writer() {
        let instance = |name: &str| Instance {
            name: name.to_owned(),
            address: String::new(),
        };
        let mut known_epoch = 0;
        for (stored, (epoch, holder), expected) in [
            (Ok("a"), (1, "a"), Ok("a")),
            (Ok("b"), (1, "a"), Ok("b")),
            (Err(()), (1, "a"), Err(())),
            (Ok("b"), (3, "c"), Ok("b")),
            (Err(()), (3, "c"), Ok("c")),
            (Err(()), (2, "b"), Err(())),
        ] {
            let chosen = choose(
                stored.map(instance).map(Some),
                Some((epoch, instance(holder))),
                &mut known_epoch,
            );
            assert_eq!(chosen, expected.map(instance).map(Some));
        }
    }
}
