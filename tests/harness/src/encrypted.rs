//! Master keys and searches for the tests of encrypted clusters.

use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;

use anyhow::{Result, ensure};
use serde_json::Value;

use crate::{Cluster, SOON, marker};

const BACKUP_FOLDER: &str = "backup";

impl Cluster {
    /// Creates a master key beside the directory, and returns its path and the value for `--key`.
    pub fn generate_key(&self, name: &str) -> Result<(PathBuf, String)> {
        let path = self.directory().with_file_name(name);
        self.borealis(&["encryption", "generate-key", &path.to_string_lossy()])?;
        Ok((path.clone(), format!("file:{}", path.display())))
    }

    /// Backs `main` up to a folder beside the directory, and prunes its automatic backup.
    pub fn back_up_beside(&self) -> Result<()> {
        let folder = self.directory().with_file_name(BACKUP_FOLDER);
        std::fs::create_dir(&folder)?;
        std::fs::set_permissions(&folder, std::fs::Permissions::from_mode(0o777))?;
        let automatic: Value = serde_json::from_str(&self.borealis(&["backup", "--json"])?)?;
        self.borealis(&["backup", "to", &format!("file://{}", folder.display())])?;
        if let Some(url) = automatic["url"].as_str() {
            self.borealis(&["backup", "prune", url, "--history", "--yes"])?;
        }
        self.wait_for("a snapshot", SOON, |_| {
            self.borealis(&["snapshot", "create", "first"]).map(|_| true)
        })
        .map(drop)
    }

    /// `borealis encryption --json` for one cluster.
    pub fn encryption(&self, name: &str) -> Result<Value> {
        Ok(serde_json::from_str(&self.borealis(&[
            "encryption",
            "--json",
            "--cluster",
            name,
        ])?)?)
    }

    /// Waits until the agent has recorded that a cluster's encryption or rotation is complete.
    pub fn wait_until_encrypted(&self, name: &str) -> Result<()> {
        let is_complete = |_: &Cluster| {
            let encryption = self.encryption(name)?;
            ensure!(encryption["state"] == "encrypted", "{encryption}");
            Ok(true)
        };
        self.wait_for("the end of the encryption", SOON, is_complete).map(drop)
    }

    /// Requires that both the storage and that backup contain these bytes.
    pub fn require_stored(&self, bytes: &[u8]) -> Result<()> {
        for folder in [
            self.directory().join("storage"),
            self.directory().with_file_name(BACKUP_FOLDER),
        ] {
            ensure!(
                !marker::find(bytes, &[&folder])?.is_empty(),
                "nothing was found in {}",
                folder.display()
            );
        }
        Ok(())
    }

    /// Requires that no file in or beside the directory contains these bytes, except in the folders and files of these names.
    pub fn require_absent(&self, bytes: &[u8], exceptions: &[&str]) -> Result<()> {
        let mut found = marker::find(bytes, self.directory().parent().as_slice())?;
        found.retain(|path| !path.iter().any(|part| exceptions.iter().any(|name| part == *name)));
        ensure!(found.is_empty(), "found in {found:?}");
        Ok(())
    }
}
