//! Sets of tags. Borealis itself keeps those of clusters, instances and endpoints; those of other resources are stored here.

use std::collections::BTreeMap;

use anyhow::Result;
use api_service::errors::Recode;
use api_service::{Host, Input, refuse};
use cluster_records::api_keys;
use cluster_records::identity::Identity;
use control_api::ErrorCode;
use control_api::clusters::{ChangeTags, Resource};
use serde::{Deserialize, Serialize};

use crate::model::names::Kind;
use crate::model::store::Table;

pub(crate) type Tags = BTreeMap<String, String>;

/// The tags of the other resources, by [`Kind::resource`].
pub(crate) const TAGS: Table<Tags> = Table::new(api_keys::TAGS);

/// Tags to set and keys to remove. As in RDS, removing an absent key is no error.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct TagChange {
    pub(crate) set: Tags,
    pub(crate) remove: Vec<String>,
}

impl TagChange {
    pub(crate) fn setting(set: Tags) -> TagChange {
        TagChange {
            set,
            remove: Vec::new(),
        }
    }

    /// The typed operation for a resource that has these tags.
    pub(crate) fn operation(&self, resource: Resource, present: &Tags) -> ChangeTags {
        let remove = present
            .keys()
            .filter(|key| self.remove.contains(key))
            .cloned()
            .collect();
        ChangeTags {
            resource,
            set: self.set.clone(),
            remove,
        }
    }

    /// The tags after the change, if they are within the limits.
    pub(crate) fn applied_to(&self, tags: Tags) -> Result<Tags> {
        let operation = self.operation(Resource::Cluster, &tags);
        let mut identity = Identity {
            tags,
            ..Identity::default()
        };
        identity
            .change_tags(&operation)
            .recode(ErrorCode::LimitExceeded, "InvalidParameterValue")?;
        Ok(identity.tags)
    }
}

/// The validated parameter `Tags`.
pub(crate) fn parse(input: Input<'_>) -> Result<Tags> {
    let mut tags = Tags::new();
    for tag in input.list("Tags") {
        let key = tag.text("Key").unwrap_or_default();
        if key.starts_with("aws:") || key.starts_with("rds:") {
            refuse!("InvalidParameterValue", "A tag's key cannot begin with aws: or rds:.");
        }
        tags.insert(key.to_owned(), tag.text("Value").unwrap_or_default().to_owned());
    }
    TagChange::setting(tags).applied_to(Tags::new())
}

pub(crate) fn get(host: &Host, kind: Kind, name: &str) -> Result<Tags> {
    Ok(TAGS.get(host, &kind.resource(name))?.unwrap_or_default())
}

/// Gives a new resource its tags, in place of any that an earlier one of its name has left.
pub(crate) fn replace(host: &Host, kind: Kind, name: &str, tags: &Tags) -> Result<()> {
    TAGS.update(host, &kind.resource(name), |stored| {
        *stored = (!tags.is_empty()).then(|| tags.clone());
        Ok(())
    })
}

/// Deletes the tags of a deleted resource.
pub(crate) fn delete(host: &Host, kind: Kind, name: &str) -> Result<()> {
    TAGS.delete(host, &kind.resource(name))
}
