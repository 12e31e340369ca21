//! The precedence among the sources of a bucket's settings: options, stored settings, the environment, a profile.
//!
//! Invariants:
//! - An option takes effect or is refused.
//! - Where the environment and the stored settings disagree, a note reports which of them counts.
//! - A role's credentials are used only after `--credential-source` has asked for them.

use anyhow::{Context, Result};
use control_api::backups::{EncryptionKind, SourceKind, StoreOptions};
use control_api::{error, fail, require};
use object_store::{Access, CredentialSource, Credentials, Encryption, Profile, ProfileFile, Proxy};

use super::environment::{Environment, KEY, SECRET};

const FILE_HINT: &str = "a credentials file has the lines `aws_access_key_id = …` and `aws_secret_access_key = …`; --profile chooses its section";

/// What an operation opens.
pub(super) enum Target {
    /// A bucket for which the cluster has no settings.
    NewBucket,
    /// The cluster's backup, named by its URL. A key in the environment rotates the stored one.
    NamedBackup(Access),
    /// The cluster's backup by default. Only options override its settings.
    DefaultBackup(Access),
    /// A bucket whose credentials SQL supplies. No default key applies.
    KeylessBucket,
    /// A model or a function. Only options name its server and its credentials.
    Service,
    Folder,
    Link,
}

/// The settings, and the notes for the user.
pub(super) fn resolve(options: &StoreOptions, target: &Target) -> Result<(Access, Vec<String>)> {
    let mut resolver = Resolver {
        options,
        environment: &Environment(options),
        target,
        access: Access::default(),
        profile: Profile::default(),
        notes: Vec::new(),
    };
    match target {
        Target::Folder if options.credential_source == Some(SourceKind::Stored) => {
            refuse_options(options, &["--credential-source"], "a folder")?
        }
        Target::Folder => refuse_options(options, &[], "a folder")?,
        Target::Link => {
            refuse_options(options, &["--authorities", "--proxy"], "a link")?;
            resolver.choose_route()?;
        }
        Target::NewBucket => resolver.choose_all(Access {
            checksums: true,
            ..Access::default()
        })?,
        Target::KeylessBucket | Target::Service => resolver.choose_all(Access::default())?,
        Target::NamedBackup(stored) | Target::DefaultBackup(stored) => resolver.choose_all(stored.clone())?,
    }
    Ok((resolver.access, resolver.notes))
}

fn refuse_options(options: &StoreOptions, allowed: &[&str], target: &str) -> Result<()> {
    match options.given().find(|option| !allowed.contains(option)) {
        Some(option) => {
            fail!(InvalidArgument, "{option} does not apply to {target}"; "omit it, or name a bucket as s3://BUCKET/PREFIX")
        }
        None => Ok(()),
    }
}

fn invalid_profile(why: String) -> anyhow::Error {
    error!(InvalidConfiguration, "{why}").into()
}

struct Resolver<'a> {
    options: &'a StoreOptions,
    environment: &'a Environment<'a>,
    target: &'a Target,
    access: Access,
    /// The profile that the credentials came from; empty if they came from elsewhere.
    profile: Profile,
    notes: Vec<String>,
}

