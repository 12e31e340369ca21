//! What each cluster must contain after the commands that have succeeded.

use std::collections::BTreeMap;

use anyhow::{Context, Result, ensure};

/// What a command changes in the model.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) enum Effect {
    None,
    Insert,
    Set,
    RestoreSettings,
    Tag,
    Configure,
    Protect(bool),
    Stop(bool),
    Snapshot,
    Backtrack,
    /// With MariaDB, or else with PostgreSQL.
    Create(bool),
    Clone,
    RestoreTime,
    RestoreSnapshot,
    /// The latest state, with its configuration.
    RestoreAll,
    Remove,
}

#[derive(Clone, Default, Debug)]
pub(super) struct Content {
    pub(super) rows: Vec<u64>,
    /// The value of [`Expected::parameter`]. `None` accepts the next value that is read.
    pub(super) setting: Option<String>,
}

#[derive(Default, Debug)]
pub(super) struct Expected {
    pub(super) is_mariadb: bool,
    pub(super) content: Content,
    pub(super) tag: Option<String>,
    /// The value of `max-client-connections`, once a step has set it.
    pub(super) option: Option<u64>,
    pub(super) is_protected: bool,
    pub(super) is_stopped: bool,
    /// Earlier contents, with their times and with the names of their snapshots.
    pub(super) history: Vec<(String, Content)>,
    pub(super) snapshots: Vec<(String, Content)>,
}

/// The arguments of a step.
pub(super) struct Choice {
    pub(super) number: u64,
    pub(super) cluster: String,
    pub(super) name: String,
    pub(super) time: (String, Content),
    pub(super) snapshot: (String, Content),
}

pub(super) type Model = BTreeMap<String, Expected>;

impl Expected {
    pub(super) fn parameter(&self) -> &'static str {
        if self.is_mariadb {
            "max_error_count"
        } else {
            "geqo_threshold"
        }
    }
}

pub(super) fn apply(model: &mut Model, effect: Effect, choice: &Choice) -> Result<()> {
    let subject = model.get_mut(&choice.cluster).context("the step's cluster")?;
    let mut created = None;
    match effect {
        Effect::None => {}
        Effect::Insert => subject.content.rows.push(choice.number),
        Effect::Set => subject.content.setting = Some(choice.number.to_string()),
        Effect::RestoreSettings => subject.content.setting = None,
        Effect::Tag => subject.tag = Some(choice.number.to_string()),
        Effect::Configure => subject.option = Some(choice.number),
        Effect::Protect(is_protected) => subject.is_protected = is_protected,
        Effect::Stop(is_stopped) => subject.is_stopped = is_stopped,
        Effect::Snapshot => subject
            .snapshots
            .push((format!("s{}", choice.number), subject.content.clone())),
        Effect::Backtrack => subject.content.rows.clone_from(&choice.time.1.rows),
        Effect::Create(is_mariadb) => created = Some((is_mariadb, Content::default())),
        Effect::Clone | Effect::RestoreAll => created = Some((subject.is_mariadb, subject.content.clone())),
        // Settings are saved with each upload, and not with each commit.
        Effect::RestoreTime => {
            created = Some((
                subject.is_mariadb,
                Content {
                    setting: None,
                    ..choice.time.1.clone()
                },
            ))
        }
        Effect::RestoreSnapshot => created = Some((subject.is_mariadb, choice.snapshot.1.clone())),
        Effect::Remove => ensure!(model.remove(&choice.name).is_some_and(|removed| !removed.is_protected)),
    }
    if let Some((is_mariadb, content)) = created {
        let original = model.get(&choice.cluster).filter(|_| effect == Effect::RestoreAll);
        let new = Expected {
            is_mariadb,
            content,
            tag: original.and_then(|original| original.tag.clone()),
            option: original.and_then(|original| original.option),
            is_protected: original.is_some_and(|original| original.is_protected),
            ..Expected::default()
        };
        ensure!(
            model.insert(choice.name.clone(), new).is_none(),
            "a name was given twice"
        );
    }
    Ok(())
}
