//! Further clusters. Each has a numbered folder in `DIR/clusters` that looks like a cluster's directory, without storage nodes, control
//! process and agent: those of `DIR` serve all. A number keeps the names of its sockets short, whatever the cluster is called.

use std::io::ErrorKind;
use std::path::PathBuf;

use anyhow::{Context, Result, bail};
use metadata_store::Client;
use serde::{Deserialize, Serialize};

use super::{Cluster, Layout};

/// The cluster that a directory is made for.
pub const FIRST_NAME: &str = "main";
/// Further clusters of one directory.
pub const CLUSTERS_MAX: usize = 99;
const FOLDER: &str = "clusters";

/// What only a further cluster has.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Further {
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
}

/// The life of a further cluster.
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

impl Further {
    /// Of a cluster that has no volume yet.
    pub fn unfinished(name: &str, key: String, origin: &str) -> Further {
        Further {
            name: name.to_owned(),
            key,
            stage: Stage::Unfinished,
            origin: origin.to_owned(),
            born_lsn: 0,
            has_old_password: false,
        }
    }
}

impl Cluster {
    /// The first cluster is always ready.
    pub fn stage(&self) -> Stage {
        self.further.as_ref().map_or(Stage::Ready, |further| further.stage)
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

    /// What the control process knows a further cluster by.
    pub fn key(&self) -> Option<String> {
        self.further.as_ref().map(|(.., key)| key.clone())
    }

    /// The control process, for this cluster.
    pub fn control(&self) -> Client {
        Client::new(&self.control_socket()).of_cluster(self.key())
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
            let plain = Layout::new(folder);
            let cluster = match Cluster::load(&plain) {
                Ok(cluster) => cluster,
                // It is being made or removed.
                Err(_) if !plain.cluster_file().exists() => continue,
                Err(error) => return Err(error),
            };
            let Some(further) = &cluster.further else {
                bail!("{} names no further cluster", plain.cluster_file().display());
            };
            let layout = home.of_further(plain.directory, further);
            clusters.push((
                layout.clone(),
                Cluster {
                    layout: Some(layout),
                    ..cluster
                },
            ));
        }
        Ok(clusters)
    }

    /// The cluster of this name.
    pub fn named(&self, name: &str) -> Result<Layout> {
        if name == FIRST_NAME {
            return Ok(self.home());
        }
        let clusters = self.clusters()?;
        let names: Vec<&str> = clusters.iter().map(|(layout, _)| layout.name()).collect();
        match names.iter().position(|known| *known == name) {
            Some(at) => Ok(clusters[at].0.clone()),
            None => bail!("there is no cluster {name:?}\nhint:  there are: {}", names.join(", ")),
        }
    }

    /// Where one more cluster is to live.
    pub fn next_further(&self, further: &Further) -> Result<Layout> {
        let taken = self.cluster_folders()?;
        let folders = (1..=CLUSTERS_MAX).map(|number| self.home().directory.join(FOLDER).join(number.to_string()));
        let Some(folder) = folders.into_iter().find(|folder| !taken.contains(folder)) else {
            bail!(
                "the directory has {CLUSTERS_MAX} further clusters, and cannot have more\nhint:  `borealis cluster remove NAME` removes one"
            );
        };
        let layout = self.of_further(folder, further);
        layout
            .check_name()
            .context("the directory has no room for a further cluster")?;
        Ok(layout)
    }

    fn of_further(&self, directory: PathBuf, further: &Further) -> Layout {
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
