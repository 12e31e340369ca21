//! Additional clusters. Each has a numbered folder in `DIR/clusters` that looks like a cluster's directory, without storage nodes, control
//! process and agent: those of `DIR` serve all. A number keeps the names of its sockets short, whatever the cluster is called.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::PathBuf;
use std::sync::{Mutex, PoisonError};

use anyhow::{Context, Result};
use control_api::{fail, require};
use metadata_store::Client;
use serde::{Deserialize, Serialize};

use super::{Cluster, Layout};

/// The cluster that a directory is made for.
pub const FIRST_NAME: &str = "main";
/// Additional clusters of one directory.
pub const CLUSTERS_MAX: usize = 99;
const FOLDER: &str = "clusters";

/// What only an additional cluster has.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Additional {
    /// As its maker called it.
    pub name: String,
    /// What the control process knows it by: random, so that a name may be used again.
    pub key: String,
    /// How far it is.
    pub stage: Stage,
    /// What it was made of, in words.
    pub origin: String,
    /// Where its log stood when it got its own password: no backtrack goes below.
    pub born_lsn: u64,
    /// Its superuser has the original's password: there was no role `postgres` to give another one.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_old_password: bool,
    /// It began with an empty volume, not with that of another cluster or of a backup.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_created_empty: bool,
}

/// The life of an additional cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Stage {
    /// It may have no volume yet, and nothing of it runs.
    Unfinished,
    /// Its writer runs for the agent alone, which gives the superuser a new password.
    Newborn,
    /// It is like any other.
    Ready,
    /// Nothing of it runs any more, and the agent removes what is left.
    Removed,
}

impl Additional {
    /// Of a cluster that has no volume yet.
    pub fn unfinished(name: &str, key: String, origin: &str) -> Additional {
        Additional {
            name: name.to_owned(),
            key,
            stage: Stage::Unfinished,
            origin: origin.to_owned(),
            born_lsn: 0,
            has_old_password: false,
            is_created_empty: false,
        }
    }
}

impl Cluster {
    /// What its keys are stored under: its key in the metadata store, or for `main`, whose key is used again, its ID.
    pub fn key_owner(&self, layout: &Layout) -> String {
        layout.key().unwrap_or_else(|| self.identity.id.clone())
    }

    /// A cluster that `up` has created is ready from the start.
    pub fn stage(&self) -> Stage {
        self.further.as_ref().map_or(Stage::Ready, |further| further.stage)
    }

    /// Moves it to another stage.
    pub fn set_stage(&mut self, stage: Stage) {
        let first = || Additional::unfinished(FIRST_NAME, String::new(), "");
        self.further.get_or_insert_with(first).stage = stage;
    }

    /// Whether there is a cluster. The top directory has none after `cluster remove main`.
    pub fn exists(&self) -> bool {
        !self.is_vacant
    }

    /// Whether it is to have a running server and endpoints.
    pub fn serves(&self) -> bool {
        self.stage() == Stage::Ready && !self.is_stopped
    }

    /// Whether `cluster create` has created it.
    pub fn is_created_empty(&self) -> bool {
        self.further.as_ref().is_some_and(|further| further.is_created_empty)
    }

    /// Refuses to remove or create `main` on several hosts. Its key in the metadata store is used again, so a host that completed
    /// a removal late would discard the volume of the next `main`.
    pub fn require_replaceable(&self, name: &str) -> Result<()> {
        let has_hosts = self.layout.as_ref().is_some_and(|layout| layout.hosts_file().exists());
        require!(name != FIRST_NAME || !has_hosts, Unsupported, "{name} cannot be removed or created on several hosts";
            "`borealis cluster stop {name}` stops it, and clusters of other names have no such limit");
        Ok(())
    }

