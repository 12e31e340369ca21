//! How a reign ends.

/// How a reign ended.
#[derive(Debug)]
pub enum Ended {
    /// As it was told to.
    Stopped,
    /// Something broke: the next reign begins.
    Broken(String),
    /// A group needs new segments, which only an opening can give it. This process begins the next reign, also if there are readers:
    /// another one would not know yet which segments are lost, and would open the volume without repairing it.
    QuorumLost(String),
    /// The server wrote a record that the storage might misapply. This process begins the next reign without it, also if there are
    /// readers, and keeps the reason in its status.
    RecordRefused(String),
    /// The server does not start as things are, and says why: the next reign begins, but an operator has to put it right.
    Refused(String),
    /// The cluster goes on from another place of its history: the next reign begins at once.
    Backtracked,
    /// The region has another duty or another volume in its global database: the next epoch begins at once.
    Reassigned,
    /// A reader replaces its server with one at a later position, for this reason.
    Renewed(String),
    /// Another instance has the volume: no other reign begins.
    Replaced(String),
    /// The volume has another major version than this process, after an upgrade or its rollback: the process has to start again.
    OtherEngine,
    /// Something is wrong that another reign would find again: the process ends, and the agent says so.
    Unusable(String),
}

impl std::fmt::Display for Ended {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Ended::Stopped => "the instance was stopped",
            Ended::Backtracked => "the cluster is being backtracked",
            Ended::OtherEngine => "the volume has another engine version than this instance",
            Ended::Reassigned => "the region has another duty",
            Ended::Broken(why)
            | Ended::QuorumLost(why)
            | Ended::RecordRefused(why)
            | Ended::Refused(why)
            | Ended::Renewed(why)
            | Ended::Replaced(why)
            | Ended::Unusable(why) => why,
        })
    }
}

/// A reign that broke, and over what.
pub fn broken(what: &str, error: &dyn std::fmt::Display) -> Ended {
    Ended::Broken(format!("{what}: {error}"))
}
