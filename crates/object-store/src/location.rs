//! Where a store lies, and what it takes to get in.

use std::fmt;
use std::path::PathBuf;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// A store's URL. It has no secret.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub enum Location {
    /// `file:///FOLDER`.
    Folder(PathBuf),
    /// `s3://BUCKET/PREFIX`.
    Bucket {
        /// Its name.
        bucket: String,
        /// What the names of objects begin with: nothing, or something that ends with a slash.
        prefix: String,
    },
}

impl FromStr for Location {
    type Err = String;

    fn from_str(text: &str) -> Result<Location, String> {
        if let Some(folder) = text.strip_prefix("file://").filter(|folder| folder.starts_with('/')) {
            return Ok(Location::Folder(PathBuf::from(folder).components().collect()));
        }
        let rest = text.strip_prefix("s3://");
        let rest = rest.ok_or("a store is s3://BUCKET/PREFIX or file:///FOLDER, with three slashes")?;
        let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "-_.".contains(letter);
        let is_fit = |part: &str| part.chars().all(is_plain) && !["", ".", ".."].contains(&part);
        let mut parts = rest.trim_end_matches('/').split('/');
        if !parts.clone().all(is_fit) {
            return Err("bucket and prefix have letters, digits, dots, dashes and underscores between slashes".into());
        }
        Ok(Location::Bucket {
            bucket: parts.next().unwrap_or_default().to_owned(),
            prefix: parts.map(|part| format!("{part}/")).collect(),
        })
    }
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Location::Folder(folder) => write!(f, "file://{}", folder.display()),
            Location::Bucket { bucket, prefix } => f.write_str(format!("s3://{bucket}/{prefix}").trim_end_matches('/')),
        }
    }
}

impl TryFrom<String> for Location {
    type Error = String;

    fn try_from(text: String) -> Result<Location, String> {
        text.parse()
    }
}

impl From<Location> for String {
    fn from(location: Location) -> String {
        location.to_string()
    }
}

/// How a bucket is reached. A folder needs nothing of it.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Access {
    /// Such as `https://s3.example.com:9000`; `None`: Amazon's server of the region.
    pub endpoint: Option<String>,
    /// What requests are signed for; `None`: `us-east-1`.
    pub region: Option<String>,
    /// Whether the bucket stands in the path, not in the host's name; `None`: it does where an endpoint is named.
    pub path_style: Option<bool>,
    /// A file of the certificates that vouch for the server; `None`: the system's.
    pub authorities: Option<PathBuf>,
    /// Who asks.
    pub credentials: Option<Credentials>,
}

/// An access key.
#[derive(Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Credentials {
    /// Its name.
    pub key: String,
    /// What requests are signed with.
    pub secret: String,
    /// What goes with a key that is good for a while only.
    pub token: Option<String>,
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Credentials")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_has_one_spelling_and_no_secret() {
        let spelled = |text: &str| text.parse::<Location>().map(String::from);
        assert_eq!(spelled("s3://backups/shop/1/").unwrap(), "s3://backups/shop/1");
        assert_eq!(spelled("s3://backups").unwrap(), "s3://backups");
        assert_eq!(spelled("file:///mnt//a b/").unwrap(), "file:///mnt/a b");
        for wrong in [
            "/mnt",
            "file://mnt",
            "s3://",
            "s3://a/../b",
            "s3://a//b",
            "s3://key:hush@a/b",
        ] {
            assert!(!spelled(wrong).expect_err(wrong).contains("hush"));
        }
    }
}
