//! Which files of a host are shared, and their translation to and from a form that does not depend on the host.
//!
//! Invariant: a name from the store never leads out of the cluster's directory, or to a file that belongs to this host alone.

use std::collections::BTreeSet;
use std::fs;
use std::io::ErrorKind;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use cluster_records::files::{make_folder, remove_file};
use cluster_records::layout::{ADMINISTRATOR, Cluster, Layout};
use cluster_records::network::{self, Network};
use cluster_records::place::Place;
use compute_postgresql::config::CERTIFICATES_FOLDER;
use serde_json::{Map, Value, json};

use super::record::CONTENTS_BYTES_MAX;
use crate::engines;
use crate::settings_bundle::{Purpose, is_free};

/// The name of a backup's settings. Their shared form is the JSON value alone, without the identity of the directory.
pub const BACKUP_SETTINGS: &str = "secrets/backup.json";
/// The name of the tokens by which a cluster recognizes its backup repositories, which have the same form.
pub const BACKUP_TOKENS: &str = "secrets/backup-tokens.json";
/// The name of the administrator's password.
pub const PASSWORD: &str = "secrets/password";
/// The name of the schedule by which that is rotated.
pub const PASSWORD_ROTATION: &str = "secrets/password-rotation.json";
/// The name of the password that a reset is applying.
pub const PENDING_PASSWORD: &str = "secrets/password.pending";
/// The name of the models, functions and buckets that SQL may use, with their credentials.
pub const INTEGRATIONS: &str = "secrets/integrations.json";
/// The files that the secondaries of a global database get from its primary.
pub const CREDENTIALS: [&str; 3] = [ADMINISTRATOR, PASSWORD, PASSWORD_ROTATION];
/// Takes the place of a cluster's id for the files that belong to no cluster.
pub(super) const HOSTS_SCOPE: &str = "hosts";
pub(super) const RESTORE_PREFIX: &str = "secrets/restore-";

const PROXY: &str = "config/proxy.json";
const CLUSTER_FILES: [&str; 9] = [
    PROXY,
    compute_mysql::rsa_keys::FILE,
    INTEGRATIONS,
    ADMINISTRATOR,
    PASSWORD,
    PASSWORD_ROTATION,
    PENDING_PASSWORD,
    BACKUP_SETTINGS,
    BACKUP_TOKENS,
];
const HOSTS_FILES: [&str; 3] = ["config/agent.json", "config/control.json", network::FILE];
/// The other fields of the network settings describe one host.
const NETWORK_FIELDS: [&str; 4] = ["allow", "endpoint_domain", "endpoint_name", "require_tls"];
/// Each host has its own server certificate.
const OWN_CERTIFICATES: [&str; 4] = ["ca.crt", "ca.key", "server.crt", "server.key"];
/// Stands for the cluster's directory in absolute paths, because it differs between hosts.
const DIRECTORY_MARK: &[u8] = b"${BOREALIS_CLUSTER_DIRECTORY}/";

/// One set of shared files on this host.
pub(super) struct LocalFiles<'a> {
    pub(super) layout: &'a Layout,
    /// `None` for the files that belong to no cluster.
    pub(super) cluster: Option<&'a Cluster>,
    is_first_host: bool,
}

/// The name of an instance's file ends with the instance's id, because a later instance may have the same name.
pub(super) fn is_of_instance(name: &str) -> bool {
    name.starts_with("config/") && name.contains('#')
}

/// Where the file is, relative to the cluster's directory.
pub(super) fn path_of(name: &str) -> &str {
    name.split_once('#')
        .filter(|_| is_of_instance(name))
        .map_or(name, |(path, _)| path)
}

/// Whether a host may have a default in this file before it has received the real content.
pub(super) fn may_be_default(name: &str) -> bool {
    name.starts_with("config/") || name == PASSWORD
}

impl<'a> LocalFiles<'a> {
    pub(super) fn of_hosts(layout: &'a Layout, is_first_host: bool) -> LocalFiles<'a> {
        LocalFiles {
            layout,
            cluster: None,
            is_first_host,
        }
    }

    pub(super) fn of_cluster(layout: &'a Layout, cluster: &'a Cluster) -> LocalFiles<'a> {
        LocalFiles {
            layout,
            cluster: Some(cluster),
            is_first_host: false,
        }
    }

    pub(super) fn scope(&self) -> &str {
        self.cluster.map_or(HOSTS_SCOPE, |cluster| &cluster.identity.id)
    }

    /// The file with the versions that were last synchronized.
    pub(super) fn state_file(&self) -> PathBuf {
        self.layout
            .config_file(self.cluster.map_or("synchronized-hosts", |_| "synchronized"))
    }

    /// For a host that has never synchronized: whether the files were created here.
    pub(super) fn is_origin(&self) -> Result<bool> {
        let mut has_instance = false;
        for name in self.instance_names() {
            has_instance |= self.path(&name).try_exists()?;
        }
        Ok(self.is_first_host || (has_instance && self.path(PASSWORD).try_exists()?))
    }

