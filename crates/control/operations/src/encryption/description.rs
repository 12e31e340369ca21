//! Describes a cluster's encryption, including what it does not cover.

use std::time::Duration;

use anyhow::Result;
use cluster_records::hosts::{FIRST_HOST, Hosts};
use cluster_records::layout::Layout;
use control_api::Error;
use control_api::encryption::{DescribeEncryption, Encryption};
use daemon_clients::agent_protocol::AgentRequest;
use daemon_clients::keys::protocol::{HostReport, HostRequest};
use daemon_clients::keys::{self, KeyFile};
use daemon_clients::{broadcast, probe};

use super::progress;
use crate::context::{Context, Query, block_on};

const EXPORT_HINT: &str = "`borealis encryption export-key FILE` saves it";
/// How long an agent may take to describe its keys.
const REPORT_TIMEOUT: Duration = Duration::from_secs(2);
/// `docs/security/encryption.md` says where these are.
const UNENCRYPTED_FILES: [&str; 5] = [
    "server and audit logs",
    "the statements of query statistics",
    "settings",
    "DIR/secrets",
    "TLS keys",
];

impl Query for DescribeEncryption {
    fn run(self, context: &Context<'_>) -> Result<Encryption> {
        detailed(&context.layout()?)
    }
}

/// Everything that is known.
pub(super) fn detailed(layout: &Layout) -> Result<Encryption> {
    let mut encryption = brief(layout)?;
    add_details(layout, &mut encryption);
    Ok(encryption)
}

/// What the key file and the agents know. It does not need the metadata store.
pub(crate) fn brief(layout: &Layout) -> Result<Encryption> {
    let mut encryption = of_keys(layout)?;
    encryption
        .warnings
        .extend(export_warning(layout).map(|warning| format!("{warning}; {EXPORT_HINT}")));
    Ok(encryption)
}

/// It concerns every cluster, because the key also encrypts the secrets of the directory. A user who cannot list those gets none.
pub(crate) fn export_warning(layout: &Layout) -> Option<String> {
    let id = keys::generated::unexported(layout).ok()?.pop()?;
    Some(format!(
        "the master key generated:{id} exists only in the directory, and the encrypted backups would be lost with it"
    ))
}

fn of_keys(layout: &Layout) -> Result<Encryption> {
    let (owner, file) = (keys::owner_of(layout)?, KeyFile::load(layout)?.unwrap_or_default());
    let mut encryption = match file.clusters.get(&owner).map(|record| &record.current) {
        None if file.is_missing => Encryption::default(),
        None => return Ok(Encryption::default()),
        Some(version) => Encryption {
            state: version.state(),
            master_key: Some(version.source().master.to_string()),
            data_key: Some(version.active().to_string()),
            created_at: Some(version.created_at),
            unencrypted: UNENCRYPTED_FILES.map(str::to_owned).into(),
            ..Encryption::default()
        },
    };
    let hosts = Hosts::load(layout)?.map_or(vec![FIRST_HOST.to_owned()], |hosts| hosts.members.into_keys().collect());
    let request = AgentRequest::Keys {
        request: HostRequest::Report { owner },
    };
    // An agent that does not answer appears elsewhere in the status.
    for (host, report) in broadcast::ask_within::<HostReport>(REPORT_TIMEOUT, &layout.home(), &hosts, &request) {
        let place = if hosts.len() == 1 {
            String::new()
        } else {
            format!("{host}: ")
        };
        match report.map(|report| (report.waiting, report.failure)) {
            Ok((Some(why), _)) => drop(encryption.waiting_for.get_or_insert(place + &why.message)),
            Ok((None, Some(why))) => encryption
                .warnings
                .push(format!("{place}the next start would have to wait: {}", why.message)),
            Ok((None, None)) | Err(_) => {}
        }
    }
    Ok(encryption)
}

/// Adds what only the metadata store and the other daemons know, or a warning if they do not answer.
pub(crate) fn add_details(layout: &Layout, encryption: &mut Encryption) {
    let mut add = || {
        if let Some(record) = KeyFile::record_of(layout)? {
            let earlier = backup_service::config::earlier_repositories(layout)?.into_iter();
            encryption
                .warnings
                .extend(earlier.map(|url| format!("the earlier backup repository {url} is not re-encrypted")));
            encryption.parts = progress::parts(layout, &record.current)?;
            encryption.unencrypted_clones = block_on(unencrypted_clones(layout))?;
        }
        anyhow::Ok(())
    };
    if let Err(error) = add() {
        encryption
            .warnings
            .push(format!("the progress is unknown: {}", Error::from(error).message));
    }
}

/// A directory never uses an epoch twice, so volumes that begin with the same one have a common origin.
async fn unencrypted_clones(layout: &Layout) -> Result<Vec<String>> {
    let origin = async |layout: &Layout| {
        let descriptor = probe::descriptor(&layout.control()).await?;
        anyhow::Ok(descriptor.and_then(|descriptor| Some(descriptor.timelines.first()?.epoch)))
    };
    let (file, own, mut names) = (
        KeyFile::load(layout)?.unwrap_or_default(),
        origin(layout).await?,
        Vec::new(),
    );
    for (owner, other) in keys::owners(layout)? {
        if own.is_some() && !file.clusters.contains_key(&owner) && origin(&other).await? == own {
            names.push(other.name().to_owned());
        }
    }
    Ok(names)
}
