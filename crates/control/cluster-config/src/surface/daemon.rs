//! The kinds of daemons, and the states that they are in.

use serde::{Deserialize, Serialize};

/// What a daemon is: the argument of `borealis role`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, clap::ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub enum Kind {
    Storage,
    Control,
    Instance,
    Proxy,
    Backup,
}

impl Kind {
    /// The writer first, so that it can ship what it has; what the others need last.
    pub const IN_ORDER_OF_STOPPING: [Kind; 5] =
        [Kind::Instance, Kind::Proxy, Kind::Backup, Kind::Storage, Kind::Control];
}

/// A daemon, as the agent sees it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Listed {
    /// Its name.
    pub name: String,
    /// Its process, if it lives.
    pub pid: Option<u32>,
    /// It was paused.
    pub paused: bool,
    /// It is to stay down.
    pub stopped: bool,
    /// It was started and died young, several times in a row.
    pub failing: bool,
    /// Why it is considered frozen or hung, if it is.
    #[serde(default)]
    pub unresponsive: Option<String>,
}

/// How a daemon is, in one word.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum State {
    Available,
    CatchingUp,
    Starting,
    /// A writer that cannot open the volume until enough storage nodes are back.
    WaitingForQuorum,
    /// It is alive, but frozen or hung.
    Unresponsive,
    Paused,
    #[default]
    Stopped,
    Failed,
}

impl State {
    /// From what the agent says of a daemon, and what the daemon says of itself if it answers.
    pub fn of(listed: Option<&Listed>, own: Option<State>) -> State {
        match (listed, own) {
            (None, _) => State::Stopped,
            (Some(listed), _) if listed.paused => State::Paused,
            (Some(listed), _) if listed.stopped => State::Stopped,
            (Some(listed), _) if listed.unresponsive.is_some() => State::Unresponsive,
            (Some(listed), Some(own)) if listed.pid.is_some() => own,
            (Some(listed), _) if listed.failing => State::Failed,
            (Some(_), _) => State::Starting,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn listed(pid: Option<u32>, paused: bool, stopped: bool, failing: bool) -> Listed {
        Listed {
            name: "storage-1".to_owned(),
            pid,
            paused,
            stopped,
            failing,
            unresponsive: None,
        }
    }

    #[test]
    fn the_state_says_what_a_person_has_to_know_first() {
        let lives = listed(Some(1), false, false, false);
        assert_eq!(State::of(Some(&lives), Some(State::Available)), State::Available);
        assert_eq!(State::of(Some(&lives), Some(State::CatchingUp)), State::CatchingUp);
        assert_eq!(State::of(Some(&lives), None), State::Starting);
        let dies = listed(None, false, false, true);
        assert_eq!(State::of(Some(&dies), None), State::Failed);
        let back = listed(Some(1), false, false, true);
        assert_eq!(State::of(Some(&back), Some(State::Available)), State::Available);
        let paused = listed(Some(1), true, false, false);
        assert_eq!(State::of(Some(&paused), None), State::Paused);
        let down = listed(None, false, true, false);
        assert_eq!(State::of(Some(&down), None), State::Stopped);
        assert_eq!(State::of(None, None), State::Stopped);
    }
}