    /// The files that this host may have. References that it cannot follow are added to `problems`.
    pub(super) fn names(&self, problems: &mut Vec<String>) -> Result<BTreeSet<String>> {
        let Some(cluster) = self.cluster else {
            let secrets = list(&self.path("secrets"))?
                .into_iter()
                .map(|name| format!("secrets/{name}"));
            return Ok(secrets.chain(HOSTS_FILES.map(str::to_owned)).collect());
        };
        let fixed = engines::own_files(cluster.engine)
            .chain(CLUSTER_FILES)
            .map(str::to_owned);
        let mut names = BTreeSet::from_iter(fixed.chain(self.instance_names()));
        match engines::of(cluster.engine).settings_files(self.layout, Purpose::Clone) {
            Ok(bundle) => {
                names.extend(bundle.names().filter_map(Path::to_str).map(str::to_owned));
                let missing = bundle.omitted.keys().filter(|path| !path.exists());
                problems
                    .extend(missing.map(|path| format!("{} is missing, but the settings refer to it", path.display())));
            }
            Err(error) => problems.push(format!("the settings cannot be read: {error:#}")),
        }
        Ok(names)
    }

    /// Whether a file of this name belongs to the set.
    pub(super) fn shares(&self, name: &str) -> bool {
        let Some(cluster) = self.cluster else {
            let number = name
                .strip_prefix(RESTORE_PREFIX)
                .and_then(|rest| rest.strip_suffix(".json"));
            return HOSTS_FILES.contains(&name) || number.is_some_and(|number| u64::from_str_radix(number, 16).is_ok());
        };
        if let Ok(inner) = Path::new(name).strip_prefix(CERTIFICATES_FOLDER) {
            return is_free(inner) && !OWN_CERTIFICATES.iter().any(|own| inner == Path::new(own));
        }
        is_free(Path::new(name))
            || engines::own_files(cluster.engine)
                .chain(CLUSTER_FILES)
                .any(|own| own == name)
            || self.instance_names().any(|own| own == name)
    }

    /// Whether no host can do without the file, so that a missing one is restored instead of being deleted everywhere.
    pub(super) fn is_required(&self, name: &str) -> bool {
        let mut first = self
            .cluster
            .iter()
            .flat_map(|cluster| engines::of(cluster.engine).first_files());
        [PASSWORD, PROXY].contains(&name) || is_of_instance(name) || first.any(|(file, _)| *file == name)
    }

    /// The shared form of a file. No error quotes its content.
    pub(super) fn read(&self, name: &str) -> Result<Option<Vec<u8>>> {
        if name == network::FILE {
            let mut fields = self.network_fields()?;
            fields.retain(|field, _| NETWORK_FIELDS.contains(&field.as_str()));
            return Ok(Some(serde_json::to_vec(&fields)?));
        }
        let path = self.path(name);
        let file = match fs::metadata(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            file => file?,
        };
        ensure!(file.is_file(), "it is not a regular file");
        ensure!(file.len() <= CONTENTS_BYTES_MAX as u64, "it is too large");
        let bytes = fs::read(&path)?;
        if [BACKUP_SETTINGS, BACKUP_TOKENS].contains(&name) {
            let placed = Value::Object(parse(&bytes)?);
            let place: Place = serde_json::from_value(placed["place"].clone())?;
            let is_own = place.is_same_file(&Place::of(self.layout.directory())?);
            ensure!(
                is_own || name == BACKUP_TOKENS,
                "it belongs to the directory of which this one is a copy"
            );
            return Ok(is_own.then(|| placed["value"].to_string().into_bytes()));
        }
        if name.starts_with("config/") && path_of(name).ends_with(".json") {
            parse(&bytes)?;
        }
        Ok(Some(match name.starts_with("secrets/") {
            true => bytes,
            false => to_shared(self.layout, &bytes),
        }))
    }

    /// Writes a file from its shared form, or deletes it.
    pub(super) fn write(&self, name: &str, content: Option<&[u8]>) -> Result<()> {
        let path = self.path(name);
        match (name, content) {
            (network::FILE, content) => self.write_network(content.unwrap_or(b"{}")),
            (_, None) => {
                remove_file(&path)?;
                Ok(fs::File::open(path.with_file_name(""))?.sync_all()?)
            }
            (BACKUP_SETTINGS | BACKUP_TOKENS, Some(bytes)) => {
                let placed = json!({"place": Place::of(self.layout.directory())?, "value": parse(bytes)?});
                write_private(&path, &serde_json::to_vec_pretty(&placed)?)
            }
            (_, Some(bytes)) if name.starts_with("secrets/") => write_private(&path, bytes),
            (_, Some(bytes)) => write_private(&path, &to_local(self.layout, bytes)),
        }
    }

