//! The environment variables and files that AWS's own tools read.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use control_api::backups::StoreOptions;
use control_api::{error, fail, require};
use object_store::{Access, CredentialSource, Credentials, ProfileFile, Proxy, RoleVariables};

pub(super) const KEY: &str = "AWS_ACCESS_KEY_ID";
pub(super) const SECRET: &str = "AWS_SECRET_ACCESS_KEY";
pub(super) const TOKEN: &str = "AWS_SESSION_TOKEN";

/// The caller's variables and working directory.
pub(super) struct Environment<'a>(pub(super) &'a StoreOptions);

impl Environment<'_> {
    /// A variable that is not blank. It is trimmed, because `.env` files and mounted secrets often add a line end.
    pub(super) fn get(&self, name: &str) -> Option<String> {
        Some(self.0.environment.get(name)?.trim().to_owned()).filter(|value| !value.is_empty())
    }

    pub(super) fn first(&self, names: &[&str]) -> Option<String> {
        names.iter().find_map(|name| self.get(name))
    }

    /// The absolute form of a path: daemons have another working directory. Shells do not expand the `~` of `--option=~/file`.
    pub(super) fn absolute(&self, path: impl AsRef<Path>) -> Result<PathBuf> {
        let path = match (path.as_ref().strip_prefix("~"), self.get("HOME")) {
            (Ok(rest), Some(home)) => Path::new(&home).join(rest),
            _ => path.as_ref().to_owned(),
        };
        let path = match &self.0.working_directory {
            Some(directory) => directory.join(path),
            None => path,
        };
        require!(path.is_absolute(), InvalidArgument, "the path {} is relative, and there is no working directory", path.display();
            "use an absolute path");
        Ok(path.components().collect())
    }

    pub(super) fn credentials(&self) -> Result<Option<Credentials>> {
        match (self.get(KEY), self.get(SECRET)) {
            (Some(key), Some(secret)) => Ok(Some(Credentials {
                key,
                secret,
                token: self.get(TOKEN),
            })),
            (None, None) => Ok(None),
            _ => fail!(InvalidArgument, "only one of {KEY} and {SECRET} is set"; "set both, or neither"),
        }
    }

    pub(super) fn profile(&self) -> Option<String> {
        self.first(&["AWS_PROFILE", "AWS_DEFAULT_PROFILE"])
    }

    pub(super) fn credentials_file(&self) -> Result<PathBuf> {
        self.absolute(
            self.get("AWS_SHARED_CREDENTIALS_FILE")
                .as_deref()
                .unwrap_or("~/.aws/credentials"),
        )
    }

    /// The profiles of the user's `credentials` and `config` files, either of which may be absent.
    pub(super) fn shared_profiles(&self) -> Result<ProfileFile> {
        let read = |path: PathBuf| match std::fs::read(&path) {
            Ok(content) => Ok(ProfileFile::parse(&content)),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(ProfileFile::default()),
            Err(error) => Err(error).with_context(|| format!("look for credentials in {}", path.display())),
        };
        let config = self.absolute(self.get("AWS_CONFIG_FILE").as_deref().unwrap_or("~/.aws/config"))?;
        Ok(read(self.credentials_file()?)?.with_fallback(read(config)?))
    }

    pub(super) fn proxy(&self) -> Option<Proxy> {
        Proxy::of_variables(&|name| self.get(name))
    }

    pub(super) fn instance_role(&self) -> Result<CredentialSource> {
        RoleVariables(&|name| self.get(name)).instance().with_context(|| {
            error!(InvalidArgument, "AWS_EC2_METADATA_DISABLED forbids --credential-source instance";
                "unset it, or use other credentials")
        })
    }

    pub(super) fn container_role(&self) -> Result<CredentialSource> {
        self.complete(RoleVariables(&|name| self.get(name)).container())
    }

    pub(super) fn web_identity(&self, access: &Access) -> Result<CredentialSource> {
        self.complete(RoleVariables(&|name| self.get(name)).web_identity(access))
    }

    /// Reports a missing variable, and makes the path of the token file absolute.
    fn complete(&self, source: Result<CredentialSource, &str>) -> Result<CredentialSource> {
        let mut source = source.map_err(
            |name| error!(InvalidArgument, "this --credential-source needs {name}"; "set that variable for this command"),
        )?;
        if let CredentialSource::Container {
            token_file: Some(path), ..
        }
        | CredentialSource::WebIdentity { token_file: path, .. } = &mut source
        {
            *path = self.absolute(&path)?;
        }
        Ok(source)
    }
}
