//! What the agent is asked, and what it answers: one line of JSON each.

use serde::{Deserialize, Serialize};

use super::daemon::Listed;

/// An order. Agents of earlier builds read the same two fields, so that a new `borealis down` stops an old cluster.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Order {
    /// What is to be done.
    #[serde(rename = "order")]
    pub verb: Verb,
    /// The daemon or the zone that it is done to; empty for the whole cluster.
    pub name: String,
}

/// What the agent can do. Each is the command of that name.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Verb {
    /// Answer with the daemons.
    List,
    Kill,
    Stop,
    Start,
    Pause,
    AzFail,
    AzRestore,
    Failover,
    StorageAdd,
    StorageRemove,
    Down,
}

/// What it answers.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Answer {
    /// Done; something to tell the person.
    Done(String),
    /// The daemons.
    List(Vec<Listed>),
    /// Not done.
    Failed(String),
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_order_is_the_line_that_every_agent_reads() {
        let (verb, name) = (Verb::AzFail, "b".to_owned());
        let line = serde_json::to_string(&Order { verb, name }).unwrap();
        assert_eq!(line, r#"{"order":"az-fail","name":"b"}"#);
    }
}
