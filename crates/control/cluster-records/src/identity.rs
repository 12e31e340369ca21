//! The lasting id and the tags of a cluster, an instance or an endpoint.

use std::collections::BTreeMap;

use anyhow::{Result, anyhow};
use control_api::clusters::ChangeTags;
use control_api::require;
use control_api::time::Time;
use serde::{Deserialize, Serialize};

/// The tags of one resource. The three limits are those of RDS.
pub const TAGS_MAX: usize = 50;
const KEY_CHARACTERS_MAX: usize = 128;
const VALUE_CHARACTERS_MAX: usize = 256;
/// The digits at the beginning of an id that hold its time.
const TIME_DIGITS: usize = 14;

/// What stays with a resource, whichever name and role it has.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Identity {
    /// Never used again. It is empty in the files of earlier releases until `up` has migrated them.
    pub id: String,
    /// The operator's labels.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub tags: BTreeMap<String, String>,
}

impl Identity {
    /// A new id, without tags.
    pub fn new() -> Result<Identity> {
        new_id().map(Identity::of)
    }

    /// This id, without tags.
    pub fn of(id: String) -> Identity {
        let tags = BTreeMap::new();
        Identity { id, tags }
    }

    /// The identity of the instance that replaces this one in a failover: a new id of the same lineage, with the same tags.
    pub fn successor(&self) -> Identity {
        Identity {
            id: id_prefix(Time::now()) + self.lineage(),
            tags: self.tags.clone(),
        }
    }

    /// The random part of the id, which an instance shares with those that replace it.
    pub fn lineage(&self) -> &str {
        self.id.get(TIME_DIGITS..).unwrap_or_default()
    }

    /// When the id was created.
    pub fn created_at(&self) -> Option<Time> {
        u64::from_str_radix(self.id.get(..TIME_DIGITS)?, 16)
            .ok()
            .map(Time::of_micros)
    }

    /// Applies a change of tags. After an error the caller has to discard this value.
    pub fn change_tags(&mut self, ChangeTags { set, remove, .. }: &ChangeTags) -> Result<()> {
        for key in remove {
            require!(self.tags.remove(key).is_some(), NotFound, "there is no tag {key:?}"; "`borealis tag` lists the tags");
        }
        for (key, value) in set {
            require!(
                (1..=KEY_CHARACTERS_MAX).contains(&key.chars().count()),
                InvalidArgument,
                "a tag's key has 1 to {KEY_CHARACTERS_MAX} characters"
            );
            require!(
                value.chars().count() <= VALUE_CHARACTERS_MAX,
                InvalidArgument,
                "a tag's value has at most {VALUE_CHARACTERS_MAX} characters"
            );
            require!(
                !key.chars().chain(value.chars()).any(char::is_control),
                InvalidArgument,
                "a tag cannot contain control characters"
            );
            self.tags.insert(key.clone(), value.clone());
        }
        require!(
            self.tags.len() <= TAGS_MAX,
            LimitExceeded,
            "a resource has at most {TAGS_MAX} tags"
        );
        Ok(())
    }
}

/// A unique id of hexadecimal digits. Ids sort by the time of their creation.
pub fn new_id() -> Result<String> {
    let random = getrandom::u32().map_err(|error| anyhow!("random bytes: {error}"))?;
    Ok(format!("{}{random:08x}", id_prefix(Time::now())))
}

/// What the ids that are created at this time begin with.
pub fn id_prefix(at: Time) -> String {
    format!("{:0TIME_DIGITS$x}", at.0.as_microsecond().max(0))
}

/// This many random bytes, as hexadecimal digits.
pub fn random_hex(bytes: usize) -> Result<String> {
    let mut random = vec![0; bytes];
    getrandom::fill(&mut random).map_err(|error| anyhow::anyhow!("random bytes: {error}"))?;
    Ok(random.iter().map(|byte| format!("{byte:02x}")).collect())
}
