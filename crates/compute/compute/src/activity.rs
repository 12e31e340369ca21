//! What an engine reports about its clients, so that an idle cluster can pause.

use std::io;
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// The activity of one server, or of several.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Activity {
    /// No client has been served for at least this long.
    pub idle_for: Duration,
    /// What prevents a pause now, as short phrases.
    pub obstacles: Vec<String>,
}

/// What an inspection does to a server.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Inspection {
    /// It changes nothing.
    Observe,
    /// Unless it finds an obstacle, the open sessions begin no new work until the [`Hold`] is dropped.
    Hold,
}

/// Keeps new work away from a server until it is dropped.
pub type Hold = Box<dyn Send>;

/// Inspects one run of a server. Its own sessions are no activity.
pub trait Inspector: Send {
    /// This call may block.
    fn inspect(&mut self, inspection: Inspection) -> io::Result<(Activity, Option<Hold>)>;
}

impl Activity {
    /// These obstacles, and no sign of any client.
    pub(crate) fn of_obstacles(obstacles: Vec<String>) -> Activity {
        Activity {
            idle_for: Duration::MAX,
            obstacles,
        }
    }

    /// Includes the activity of a reader.
    pub(crate) fn add_reader(&mut self, name: &str, reader: Activity) {
        self.idle_for = self.idle_for.min(reader.idle_for);
        let obstacles = reader.obstacles.iter().map(|obstacle| format!("{obstacle} on {name}"));
        self.obstacles.extend(obstacles);
    }
}
