//! The security groups and their use by clusters, as the metadata store holds them.
//!
//! Invariants:
//! - Every change rewrites the record of the attachments by compare-and-swap, so changes are serializable.
//! - The transaction that changes a cluster's rules also marks its attachment as pending.

use std::collections::BTreeMap;

use anyhow::Result;
use api_service::{ApiError, Host, Input, refuse};
use cluster_records::identity::new_id;
use cluster_records::records;
use metadata_store::Transaction;
use serde::{Deserialize, Serialize};

use crate::permissions::{Direction, Permission};

/// The group of the clusters that have no other. It shows the directory's setting `allow`, and is not stored.
pub const DEFAULT_GROUP_ID: &str = "sg-00000000000000001";

const PREFIX: &str = "api/ec2/";
const GROUPS: &str = "api/ec2/groups/";
pub(crate) const ATTACHMENTS: &str = "api/ec2/attachments";
/// The record of one group, with its rules and their tags.
const GROUP_BYTES_MAX: usize = 64 << 10;
/// Terraform changes ten resources at a time, and one of them succeeds in each round.
const ATTEMPTS_MAX: usize = 32;

pub(crate) type Tags = BTreeMap<String, String>;

#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Group {
    pub(crate) id: String,
    pub(crate) name: String,
    pub(crate) description: String,
    pub(crate) rules: Vec<Rule>,
    pub(crate) tags: Tags,
}

#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Rule {
    pub(crate) id: String,
    pub(crate) permission: Permission,
    pub(crate) description: Option<String>,
    pub(crate) tags: Tags,
}

/// The groups of one cluster.
#[derive(Clone, Serialize, Deserialize)]
pub struct Attachment {
    /// Tells the cluster from a later one of the same name.
    pub cluster_id: String,
    /// The IDs of its groups.
    pub groups: Vec<String>,
    /// Identifies the latest change, until the cluster's allow list has it.
    pub pending: Option<String>,
}

pub(crate) struct State {
    /// By their IDs.
    pub(crate) groups: BTreeMap<String, Group>,
    /// By the clusters' names.
    pub(crate) attachments: BTreeMap<String, Attachment>,
    revision: u64,
}

impl State {
    pub(crate) fn load(host: &Host) -> Result<State> {
        let mut state = State {
            groups: BTreeMap::from([(DEFAULT_GROUP_ID.to_owned(), default_group(host)?)]),
            attachments: BTreeMap::new(),
            revision: 0,
        };
        for entry in records::read(&host.home.store()?, PREFIX)? {
            if let Some(id) = entry.key.strip_prefix(GROUPS) {
                state.groups.insert(id.to_owned(), records::parse(&entry)?);
            } else if entry.key == ATTACHMENTS {
                (state.attachments, state.revision) = (records::parse(&entry)?, entry.revision);
            }
        }
        Ok(state)
    }

    /// Commits what `change` does to the latest state. It may be called repeatedly, and after its error nothing has changed.
    pub(crate) fn update<T>(host: &Host, mut change: impl FnMut(&mut State) -> Result<T>) -> Result<T> {
        for _ in 0..ATTEMPTS_MAX {
            let mut state = State::load(host)?;
            let before = state.groups.clone();
            let outcome = change(&mut state)?;
            if records::try_commit(&host.home.store()?, &state.into_transaction(&before)?)?.is_some() {
                return Ok(outcome);
            }
        }
        refuse!(
            "RequestLimitExceeded",
            "Too many requests change security groups at the same time."
        )
    }

    /// The group that `GroupId` or `GroupName` names.
    pub(crate) fn requested(&mut self, input: Input<'_>) -> Result<&mut Group> {
        let (id, name) = (input.text("GroupId"), input.text("GroupName"));
        let shown = id.or(name).ok_or_else(|| ApiError::missing("GroupId"))?;
        let is_named =
            |group: &&mut Group| id.is_none_or(|id| id == group.id) && name.is_none_or(|name| name == group.name);
        match self.groups.values_mut().find(is_named) {
            Some(group) => Ok(group),
            None => refuse!("InvalidGroup.NotFound", "The security group '{shown}' does not exist."),
        }
    }

    fn into_transaction(mut self, before: &BTreeMap<String, Group>) -> Result<Transaction> {
        if self.groups.get(DEFAULT_GROUP_ID) != before.get(DEFAULT_GROUP_ID) {
            refuse!(
                "OperationNotPermitted",
                "The default security group follows `borealis config set allow`. Create another group."
            );
        }
        for group in self.groups.values() {
            match group
                .permissions()
                .filter_map(Permission::group)
                .find(|id| !self.groups.contains_key(*id))
            {
                Some(id) if before.contains_key(id) => {
                    refuse!(
                        "DependencyViolation",
                        "A rule of {} refers to the security group {id}.",
                        group.id
                    )
                }
                Some(id) => refuse!("InvalidGroup.NotFound", "The security group '{id}' does not exist."),
                None => {}
            }
        }
        let mut transaction = Transaction::default();
        for (id, group) in self.groups.iter().filter(|(id, group)| before.get(*id) != Some(group)) {
            let record = serde_json::to_string(group)?;
            if GROUP_BYTES_MAX < record.len() {
                refuse!(
                    "TagLimitExceeded",
                    "The rules and tags of a security group take at most {GROUP_BYTES_MAX} bytes."
                );
            }
            transaction.put.push((format!("{GROUPS}{id}"), record));
            if before
                .get(id)
                .is_some_and(|old| old.permissions().ne(group.permissions()))
            {
                for attachment in self.attachments.values_mut().filter(|one| one.groups.contains(id)) {
                    attachment.pending = Some(new_id()?);
                }
            }
        }
        let deleted = before.keys().filter(|id| !self.groups.contains_key(*id));
        transaction.delete.extend(deleted.map(|id| format!("{GROUPS}{id}")));
        transaction.expect.push((ATTACHMENTS.to_owned(), self.revision));
        transaction
            .put
            .push((ATTACHMENTS.to_owned(), serde_json::to_string(&self.attachments)?));
        Ok(transaction)
    }
}

impl Group {
    pub(crate) fn permissions(&self) -> impl Iterator<Item = &Permission> {
        self.rules.iter().map(|rule| &rule.permission)
    }
}

impl Rule {
    pub(crate) fn plain(id: String, permission: Permission) -> Rule {
        Rule {
            id,
            permission,
            description: None,
            tags: Tags::new(),
        }
    }
}

/// A new ID in EC2's form, which has 17 hexadecimal digits.
pub(crate) fn resource_id(prefix: &str) -> Result<String> {
    let id = new_id()?;
    Ok(format!("{prefix}-{}", &id[id.len() - 17..]))
}

fn default_group(host: &Host) -> Result<Group> {
    let allowed = host.home.network()?.allow.into_iter();
    let inbound = allowed.map(|network| Permission::all(Direction::Ingress, network));
    let permissions = [Permission::all(Direction::Egress, Default::default())]
        .into_iter()
        .chain(inbound);
    let rule = |(permission, number)| Rule::plain(format!("sgr-{number:017x}"), permission);
    Ok(Group {
        id: DEFAULT_GROUP_ID.to_owned(),
        name: "default".to_owned(),
        description: "default VPC security group".to_owned(),
        rules: permissions.zip(1_u32..).map(rule).collect(),
        tags: Tags::new(),
    })
}
