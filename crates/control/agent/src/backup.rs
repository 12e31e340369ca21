//! A cluster's backup begins, changes and ends. The agent does it, since it is the user that the backup process will be.

use std::fs::DirBuilder;
use std::io::ErrorKind;
use std::os::unix::fs::DirBuilderExt;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use object_store::Location;

use super::orders::{self, Shared};
use backup_service::{NAME, config, explain, random, ways};
use cluster_config::layout::{Layout, Stage};
use cluster_config::surface::backup::{ArchiveWay, BackupSettings};
use cluster_config::surface::daemon::Kind;
use cluster_config::surface::order::Answer;

/// How long the process may take for its last round.
const STOP_LIMIT: Duration = Duration::from_secs(5);

/// Nothing changes unless the store can take the archive. The answer is a warning, or empty.
pub(super) async fn begin(agent: &Shared, settings: BackupSettings) -> Result<Answer> {
    let (layout, stage) = (agent.borrow().layout.clone(), agent.borrow().cluster.stage());
    ensure!(
        stage == Stage::Ready,
        "the cluster is being made or removed\nhint:  `borealis cluster list` shows how it is"
    );
    let (own, wanted) = (layout.clone(), settings.clone());
    let warning = ask_store(move || try_store(&own, &wanted)).await?;
    end_process(agent).await?;
    let stored = config::store(&layout, &settings);
    let mut agent = agent.borrow_mut();
    agent.cluster.stopped.retain(|name| name != NAME);
    agent.store();
    if config::exists(&layout)? && !agent.components.iter().any(|one| one.kind == Kind::Backup) {
        agent.add(Kind::Backup, NAME);
    }
    stored.map(|()| Answer::Done(warning))
}

/// The storage nodes run as the agent does: they get a way only if it leads the agent to the archive.
pub(super) async fn keep_way(agent: &Shared, way: ArchiveWay) -> Result<Answer> {
    let home = agent.borrow().layout.home();
    ask_store(move || ways::keep(&home, &way)).await?;
    Ok(Answer::Done(String::new()))
}

/// On a thread that the agent's end does not wait for.
async fn ask_store<T: Send + 'static>(ask: impl FnOnce() -> Result<T> + Send + 'static) -> Result<T> {
    let (tell, told) = tokio::sync::oneshot::channel();
    std::thread::spawn(move || tell.send(ask()).is_ok());
    told.await?
}

fn try_store(layout: &Layout, settings: &BackupSettings) -> Result<String> {
    if let Location::Folder(folder) = &settings.location {
        ensure!(
            !settings.location.is_inside(layout.home().directory()),
            "{} would be lost together with the cluster\nhint:  name a folder on another disk",
            folder.display()
        );
        match DirBuilder::new().mode(0o700).create(folder) {
            Err(error) if error.kind() != ErrorKind::AlreadyExists => {
                let hint =
                    "make the folder, and give it to the user who runs the cluster (postgres, where root started it)";
                return Err(anyhow!("make {}: {error}\nhint:  {hint}", folder.display()));
            }
            _ => {}
        }
    }
    let store = (settings.location.open(&settings.access)).map_err(|error| explain(error.into()))?;
    let ownership = || config::ownership(layout, &settings.location);
    let mut probed = archive::probe(&*store, &ownership()?, random()?);
    if probed == Err(archive::ArchiveError::Foreign) {
        // The backup process may have written a list since its tokens were read.
        probed = archive::probe(&*store, &ownership()?, random()?);
    }
    let kept = probed.map_err(explain)?;
    Ok(kept.map_or(String::new(), |error| {
        format!("old objects will stay in the store: {error}")
    }))
}

/// The archive stays as it is.
pub(super) async fn end(agent: &Shared) -> Result<Answer> {
    let layout = agent.borrow().layout.clone();
    ensure!(
        config::exists(&layout)?,
        "{} has no backup\nhint:  `borealis backup to URL` begins one",
        layout.name()
    );
    // First the process, which would set the hold again.
    end_process(agent).await?;
    let released = layout.control().set_backup_hold(None).await;
    let released = released
        .context("the backup goes on")
        .and_then(|()| config::remove(&layout));
    let mut agent = agent.borrow_mut();
    if let Err(error) = released {
        agent.add(Kind::Backup, NAME);
        return Err(anyhow!(
            "{error:#}\nhint:  `borealis status` shows whether the control process runs"
        ));
    }
    agent.cluster.stopped.retain(|name| name != NAME);
    agent.cluster.metrics.remove(NAME);
    agent.store();
    Ok(Answer::Done(format!(
        "{} is not backed up any more; the store keeps what it has",
        layout.name()
    )))
}

/// Ends the backup process, if there is one, and forgets it.
async fn end_process(agent: &Shared) -> Result<()> {
    let is_backup = |one: &&mut super::Component| one.kind == Kind::Backup;
    let running = agent
        .borrow_mut()
        .components
        .iter_mut()
        .find(is_backup)
        .and_then(|one| {
            one.stopped = true;
            one.process()
        });
    if let Some(process) = running {
        process.signal(rustix::process::Signal::CONT)?;
        orders::end(process, STOP_LIMIT).await?;
    }
    let mut agent = agent.borrow_mut();
    // The agent collects its child.
    let now = agent.began.elapsed();
    for one in agent.components.iter_mut().filter(is_backup) {
        one.look(now);
    }
    agent.components.retain(|one| one.kind != Kind::Backup);
    Ok(())
}
