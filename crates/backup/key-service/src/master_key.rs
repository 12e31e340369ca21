//! The name of a master key.
//!
//! Invariant: a name may come from a bucket, so none can select a host outside AWS KMS or add anything but plain segments to a URL.

use std::fmt;
use std::path::{Path, PathBuf};
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::config::NAME_BYTES_MAX;
use crate::error::KeyError;
use crate::error::KeyErrorKind::Invalid;

/// Where a master key is kept. The name is not a secret.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub enum MasterKey {
    /// `file:PATH`, with an absolute path.
    File(PathBuf),
    /// `generated:ID`, of which each host has a file in its directory. A caller replaces it with that file before it uses it.
    Generated(String),
    /// `awskms:KEY`. An ARN or an alias needs no prefix.
    AwsKms(KmsKey),
    /// `vault:MOUNT/NAME`.
    Vault(VaultKey),
}

/// A key in AWS KMS: its ID, `alias/NAME`, or the ARN of either.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(try_from = "String")]
pub struct KmsKey(String);

/// A key of Vault's transit secrets engine.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct VaultKey {
    pub(crate) mount: String,
    pub(crate) name: String,
}

impl MasterKey {
    /// Whether it is in a file, and needs no key service.
    pub fn is_file(&self) -> bool {
        matches!(self, MasterKey::File(_) | MasterKey::Generated(_))
    }
}

impl FromStr for MasterKey {
    type Err = KeyError;

    /// No error quotes the text, which may be the key itself.
    fn from_str(text: &str) -> Result<MasterKey, KeyError> {
        let invalid = |why: &str| Invalid.error(why, "name it as file:/PATH, awskms:ARN or vault:MOUNT/NAME");
        if NAME_BYTES_MAX < text.len() || text.contains(char::is_control) {
            return Err(invalid(&format!(
                "a master key's name has at most {NAME_BYTES_MAX} bytes and no control characters"
            )));
        }
        match text.split_once(':') {
            Some(("file", path)) if path.starts_with('/') => {
                Ok(MasterKey::File(Path::new(path).components().collect()))
            }
            Some(("file", _)) => Err(invalid("the path of a master key must be absolute")),
            Some(("generated", id)) if is_word(id, "") => Ok(MasterKey::Generated(id.to_owned())),
            // Other tools write `awskms:///ARN`.
            Some(("awskms", key)) => key.trim_start_matches('/').to_owned().try_into().map(MasterKey::AwsKms),
            Some(("vault", path)) => VaultKey::parse(path).map(MasterKey::Vault),
            _ if text.starts_with("arn:") || text.starts_with("alias/") => {
                text.to_owned().try_into().map(MasterKey::AwsKms)
            }
            _ => Err(invalid("a master key's name begins with file:, awskms: or vault:")),
        }
    }
}

impl fmt::Display for MasterKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            MasterKey::File(path) => write!(f, "file:{}", path.display()),
            MasterKey::Generated(id) => write!(f, "generated:{id}"),
            MasterKey::AwsKms(key) => write!(f, "awskms:{}", key.0),
            MasterKey::Vault(VaultKey { mount, name }) => write!(f, "vault:{mount}/{name}"),
        }
    }
}

impl TryFrom<String> for MasterKey {
    type Error = KeyError;

    fn try_from(text: String) -> Result<MasterKey, KeyError> {
        text.parse()
    }
}

impl From<MasterKey> for String {
    fn from(key: MasterKey) -> String {
        key.to_string()
    }
}

impl KmsKey {
    /// The key as the `KeyId` parameter of KMS has it.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// The ARN that a replica of this multi-Region key has in another region.
    pub(crate) fn replica_in(&self, region: &str) -> Option<KmsKey> {
        let own = self
            .region()
            .filter(|own| *own != region && self.0.contains(":key/mrk-"))?;
        self.0
            .replacen(&format!(":kms:{own}:"), &format!(":kms:{region}:"), 1)
            .try_into()
            .ok()
    }

    /// The region of an ARN.
    pub(crate) fn region(&self) -> Option<&str> {
        self.0.split(':').nth(3)
    }
}

impl TryFrom<String> for KmsKey {
    type Error = KeyError;

    fn try_from(text: String) -> Result<KmsKey, KeyError> {
        let is_alias = |name: &str| name.strip_prefix("alias/").is_some_and(|name| is_word(name, "/_-"));
        let is_id = |id: &str| is_word(id, "-") && id.contains('-');
        let is_valid = match Vec::from_iter(text.split(':'))[..] {
            ["arn", partition, "kms", region, account, resource] => {
                let is_key = is_alias(resource) || resource.strip_prefix("key/").is_some_and(is_id);
                is_word(partition, "-") && is_region(region) && is_word(account, "") && is_key
            }
            [name] => is_alias(name) || is_id(name),
            _ => false,
        };
        is_valid.then_some(KmsKey(text)).ok_or_else(|| {
            Invalid.error(
                "the master key's name is not the ARN, ID or alias of a KMS key",
                "name it as awskms:arn:aws:kms:REGION:ACCOUNT:key/ID or awskms:alias/NAME",
            )
        })
    }
}

impl VaultKey {
    fn parse(path: &str) -> Result<VaultKey, KeyError> {
        let path = path.trim_matches('/');
        let is_plain = path
            .split('/')
            .all(|segment| is_word(segment, "._-") && !segment.starts_with('.'));
        let (mount, name) = path.rsplit_once('/').filter(|_| is_plain).ok_or_else(|| {
            Invalid.error(
                "a Vault key is MOUNT/NAME, with letters, digits, dots, dashes and underscores",
                "the key transit/keys/shop is vault:transit/shop",
            )
        })?;
        Ok(VaultKey {
            mount: mount.to_owned(),
            name: name.to_owned(),
        })
    }
}

/// Whether the text has the form of `eu-central-1`. With `s3-eu-west-1`, the host name of KMS would be that of a bucket.
pub(crate) fn is_region(text: &str) -> bool {
    text.rsplit_once('-').is_some_and(|(area, number)| {
        let is_area = area.contains('-') && area.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'-');
        is_area && !number.is_empty() && number.bytes().all(|byte| byte.is_ascii_digit())
    })
}

fn is_word(text: &str, punctuation: &str) -> bool {
    !text.is_empty()
        && text
            .chars()
            .all(|letter| letter.is_ascii_alphanumeric() || punctuation.contains(letter))
}