    /// What [`LocalFiles::read`] returns for a file that was just written. A file that operators edit is not read again, because an
    /// edit in between would pass for the downloaded version and never be published.
    pub(super) fn as_written(&self, name: &str, content: Option<&[u8]>) -> Result<Option<Vec<u8>>> {
        match name == network::FILE || name.starts_with("secrets/") {
            true => self.read(name),
            false => Ok(content.map(|bytes| to_shared(self.layout, &to_local(self.layout, bytes)))),
        }
    }

    /// Keeps the content that has lost against the version with this number.
    pub(super) fn keep_conflict(&self, name: &str, number: u64, content: &[u8]) -> Result<()> {
        let copy = format!("{}.{number}", path_of(name).replace('/', "-"));
        let content = to_local(self.layout, content);
        write_private(&self.conflicts_folder().join(copy), &content)
    }

    /// One sentence for each such copy. Those of the top directory are reported with the files that belong to no cluster.
    pub(super) fn conflicts(&self) -> Result<Vec<String>> {
        if self.layout.is_home() && self.cluster.is_some() {
            return Ok(Vec::new());
        }
        let folder = self.conflicts_folder();
        let describe = |copy| {
            let path = folder.join(copy);
            format!(
                "{} has a change that conflicts with another host's and is not in effect; merge it and delete that file",
                path.display()
            )
        };
        Ok(list(&folder)?.into_iter().map(describe).collect())
    }

    fn conflicts_folder(&self) -> PathBuf {
        self.path("config/conflicts")
    }

    fn path(&self, name: &str) -> PathBuf {
        self.layout.directory().join(path_of(name))
    }

    fn instance_names(&self) -> impl Iterator<Item = String> {
        let instances = self.cluster.iter().flat_map(|cluster| &cluster.instances);
        instances
            .filter(|one| !one.retired)
            .map(|one| format!("config/{}.json#{}", one.name, one.identity.id))
    }

    fn network_fields(&self) -> Result<Map<String, Value>> {
        parse(&serde_json::to_vec(&Network::load_for_next_start(
            self.layout.directory(),
        )?)?)
    }

    /// The network settings in effect change only when a host starts.
    fn write_network(&self, shared: &[u8]) -> Result<()> {
        let (mut fields, shared) = (self.network_fields()?, parse(shared)?);
        fields.retain(|field, _| !NETWORK_FIELDS.contains(&field.as_str()));
        fields.extend(
            shared
                .into_iter()
                .filter(|(field, _)| NETWORK_FIELDS.contains(&field.as_str())),
        );
        let (next, pending) = (
            serde_json::from_value::<Network>(fields.into())?,
            self.path(network::PENDING_FILE),
        );
        match next == self.layout.network()? {
            true => remove_file(&pending),
            false => write_private(&pending, &serde_json::to_vec_pretty(&next)?),
        }
    }
}

/// Replaces a file that only its owner and its server may read. If the operator has made it a link, the link stays.
pub(super) fn write_private(path: &Path, bytes: &[u8]) -> Result<()> {
    path.parent().map_or(Ok(()), make_folder)?;
    let target = if path.is_symlink() {
        fs::canonicalize(path)
    } else {
        Ok(path.to_owned())
    };
    let written = target.and_then(|target| io::replace_file(&target, bytes, io::Access::SameAcl));
    written.with_context(|| format!("write {}", path.display()))
}

/// The parser's message may quote a secret.
fn parse(bytes: &[u8]) -> Result<Map<String, Value>> {
    serde_json::from_slice(bytes).ok().context("it is not a JSON object")
}

fn list(folder: &Path) -> Result<BTreeSet<String>> {
    let entries = match fs::read_dir(folder) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(BTreeSet::new()),
        entries => entries.with_context(|| format!("list {}", folder.display()))?,
    };
    entries
        .map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned()))
        .collect()
}

/// The shared form of a settings file of this host.
pub(super) fn to_shared(layout: &Layout, text: &[u8]) -> Vec<u8> {
    replace_paths(text, layout.directory().join("").as_os_str().as_bytes(), DIRECTORY_MARK)
}

/// The reverse of [`to_shared`].
pub(super) fn to_local(layout: &Layout, text: &[u8]) -> Vec<u8> {
    replace_paths(text, DIRECTORY_MARK, layout.directory().join("").as_os_str().as_bytes())
}

/// Replaces `from` wherever a path can begin.
fn replace_paths(mut text: &[u8], from: &[u8], to: &[u8]) -> Vec<u8> {
    let mut replaced = Vec::with_capacity(text.len());
    while let Some((byte, rest)) = text.split_first() {
        replaced.push(*byte);
        text = rest;
        if matches!(byte, b' ' | b'\t' | b'\'' | b'"' | b'=' | b'@' | b':')
            && let Some(rest) = text.strip_prefix(from)
        {
            replaced.extend_from_slice(to);
            text = rest;
        }
    }
    replaced
}