    /// Turns deletion protection on or off. An unfinished cluster cannot have it, because its creation may be rolled back.
    pub fn set_deletion_protection(&mut self, name: &str, is_enabled: bool) -> Result<()> {
        require!(self.stage() == Stage::Ready, InvalidState, "{name} is being created or removed";
            "`borealis jobs` shows the progress");
        self.has_deletion_protection = is_enabled;
        Ok(())
    }

    /// Refuses the removal of a cluster that is protected or runs.
    pub fn require_removable(&self, name: &str) -> Result<()> {
        self.require_replaceable(name)?;
        require!(!self.has_deletion_protection, InvalidState, "{name} has deletion protection";
            "`borealis cluster unprotect {name}` turns it off");
        require!(!self.serves(), InvalidState, "{name} is running";
            "`borealis cluster stop {name}` stops it; then it can be removed");
        Ok(())
    }
}

impl Layout {
    /// The first cluster's layout.
    pub fn home(&self) -> Layout {
        Layout::new(self.further.as_ref().map_or(&self.directory, |(home, ..)| home).clone())
    }

    /// Whether it is the first cluster's.
    pub fn is_home(&self) -> bool {
        self.further.is_none()
    }

    /// The cluster's name.
    pub fn name(&self) -> &str {
        self.further.as_ref().map_or(FIRST_NAME, |(_, name, _)| name)
    }

    /// What the control process knows an additional cluster by.
    pub fn key(&self) -> Option<String> {
        self.further.as_ref().map(|(.., key)| key.clone())
    }

    /// The control process, for this cluster.
    pub fn control(&self) -> Client {
        Client::new(&self.control_socket()).of_cluster(self.key())
    }

    /// The same cluster under another key of the control process.
    pub(crate) fn with_key(&self, key: String) -> Layout {
        Layout {
            directory: self.directory.clone(),
            further: Some((self.home().directory, self.name().to_owned(), key)),
        }
    }

    /// The arguments that name this cluster to the program.
    pub fn arguments(&self) -> Vec<std::ffi::OsString> {
        let cluster = self
            .further
            .iter()
            .flat_map(|(_, name, _)| ["--cluster".into(), name.into()]);
        cluster.chain(["--dir".into(), self.home().directory.into()]).collect()
    }

    /// Every cluster of the directory, the first one first.
    pub fn clusters(&self) -> Result<Vec<(Layout, Cluster)>> {
        let home = self.home();
        let mut clusters = vec![(home.clone(), Cluster::load(&home)?)];
        for folder in home.cluster_folders()? {
            clusters.extend(home.load_additional(folder)?);
        }
        Ok(clusters)
    }

    /// The cluster of this name, if it has a folder. Once this process has found it, no other one is read.
    pub fn cluster_named(&self, name: &str) -> Result<Option<(Layout, Cluster)>> {
        // A folder can get another cluster, so this is only where to look first.
        static FOLDERS: Mutex<BTreeMap<String, PathBuf>> = Mutex::new(BTreeMap::new());
        let folders = || FOLDERS.lock().unwrap_or_else(PoisonError::into_inner);
        let home = self.home();
        if name == FIRST_NAME {
            return Ok(Some((home.clone(), Cluster::load(&home)?)));
        }
        let is_named = |(layout, _): &(Layout, Cluster)| layout.name() == name;
        let likely = folders()
            .get(name)
            .filter(|folder| folder.starts_with(home.directory.join(FOLDER)))
            .cloned();
        if let Some(folder) = likely
            && let Some(found) = home.load_additional(folder)?.filter(is_named)
        {
            return Ok(Some(found));
        }
        let all = home.clusters()?;
        *folders() = all
            .iter()
            .map(|(layout, _)| (layout.name().to_owned(), layout.directory.clone()))
            .collect();
        Ok(all.into_iter().find(is_named))
    }

