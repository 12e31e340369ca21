//! Generates, exports and relocates master keys, and keeps the default one.

use std::fs::File;
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use anyhow::{Context as _, Result};
use cluster_records::hosts::Hosts;
use cluster_records::identity::random_hex;
use control_api::encryption::{
    DefaultMasterKey, ExportMasterKey, GenerateMasterKey, GeneratedMasterKey, GetDefaultMasterKey, MasterKeyOptions,
    RelocateMasterKey, RelocatedMasterKey, SetDefaultMasterKey,
};
use control_api::{Plan, error, require};
use daemon_clients::agent_protocol::{self, AgentRequest};
use daemon_clients::broadcast;
use daemon_clients::keys::protocol::HostRequest;
use daemon_clients::keys::{self, generated, store};
use key_service::MasterKey;

use crate::context::{Change, Context, Query};
use crate::key_options::{parse, verified};

impl Change for GenerateMasterKey {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        Ok(Plan::new(format!(
            "create the master key {}",
            new_file(context, &self.path)?
        )))
    }

    fn apply(self, context: &Context<'_>) -> Result<GeneratedMasterKey> {
        write_key(context, &self.path, &random_hex(encryption::KEY_BYTES)?)
    }
}

impl Change for ExportMasterKey {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        let (id, copy) = (generated_id(context)?, new_file(context, &self.path)?);
        Ok(Plan::new(format!("copy the master key generated:{id} to {copy}")))
    }

    fn apply(self, context: &Context<'_>) -> Result<GeneratedMasterKey> {
        let (home, id) = (context.home, generated_id(context)?);
        // The agent reads and writes the files, so that root follows no link in a directory of another user.
        let request = HostRequest::ReadGenerated { id: id.clone() };
        let key: generated::GeneratedKey = agent_protocol::ask(home, AgentRequest::Keys { request })?;
        let copy = write_key(context, &self.path, key.text.trim_end())?;
        let (hosts, request) = (Hosts::load(home)?, HostRequest::MarkExported { id });
        agent_protocol::ask::<()>(
            home,
            AgentRequest::Keys {
                request: request.clone(),
            },
        )?;
        let others = hosts.iter().flat_map(Hosts::others).map(|(name, _)| name);
        for (host, answer) in broadcast::ask::<()>(home, others, &AgentRequest::Keys { request }) {
            if let Err(error) = answer {
                context.warn(format!(
                    "{host} keeps warning until the key is exported again: {error:#}"
                ));
            }
        }
        Ok(copy)
    }
}

fn generated_id(context: &Context<'_>) -> Result<String> {
    let id = generated::unexported(context.home)?
        .pop()
        .or(generated::list(context.home)?.pop());
    id.context(error!(NotFound, "this host has no generated master key";
        "Borealis generates one only for StorageEncrypted without a default key; `borealis encryption` shows a cluster's key"))
}

fn write_key(context: &Context<'_>, path: &Path, text: &str) -> Result<GeneratedMasterKey> {
    let master_key = new_file(context, path)?.to_string();
    let owner = rustix::process::geteuid()
        .is_root()
        .then(|| crate::hosts::daemon_user(context.home))
        .transpose()?;
    let write = || {
        let mut file = File::options().write(true).create_new(true).mode(0o400).open(path)?;
        writeln!(file, "{text}")?;
        std::os::unix::fs::fchown(&file, owner, None)?;
        file.sync_all()?;
        File::open(path.parent().unwrap_or(path))?.sync_all()
    };
    write().with_context(|| format!("write {}", path.display()))?;
    Ok(GeneratedMasterKey { master_key })
}

fn new_file(context: &Context<'_>, path: &Path) -> Result<MasterKey> {
    let name = path
        .to_str()
        .context(error!(InvalidArgument, "the name of {} is not UTF-8", path.display()))?;
    require!(path.symlink_metadata().is_err(), AlreadyExists, "{name} exists"; "name a new file; a key is never overwritten");
    require!(path.parent().is_some_and(Path::is_dir), NotFound, "the directory of {name} does not exist"; "create or mount it");
    let options = MasterKeyOptions {
        key: format!("file:{name}"),
        ..MasterKeyOptions::default()
    };
    Ok(parse(context, &options)?.master)
}

impl Change for RelocateMasterKey {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        let RelocatedMasterKey { master_key, clusters } = relocate(context, &self.key)?;
        Ok(Plan::new(format!("use {master_key} for {}", clusters.join(", "))))
    }

    fn apply(self, context: &Context<'_>) -> Result<RelocatedMasterKey> {
        relocate(context, &self.key)
    }
}

fn relocate(context: &Context<'_>, options: &MasterKeyOptions) -> Result<RelocatedMasterKey> {
    let (owners, source) = (keys::owners(context.home)?, parse(context, options)?);
    let (before, warnings) = keys::relocate(context.home, &source, context.is_dry_run)?;
    context.warn_all(warnings);
    let move_default = || {
        let store = context.home.store()?;
        let default = store::default_key(&store)?;
        match before.values().any(|record| Some(record.current.source()) == default) && !context.is_dry_run {
            true => store::set_default_key(&store, Some(&source)),
            false => Ok(()),
        }
    };
    if let Err(error) = move_default() {
        let why = control_api::Error::from(error).message;
        context.note(format!("the default master key, if there is one, is unchanged: {why}"));
    }
    Ok(RelocatedMasterKey {
        master_key: source.master.to_string(),
        clusters: before
            .keys()
            .filter_map(|owner| Some(owners.get(owner)?.name().to_owned()))
            .collect(),
    })
}

impl Query for GetDefaultMasterKey {
    fn run(self, context: &Context<'_>) -> Result<DefaultMasterKey> {
        let default_key = store::default_key(&context.home.store()?)?.map(|source| source.options());
        Ok(DefaultMasterKey { default_key })
    }
}

impl Change for SetDefaultMasterKey {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        Ok(Plan::new(match verified(context, self.key.as_ref())? {
            Some(source) => format!("make {} the default master key", source.master),
            None => "unset the default master key".to_owned(),
        }))
    }

    fn apply(self, context: &Context<'_>) -> Result<DefaultMasterKey> {
        let source = verified(context, self.key.as_ref())?;
        store::set_default_key(&context.home.store()?, source.as_ref())?;
        GetDefaultMasterKey.run(context)
    }
}
