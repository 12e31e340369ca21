//! The log files of the daemons.

use std::io::ErrorKind;

use anyhow::{Context as _, Result};
use cluster_config::hosts::{self, Hosts};
use cluster_config::layout::{Cluster, Layout};
use cluster_config::{daemon, validation};
use control_api::hosts::{FindLog, LogFile};
use control_api::require;

use crate::context::{Context, Query};

impl Query for FindLog {
    fn run(self, context: &Context<'_>) -> Result<LogFile> {
        let is_shared = self.name == "agent" || daemon::serves_all_clusters(&self.name);
        let layout = if is_shared {
            context.home.clone()
        } else {
            context.layout()?
        };
        let cluster = Cluster::load(&layout)?;
        let name = match self.name.as_str() {
            "writer" => validation::writer(&cluster)?.name.clone(),
            _ => self.name,
        };
        let nodes = cluster.storage.iter().map(|node| (&node.name, &node.host));
        let instances = cluster.instances.iter().map(|one| (&one.name, &one.host));
        let backup = cluster
            .writer()
            .filter(|_| name == backup_service::NAME)
            .map(|writer| (&name, &writer.host));
        if let Some((_, host)) = nodes
            .chain(instances)
            .chain(backup)
            .find(|(daemon, _)| **daemon == name)
        {
            require!(hosts::is_local(Hosts::load(&layout)?.as_ref(), host), NotFound,
                "the log of {name} is on {}", hosts::name_of(host); "run this command there");
        }
        let path = layout.log_file(&name);
        let exists = !name.contains('/') && path.try_exists().with_context(|| format!("read {}", path.display()))?;
        require!(exists, NotFound, "{name} has no log ({})", path.display();
            "there are logs of {}", names_of_logs(&layout)?.join(", "));
        Ok(LogFile { name, path })
    }
}

fn names_of_logs(layout: &Layout) -> Result<Vec<String>> {
    let folder = layout.directory().join("log");
    let entries = match std::fs::read_dir(&folder) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries.with_context(|| format!("list {}", folder.display()))?,
    };
    let mut names = Vec::new();
    for entry in entries {
        let file = entry?.file_name();
        names.extend(
            file.to_str()
                .and_then(|file| file.strip_suffix(".log"))
                .map(str::to_owned),
        );
    }
    names.sort();
    Ok(names)
}
