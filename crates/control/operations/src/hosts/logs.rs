//! The log files of the daemons.

use std::io::ErrorKind;

use anyhow::{Context as _, Result};
use cluster_records::hosts::{self, Hosts};
use cluster_records::layout::{Cluster, Layout};
use cluster_records::validation;
use control_api::hosts::{FindLog, ListLogFiles, LogFile, LogFileStatus, LogPortion, ReadLog};
use control_api::{fail, require};
use daemon_clients::daemon;
use daemon_clients::log_files::{self, LogQuery};

use crate::context::{Context, Query};

impl Query for FindLog {
    fn run(self, context: &Context<'_>) -> Result<LogFile> {
        let (layout, name, remote_host) = locate(context, &self.name)?;
        if let Some(host) = remote_host {
            fail!(NotFound, "the log of {name} is on {host}"; "run this command there");
        }
        let path = layout.log_file(&name);
        let exists = !name.contains('/') && path.try_exists().with_context(|| format!("read {}", path.display()))?;
        require!(exists, NotFound, "{name} has no log ({})", path.display();
            "there are logs of {}", names_of_logs(&layout)?.join(", "));
        Ok(LogFile { name, path })
    }
}

impl Query for ListLogFiles {
    fn run(self, context: &Context<'_>) -> Result<Vec<LogFileStatus>> {
        let (layout, name, remote_host) = locate(context, &self.name)?;
        log_files::ask(&layout, remote_host.as_deref(), LogQuery::List(ListLogFiles { name }))
    }
}

impl Query for ReadLog {
    fn run(self, context: &Context<'_>) -> Result<LogPortion> {
        let (layout, name, remote_host) = locate(context, &self.name)?;
        log_files::ask(
            &layout,
            remote_host.as_deref(),
            LogQuery::Read(ReadLog { name, ..self }),
        )
    }
}

/// The cluster whose folder has a daemon's log, the daemon's own name, and its host if that is another one.
fn locate(context: &Context<'_>, name: &str) -> Result<(Layout, String, Option<String>)> {
    let is_shared = name == "agent" || daemon::serves_all_clusters(name);
    let layout = if is_shared {
        context.home.clone()
    } else {
        context.layout()?
    };
    let cluster = Cluster::load(&layout)?;
    let name = match name {
        "writer" => validation::writer(&cluster)?.name.clone(),
        _ => name.to_owned(),
    };
    let nodes = cluster.storage.iter().map(|node| (&node.name, &node.host));
    let instances = cluster.instances.iter().map(|one| (&one.name, &one.host));
    let backup = cluster
        .writer()
        .filter(|_| name == backup_service::NAME)
        .map(|writer| (&name, &writer.host));
    let (found, members) = (
        nodes
            .chain(instances)
            .chain(backup)
            .find(|(daemon, _)| **daemon == name),
        Hosts::load(&layout)?,
    );
    let remote = found.filter(|(_, host)| !hosts::is_local(members.as_ref(), host));
    let remote_host = remote.map(|(_, host)| hosts::name_of(host).to_owned());
    Ok((layout, name, remote_host))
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
