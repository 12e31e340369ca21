//! What a rolling upgrade asks of each host's agent, and which builds can run side by side.
//!
//! Invariant: these messages stay readable by adjacent releases, because a new program sends them to old agents.

use std::ops::RangeInclusive;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};
use wire_format::frame::{PROTOCOL_VERSION, PROTOCOL_VERSIONS_ACCEPTED};

/// The version of all interfaces between daemons that have no version of their own, including those of the engines' libraries.
/// A release raises it if it cannot run beside the previous one.
const DAEMON_INTERFACE_VERSION: u64 = 1;

/// Every request can be repeated, and is answered with the host's inventory.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum UpgradeRequest {
    /// Changes nothing, and answers as if the program were staged.
    Check(Program),
    /// Copies the program into the directory, where nothing runs it yet.
    Stage(Program),
    /// Stages the program from before the upgrade instead.
    StagePrevious,
    /// Changes nothing.
    Inspect,
    /// After its answer, the agent installs the staged program and replaces itself.
    Install,
    /// Deletes the program from before the upgrade.
    Finish,
}

/// A program on the receiving host.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Program {
    /// Where it is installed.
    pub path: PathBuf,
    /// Its size, which tells most builds apart without reading them.
    pub size_bytes: u64,
    /// Its SHA-256, in hexadecimal.
    pub checksum: String,
}

/// The formats and protocols that a build shares with another one.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Compatibility(Vec<Interface>);

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Interface {
    name: String,
    used: u64,
    accepted: RangeInclusive<u64>,
}

impl Compatibility {
    /// Formats have to be equal, because a rollback could not undo a migration.
    pub fn of_this_build(archive_format: u64) -> Compatibility {
        let exactly = |name: &str, used: u64| Interface {
            name: name.to_owned(),
            used,
            accepted: used..=used,
        };
        let (oldest, newest) = PROTOCOL_VERSIONS_ACCEPTED.into_inner();
        Compatibility(vec![
            exactly("directory format", crate::layout::FORMAT_VERSION.into()),
            exactly("metadata store format", metadata_store::FORMAT_VERSION),
            exactly("archive format", archive_format),
            exactly("daemon interface", DAEMON_INTERFACE_VERSION),
            Interface {
                accepted: u64::from(oldest)..=u64::from(newest),
                ..exactly("storage protocol", PROTOCOL_VERSION.into())
            },
        ])
    }

    /// Why this build cannot run beside the `running` one.
    pub fn conflict(&self, running: &Compatibility) -> Option<String> {
        self.0.iter().find_map(|own| {
            let other = running.0.iter().find(|other| other.name == own.name)?;
            let is_mutual = own.accepted.contains(&other.used) && other.accepted.contains(&own.used);
            (!is_mutual).then(|| {
                format!(
                    "it uses {} {}, and this program uses {}",
                    own.name, other.used, own.used
                )
            })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn builds_interoperate_if_each_accepts_what_the_other_uses() {
        let build = |used, accepted| {
            Compatibility(vec![Interface {
                name: "protocol".to_owned(),
                used,
                accepted,
            }])
        };
        assert_eq!(build(2, 1..=2).conflict(&build(1, 1..=2)), None);
        assert!(build(2, 1..=2).conflict(&build(1, 1..=1)).is_some());
        assert!(build(1, 1..=1).conflict(&build(2, 1..=2)).is_some());
        let conflict = Compatibility::of_this_build(1).conflict(&Compatibility::of_this_build(2));
        assert_eq!(
            conflict.as_deref(),
            Some("it uses archive format 2, and this program uses 1")
        );
    }
}
