//! The writer's part: it inspects the servers of the whole cluster as the schedule requires.

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::sleep;

use super::local::{INSPECTION_TIMEOUT, LocalServer, failed};
use super::protocol::{Connection, Request};
use super::schedule::Phase;
use super::state::Pausing;
use crate::activity::{Activity, Hold, Inspection, Inspector};
use crate::config::{Instance, PauseSettings};
use crate::status::Quorum;

/// How often the settings are read while the cluster is awake.
const SETTINGS_INTERVAL: Duration = Duration::from_secs(1);

/// What keeps new work away from the cluster's servers.
pub(crate) struct Holds {
    /// The hold of the writer's server, which has to last until that has stopped.
    pub(crate) own: Option<Hold>,
    /// Each of these readers is paused until its connection is dropped.
    pub(crate) readers: Vec<(String, Connection)>,
}

/// Returns when the cluster pauses. The readers have been ordered to stop, and the caller stops the writer's server.
pub(crate) async fn until_idle(instance: &Instance, pausing: &Pausing, inspector: Box<dyn Inspector>) -> Holds {
    let server = LocalServer::new(instance.folder.clone(), inspector);
    loop {
        let settings = match instance.pause_policy.read() {
            Ok(Some(settings)) => settings,
            off => {
                let obstacle = off.err().map(|error| format!("unreadable settings ({error})"));
                pausing.status.borrow_mut().kept_awake_by = obstacle.into_iter().collect();
                sleep(SETTINGS_INTERVAL).await;
                pausing.demand(Duration::ZERO);
                continue;
            }
        };
        let (due, inspection) = pausing
            .schedule
            .borrow()
            .next(settings.after)
            .expect("the server is running");
        if let Some(left) = due.checked_sub(pausing.now()).filter(|left| !left.is_zero()) {
            sleep(left.min(SETTINGS_INTERVAL)).await;
            continue;
        }
        let (mut activity, mut holds) = tokio::select! {
            inspected = inspect_all(instance, &server, &settings, inspection) => inspected,
            () = pausing.reached(|phase| phase == Phase::Awake), if inspection == Inspection::Hold => continue,
        };
        activity.obstacles.extend(settings.obstacles);
        if instance.topology.global.borrow().is_some() {
            activity
                .obstacles
                .push("its membership in a global database".to_owned());
        }
        if pausing.status.borrow().quorum.write != Quorum::Ok {
            activity.obstacles.push("no write quorum".to_owned());
        }
        let now = pausing.now();
        pausing
            .schedule
            .send_modify(|schedule| schedule.note_inspection(now, settings.after, inspection, &activity));
        pausing.status.borrow_mut().kept_awake_by = activity.obstacles;
        if pausing.schedule.borrow().phase() == Phase::Paused {
            pausing.note_paused();
            for (reader, connection) in &mut holds.readers {
                if let Err(error) = connection.send(&Request::Pause).await {
                    tracing::warn!(reader, %error, "instance.pause: a reader was lost, so the cluster resumes");
                    pausing.demand(Duration::ZERO);
                }
            }
            return holds;
        }
    }
}

async fn inspect_all(
    instance: &Instance,
    server: &LocalServer,
    settings: &PauseSettings,
    inspection: Inspection,
) -> (Activity, Holds) {
    let mut readers = JoinSet::new();
    for name in settings.readers.iter().filter(|name| **name != instance.name) {
        let (name, socket) = (
            name.clone(),
            instance.status_socket.with_file_name(format!("{name}.status")),
        );
        readers.spawn_local(async move { (name, inspect_reader(socket, inspection).await) });
    }
    let (mut activity, own) = server.inspect(inspection).await;
    let mut holds = Holds {
        own,
        readers: Vec::new(),
    };
    for (name, answer) in readers.join_all().await {
        match answer {
            Ok((reader, connection)) => {
                activity.add_reader(&name, reader);
                holds.readers.push((name, connection));
            }
            Err(error) => activity.add_reader(&name, failed(&error)),
        }
    }
    activity.obstacles.sort();
    (activity, holds)
}

async fn inspect_reader(status_socket: PathBuf, inspection: Inspection) -> io::Result<(Activity, Connection)> {
    let mut connection = Connection::open(&status_socket, Request::Inspect(inspection)).await?;
    Ok((connection.receive(INSPECTION_TIMEOUT).await?, connection))
}
