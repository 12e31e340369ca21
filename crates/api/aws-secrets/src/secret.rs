//! A secret, and the rules for its versions and their staging labels.

use std::collections::BTreeMap;

use anyhow::Result;
use api_service::{Account, ApiError, Input, refuse};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use cluster_records::identity::random_hex;
use control_api::time::Time;
use serde::{Deserialize, Serialize};

use crate::config::{LABEL_BYTES_MAX, STAGES_MAX, VALUE_BYTES_MAX};
use crate::rules::Rules;

pub(crate) const CURRENT: &str = "AWSCURRENT";
pub(crate) const PENDING: &str = "AWSPENDING";
const PREVIOUS: &str = "AWSPREVIOUS";
/// What the names of master users' secrets begin with. Users cannot choose a name with `!`.
pub(crate) const MANAGED_PREFIX: &str = "rds!";

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Secret {
    pub(crate) name: String,
    /// It ends with a random suffix, so a later secret of the same name has another.
    pub(crate) arn: String,
    pub(crate) description: Option<String>,
    pub(crate) tags: BTreeMap<String, String>,
    pub(crate) created_at: Time,
    pub(crate) changed_at: Time,
    /// The end of its recovery window, if it was deleted.
    pub(crate) erase_at: Option<Time>,
    pub(crate) versions: Vec<Version>,
    /// The version ID of each staging label.
    pub(crate) stages: BTreeMap<String, String>,
    #[serde(default)]
    pub(crate) rotation: Rotation,
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Rotation {
    /// They are kept when the schedule is turned off.
    pub(crate) rules: Option<Rules>,
    /// `None` while the schedule is off.
    pub(crate) next_at: Option<Time>,
    pub(crate) rotated_at: Option<Time>,
    /// When the pending rotation was last begun.
    pub(crate) attempted_at: Option<Time>,
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Version {
    pub(crate) id: String,
    pub(crate) content: Content,
    pub(crate) created_at: Time,
}

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Content {
    Text(String),
    Base64(String),
}

impl Secret {
    pub(crate) fn new(account: &Account, name: &str) -> Result<Secret> {
        Ok(Secret {
            name: name.to_owned(),
            arn: account.arn("secretsmanager", &format!("secret:{name}-{}", random_hex(3)?)),
            description: None,
            tags: BTreeMap::new(),
            created_at: Time::now(),
            changed_at: Time::now(),
            erase_at: None,
            versions: Vec::new(),
            stages: BTreeMap::new(),
            rotation: Rotation::default(),
        })
    }

    pub(crate) fn is_managed(&self) -> bool {
        self.name.starts_with(MANAGED_PREFIX)
    }

    pub(crate) fn require_unmanaged(&self) -> Result<()> {
        if self.is_managed() {
            refuse!(
                "InvalidRequestException",
                "This secret is managed by RDS. Use ModifyDBCluster to change it."
            );
        }
        Ok(())
    }

    /// Terraform recognizes this message.
    pub(crate) fn require_active(&self) -> Result<()> {
        if self.erase_at.is_some() {
            refuse!(
                "InvalidRequestException",
                "You can't perform this operation on the secret because it was marked for deletion."
            );
        }
        Ok(())
    }

    /// The version with this ID and this label, or the current one if neither is given.
    pub(crate) fn version(&self, id: Option<&str>, stage: Option<&str>) -> Result<&Version> {
        let stage = stage.or(id.is_none().then_some(CURRENT));
        let found = self.versions.iter().find(|version| {
            id.is_none_or(|id| version.id == id)
                && stage.is_none_or(|stage| self.stages.get(stage) == Some(&version.id))
        });
        let message = "Secrets Manager can't find the specified secret value.";
        Ok(found.ok_or_else(|| ApiError::new("ResourceNotFoundException", message))?)
    }

    pub(crate) fn stages_of(&self, id: &str) -> Vec<&str> {
        let own = self.stages.iter().filter(|(_, holder)| *holder == id);
        own.map(|(stage, _)| stage.as_str()).collect()
    }

    /// Whether a request that is now repeated has added this version.
    pub(crate) fn has(&self, version: &Version) -> bool {
        self.versions
            .iter()
            .any(|own| own.id == version.id && own.content == version.content)
    }

    /// Adds a version with these labels. The first version, and one without labels, becomes the current one.
    pub(crate) fn put(&mut self, version: &Version, stages: &[&str]) -> Result<()> {
        if self.has(version) {
            return Ok(());
        }
        if self.versions.iter().any(|own| own.id == version.id) {
            refuse!(
                "ResourceExistsException",
                "A version with this ClientRequestToken exists, and has another value."
            );
        }
        let current = (stages.is_empty() || self.versions.is_empty()).then_some(&CURRENT);
        self.versions.push(version.clone());
        stages
            .iter()
            .chain(current)
            .try_for_each(|stage| self.move_stage(stage, Some(&version.id)))
    }

    /// Moves or removes a label, and discards a version that is left without one.
    pub(crate) fn move_stage(&mut self, stage: &str, to: Option<&str>) -> Result<()> {
        check_label(stage)?;
        let holder = match to {
            Some(id) => self
                .stages
                .insert(stage.to_owned(), self.version(Some(id), None)?.id.clone()),
            None if stage == CURRENT => {
                refuse!("InvalidParameterException", "{CURRENT} can be moved, but not removed.")
            }
            None => self.stages.remove(stage),
        };
        if let Some(holder) = holder.filter(|holder| stage == CURRENT && Some(holder.as_str()) != to) {
            self.stages.insert(PREVIOUS.to_owned(), holder);
        }
        if STAGES_MAX < self.stages.len() {
            refuse!(
                "LimitExceededException",
                "A secret has at most {STAGES_MAX} staging labels."
            );
        }
        self.versions
            .retain(|version| self.stages.values().any(|id| *id == version.id));
        Ok(())
    }
}

impl Rotation {
    pub(crate) fn schedule(&mut self, now: Time) {
        self.next_at = self.rules.as_ref().and_then(|rules| rules.next_after(now));
    }
}

impl Version {
    pub(crate) fn new(id: Option<&str>, content: Content) -> Result<Version> {
        let id = id.map_or_else(|| random_hex(16), |id| check_label(id).map(|()| id.to_owned()))?;
        Ok(Version {
            id,
            content,
            created_at: Time::now(),
        })
    }

    /// The version in a request, if that has a value.
    pub(crate) fn of(input: Input<'_>) -> Result<Option<Version>> {
        let (content, size) = match (input.text("SecretString"), input.text("SecretBinary")) {
            (None, None) => return Ok(None),
            (Some(text), None) => (Content::Text(text.to_owned()), text.len()),
            (None, Some(encoded)) => {
                let bytes = BASE64_STANDARD
                    .decode(encoded)
                    .map_err(|_| ApiError::invalid("SecretBinary is not Base64."))?;
                (Content::Base64(encoded.to_owned()), bytes.len())
            }
            _ => refuse!("InvalidParameterException", "Give either SecretString or SecretBinary."),
        };
        if !(1..=VALUE_BYTES_MAX).contains(&size) {
            refuse!(
                "InvalidParameterException",
                "A secret's value has 1 to {VALUE_BYTES_MAX} bytes."
            );
        }
        Version::new(input.text("ClientRequestToken"), content).map(Some)
    }
}

fn check_label(label: &str) -> Result<()> {
    if !(1..=LABEL_BYTES_MAX).contains(&label.len()) {
        refuse!(
            "InvalidParameterException",
            "A version ID or a staging label has 1 to {LABEL_BYTES_MAX} bytes."
        );
    }
    Ok(())
}
