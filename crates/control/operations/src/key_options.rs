//! The options with which a request names a master key.

use std::os::unix::fs::MetadataExt;
use std::path::Path;

use anyhow::Result;
use control_api::encryption::MasterKeyOptions;
use daemon_clients::keys::{self, KeySource};
use key_service::MasterKey;

use crate::context::Context;

/// Checks the options of a request, and warns of a secret that would be stolen together with the data.
pub(crate) fn parse(context: &Context<'_>, options: &MasterKeyOptions) -> Result<KeySource> {
    let source = KeySource::parse(context.home, options)?;
    // Neither the file nor the directory has to exist yet.
    let device = |path: &Path| path.ancestors().find_map(|path| Some(path.metadata().ok()?.dev()));
    if let (MasterKey::File(path), _) | (_, Some(path)) = (&source.master, &source.access.credentials)
        && device(path) == device(context.home.directory())
    {
        context.warn(format!(
            "{} is on the same file system as the data, so it protects the backups but not a stolen disk",
            path.display()
        ));
    }
    Ok(source)
}

/// The same, and checks that every host can use the key.
pub(crate) fn verified(context: &Context<'_>, options: Option<&MasterKeyOptions>) -> Result<Option<KeySource>> {
    let source = options.map(|options| parse(context, options)).transpose()?;
    if let Some(source) = &source {
        context.warn_all(keys::check(context.home, source)?);
    }
    Ok(source)
}
