//! The URL of a store.

use std::fmt;
use std::os::unix::fs::MetadataExt;
use std::path::{Component, Path, PathBuf};
use std::str::FromStr;

use serde::{Deserialize, Serialize};

const PREFIX_PUNCTUATION: &str = "-_.=+@,:!~()";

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

impl Location {
    /// The location of one of its folders.
    pub fn join(&self, folder: &str) -> Location {
        match self {
            Location::Folder(path) => Location::Folder(path.join(folder)),
            Location::Bucket { bucket, prefix } => Location::Bucket {
                bucket: bucket.clone(),
                prefix: format!("{prefix}{folder}/"),
            },
        }
    }

    /// Whether both URLs name one store, possibly through symbolic links or `..`.
    pub fn is_same(&self, other: &Location) -> bool {
        match (self, other) {
            (Location::Folder(one), Location::Folder(other)) => resolve(one) == resolve(other),
            _ => self == other,
        }
    }

    /// Whether `inner` is this store or a part of it.
    pub fn contains(&self, inner: &Location) -> bool {
        match self {
            Location::Folder(folder) => inner.is_inside(folder),
            Location::Bucket { .. } => format!("{inner}/").starts_with(&format!("{self}/")),
        }
    }

    /// Whether this is a folder on the file system of `directory`.
    pub fn shares_disk_with(&self, directory: &Path) -> bool {
        let device = |path: &Path| path.metadata().ok().map(|file| file.dev());
        matches!(self, Location::Folder(folder) if device(folder) == device(directory))
    }

    /// Whether this is a folder in `directory`, possibly through symbolic links or `..`.
    pub fn is_inside(&self, directory: &Path) -> bool {
        matches!(self, Location::Folder(folder) if resolve(folder).starts_with(resolve(directory)))
    }
}

/// The canonical form of an absolute path whose last components need not exist yet.
fn resolve(path: &Path) -> PathBuf {
    path.components().fold(PathBuf::new(), |mut resolved, component| {
        if component == Component::ParentDir {
            resolved.pop();
        } else {
            resolved.push(component);
        }
        resolved.canonicalize().unwrap_or(resolved)
    })
}

impl FromStr for Location {
    type Err = String;

    fn from_str(text: &str) -> Result<Location, String> {
        if let Some(folder) = text.strip_prefix("file://").filter(|folder| folder.starts_with('/')) {
            return Ok(Location::Folder(PathBuf::from(folder).components().collect()));
        }
        let rest = text.strip_prefix("s3://");
        let rest = rest.ok_or("a store is s3://BUCKET/PREFIX or file:///FOLDER, with three slashes")?;
        let consists_of = |part: &str, punctuation: &str| {
            let is_allowed = |letter: char| letter.is_alphanumeric() || punctuation.contains(letter);
            part.chars().all(is_allowed) && !["", ".", ".."].contains(&part)
        };
        let mut parts = rest.trim_end_matches('/').split('/');
        let bucket = parts.next().filter(|name| name.is_ascii() && consists_of(name, "-_."));
        let bucket = bucket.ok_or("a bucket's name consists of letters, digits, dots, dashes and underscores")?;
        if !parts.clone().all(|part| consists_of(part, PREFIX_PUNCTUATION)) {
            return Err(format!(
                "a prefix consists of letters, digits and {PREFIX_PUNCTUATION} between single slashes"
            ));
        }
        Ok(Location::Bucket {
            bucket: bucket.to_owned(),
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_has_one_spelling_and_no_secret() {
        let spelled = |text: &str| text.parse::<Location>().map(String::from);
        assert_eq!(spelled("s3://backups/shop/1/").unwrap(), "s3://backups/shop/1");
        assert_eq!(spelled("s3://backups").unwrap(), "s3://backups");
        assert_eq!(spelled("file:///mnt//a b/").unwrap(), "file:///mnt/a b");
        assert_eq!(spelled("s3://backups/env=prod").unwrap(), "s3://backups/env=prod");
        for wrong in [
            "s3://a/b?region=c",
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

    #[test]
    fn folders_are_compared_after_resolving_links() {
        let root = std::env::temp_dir().join(format!("borealis-location-{}", std::process::id()));
        let (cluster, folder) = (root.join("cluster"), |path| Location::Folder(root.join(path)));
        std::fs::create_dir_all(cluster.join("logs")).unwrap();
        std::os::unix::fs::symlink(cluster.join("logs"), root.join("link")).unwrap();
        for inside in ["cluster/new", "link/../new", "missing/../cluster/new"] {
            assert!(folder(inside).is_inside(&cluster), "{inside}");
            assert!(folder(inside).is_same(&folder("cluster/new")), "{inside}");
        }
        assert!(!folder("cluster/../new").is_inside(&cluster));
        assert!(!folder("link/../new").is_same(&folder("new")));
        std::fs::remove_dir_all(root).unwrap();
    }
}