impl Resolver<'_> {
    fn choose_all(&mut self, initial: Access) -> Result<()> {
        let (options, environment) = (self.options, self.environment);
        self.access = initial;
        self.choose_key()?;
        self.choose_server()?;
        self.choose_route()?;
        self.choose_encryption()?;
        self.access.checksums = options.checksums.unwrap_or(self.access.checksums);
        // Roles come last, because the address of the token service depends on the region.
        match options.credential_source {
            Some(SourceKind::Instance) => self.use_source(environment.instance_role()?),
            Some(SourceKind::Container) => self.use_source(environment.container_role()?),
            Some(SourceKind::WebIdentity) => self.use_source(environment.web_identity(&self.access)?),
            Some(SourceKind::Environment | SourceKind::File | SourceKind::Stored) | None => {}
        }
        Ok(())
    }

    fn choose_key(&mut self) -> Result<()> {
        let names_file = self.options.credentials.is_some() || self.options.profile.is_some();
        match (self.options.credential_source, names_file) {
            (Some(SourceKind::File), _) | (None, true) => self.read_profile()?,
            (Some(_), true) => {
                fail!(InvalidArgument, "--credentials and --profile conflict with this --credential-source";
                "name one source of credentials")
            }
            (Some(SourceKind::Environment), false) => {
                let key = self.environment.credentials()?;
                self.use_key(key.with_context(
                    || error!(InvalidArgument, "the environment has no credentials"; "set {KEY} and {SECRET}"),
                )?);
            }
            (None, false) if matches!(self.target, Target::NewBucket) => self.find_default_key()?,
            (None, false) if matches!(self.target, Target::NamedBackup(_)) => self.rotate_key()?,
            (_, false) => {}
        }
        Ok(())
    }

    fn find_default_key(&mut self) -> Result<()> {
        let names_profile = self.environment.profile().is_some();
        if let Some(key) = self.environment.credentials()? {
            if names_profile {
                self.note(
                    "the credentials in the environment take precedence over AWS_PROFILE; --profile selects a profile",
                );
            }
            self.use_key(key);
        } else if names_profile
            || self
                .environment
                .shared_profiles()?
                .profile(ProfileFile::DEFAULT)
                .is_ok()
        {
            self.read_profile()?;
        }
        Ok(())
    }

    /// A shell's temporary key must not replace credentials that last: the backup would stop when the session ends.
    fn rotate_key(&mut self) -> Result<()> {
        match self.environment.credentials()? {
            None if self.environment.profile().is_some() => {
                self.note("using the backup's stored credentials; --profile replaces them, AWS_PROFILE does not");
            }
            None => {}
            key if key == self.access.credentials => {}
            Some(key)
                if self.access.credential_source.is_some()
                    || key.token.is_some() && !self.access.has_expiring_key() =>
            {
                self.note("using the backup's stored credentials; --credential-source environment uses those of the environment");
            }
            Some(key) => {
                self.note("using the credentials in the environment in place of the backup's stored ones");
                self.use_key(key);
            }
        }
        Ok(())
    }

    fn read_profile(&mut self) -> Result<()> {
        let (options, environment) = (self.options, self.environment);
        let mut name = options.profile.clone().or_else(|| environment.profile());
        let (path, file) = match &options.credentials {
            Some(path) => {
                let path = environment.absolute(path)?;
                let content = std::fs::read(&path)
                    .map_err(|error| error!(InvalidArgument, "read {}: {error}", path.display(); "{FILE_HINT}"))?;
                let file = ProfileFile::parse(&content);
                if !file.has_sections() && options.profile.is_none() && name.take().is_some() {
                    self.note("the credentials file has no sections, so AWS_PROFILE does not apply");
                }
                (path, file)
            }
            None => (environment.credentials_file()?, environment.shared_profiles()?),
        };
        let profile = name.unwrap_or_else(|| ProfileFile::DEFAULT.to_owned());
        let invalid = |why| error!(InvalidConfiguration, "{}: {why}", path.display(); "{FILE_HINT}");
        self.profile = file.profile(&profile).map_err(invalid)?.clone();
        let key = self.profile.credentials().map_err(invalid)?;
        match options.credential_source {
            Some(SourceKind::File) => self.use_source(CredentialSource::File { path, profile }),
            _ => self.use_key(key),
        }
        Ok(())
    }

    fn use_key(&mut self, key: Credentials) {
        (self.access.credentials, self.access.credential_source) = (Some(key), None);
    }

    fn use_source(&mut self, source: CredentialSource) {
        (self.access.credentials, self.access.credential_source) = (None, Some(source));
        self.access.read_as = None;
    }

    fn choose_server(&mut self) -> Result<()> {
        let options = self.options;
        let endpoint = self.ambient(&["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"])?;
        let endpoint = endpoint.filter(|_| !matches!(self.target, Target::Service));
        self.choose("--endpoint", options.endpoint.clone(), endpoint, |access| {
            &mut access.endpoint
        });
        require!(self.access.endpoint.is_some() || self.profile.get("services") == Ok(None), Unsupported,
            "the profile refers to a services section, which is not supported"; "name the server with --endpoint");
        let region = self.ambient(&["AWS_REGION", "AWS_DEFAULT_REGION"])?;
        self.choose("--region", options.region.clone(), region, |access| &mut access.region);
        let style = self.profile.get("addressing_style").map_err(invalid_profile)?;
        let path_style = style.filter(|style| style != "auto").map(|style| style == "path");
        self.choose("--path-style", options.path_style, path_style, |access| {
            &mut access.path_style
        });
        Ok(())
    }

    fn choose_route(&mut self) -> Result<()> {
        let (options, environment) = (self.options, self.environment);
        let given = options
            .authorities
            .as_ref()
            .map(|path| environment.absolute(path))
            .transpose()?;
        let ambient = self
            .ambient(&["AWS_CA_BUNDLE"])?
            .map(|path| environment.absolute(path))
            .transpose()?;
        if given.is_some()
            && self
                .access
                .endpoint
                .as_ref()
                .is_some_and(|url| url.starts_with("http:"))
        {
            self.note("--authorities does not apply to the endpoint: http:// is not encrypted");
        }
        self.choose("--authorities", given, ambient, |access| &mut access.authorities);
        match options.proxy.as_deref() {
            None => self.choose("--proxy", None, environment.proxy(), |access| &mut access.proxy),
            Some("none" | "off") => self.access.proxy = None,
            Some("environment") => {
                self.access.proxy = Some(environment.proxy().context(
                    error!(InvalidArgument, "the environment names no proxy"; "set HTTPS_PROXY or HTTP_PROXY"),
                )?);
            }
            Some(url) if url.contains('@') => {
                fail!(InvalidArgument, "other users can read a password in --proxy";
                    "set HTTPS_PROXY or HTTP_PROXY, and use --proxy environment")
            }
            Some(url) => self.access.proxy = Some(Proxy::all(url)),
        }
        Ok(())
    }

    fn choose_encryption(&mut self) -> Result<()> {
        self.access.encryption = match (
            self.options.sse,
            self.options.sse_kms_key.clone(),
            self.access.encryption.take(),
        ) {
            (None, None, stored) | (Some(EncryptionKind::Kms), None, stored @ Some(Encryption::Kms { .. })) => stored,
            (None | Some(EncryptionKind::Kms), key, _) => Some(Encryption::Kms { key }),
            (_, Some(_), _) => {
                fail!(InvalidArgument, "--sse-kms-key conflicts with this --sse"; "use --sse kms, or omit the key")
            }
            (Some(EncryptionKind::Aes256), None, _) => Some(Encryption::Aes256),
            (Some(EncryptionKind::None), None, _) => None,
        };
        Ok(())
    }

    /// The first of these variables that is set, or else the profile's setting of such a name.
    fn ambient(&self, variables: &[&str]) -> Result<Option<String>> {
        let of_profile = || variables.iter().find_map(|name| self.profile.get(name).transpose());
        self.environment
            .first(variables)
            .map(Ok)
            .or_else(of_profile)
            .transpose()
            .map_err(invalid_profile)
    }

    fn choose<T: PartialEq>(
        &mut self,
        option: &str,
        given: Option<T>,
        ambient: Option<T>,
        field: fn(&mut Access) -> &mut Option<T>,
    ) {
        let value = field(&mut self.access);
        match self.target {
            _ if given.is_some() => *value = given,
            Target::NamedBackup(_) if ambient.is_some() && ambient != *value => {
                self.note(&format!(
                    "the backup's stored {option} takes precedence over the environment and the profile"
                ));
            }
            Target::NamedBackup(_) | Target::DefaultBackup(_) => {}
            Target::NewBucket | Target::KeylessBucket | Target::Service | Target::Folder | Target::Link => {
                *value = ambient
            }
        }
    }

    fn note(&mut self, text: &str) {
        self.notes.push(text.to_owned());
    }
}