    fn load_additional(&self, folder: PathBuf) -> Result<Option<(Layout, Cluster)>> {
        let plain = Layout::new(folder);
        let Some(cluster) = Cluster::load_if_present(&plain)? else {
            return Ok(None);
        };
        let Some(further) = &cluster.further else {
            fail!(
                InvalidConfiguration,
                "{} names no additional cluster",
                plain.cluster_file().display()
            );
        };
        let layout = self.of_additional(plain.directory, further);
        Ok(Some((
            layout.clone(),
            Cluster {
                layout: Some(layout),
                ..cluster
            },
        )))
    }

    /// The cluster of this name.
    pub fn named(&self, name: &str) -> Result<Layout> {
        if name == FIRST_NAME {
            return Ok(self.home());
        }
        if let Some((layout, _)) = self.cluster_named(name)? {
            return Ok(layout);
        }
        let mut clusters = self.clusters()?;
        clusters.retain(|(_, cluster)| cluster.exists());
        let names: Vec<&str> = clusters.iter().map(|(layout, _)| layout.name()).collect();
        fail!(NotFound, "there is no cluster {name:?}"; "there are: {}", names.join(", "))
    }

    /// Where one more cluster is to live.
    pub fn next_additional(&self, further: &Additional) -> Result<Layout> {
        let taken = self.cluster_folders()?;
        let folders = (1..=CLUSTERS_MAX).map(|number| self.home().directory.join(FOLDER).join(number.to_string()));
        let Some(folder) = folders.into_iter().find(|folder| !taken.contains(folder)) else {
            fail!(LimitExceeded, "the directory has {CLUSTERS_MAX} additional clusters, and cannot have more";
                "`borealis cluster remove NAME` removes one");
        };
        let layout = self.of_additional(folder, further);
        layout
            .check_name()
            .context("the directory has no room for an additional cluster")?;
        Ok(layout)
    }

    fn of_additional(&self, directory: PathBuf, further: &Additional) -> Layout {
        let further = Some((self.home().directory, further.name.clone(), further.key.clone()));
        Layout { directory, further }
    }

    /// The folders of further clusters, by their numbers.
    pub fn cluster_folders(&self) -> Result<Vec<PathBuf>> {
        let folder = self.home().directory.join(FOLDER);
        let entries = match std::fs::read_dir(&folder) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
            entries => entries.with_context(|| format!("list {}", folder.display()))?,
        };
        let mut numbers = Vec::new();
        for entry in entries {
            numbers.extend(entry?.file_name().to_str().and_then(|name| name.parse::<usize>().ok()));
        }
        numbers.sort_unstable();
        Ok(numbers.iter().map(|number| folder.join(number.to_string())).collect())
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use serde_json::json;

    use super::*;

    #[test]
    fn clusters_are_listed_while_one_is_created_and_removed() -> Result<()> {
        let home = Layout::new(std::env::temp_dir().join(format!("borealis-listing-{}", std::process::id())));
        let additional = Additional::unfinished("shop", "key".to_owned(), "an empty cluster");
        let shop = home.of_additional(home.directory().join("clusters/1"), &additional);
        let (present, absent) = (shop.cluster_file(), shop.directory().join("absent"));
        let mut cluster =
            json!({"format_version": 6, "cluster": "", "port": 1, "storage": [], "instances": [], "stopped": []});
        fs::create_dir_all(shop.directory())?;
        fs::write(home.cluster_file(), cluster.to_string())?;
        cluster["further"] = serde_json::to_value(additional)?;
        fs::write(&present, cluster.to_string())?;
        std::thread::scope(|scope| {
            let changes = scope.spawn(|| {
                (0..20_000).try_for_each(|_| fs::rename(&present, &absent).and_then(|()| fs::rename(&absent, &present)))
            });
            while !changes.is_finished() {
                home.clusters()?;
            }
            anyhow::Ok(changes.join().expect("the thread does not panic")?)
        })?;
        assert_eq!(home.clusters()?.len(), 2);
        fs::write(&present, "{")?;
        home.clusters().expect_err("a damaged file is reported");
        Ok(fs::remove_dir_all(home.directory())?)
    }
}
