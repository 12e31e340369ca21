//! The credentials that sign a bucket's requests, and their renewal.
//!
//! Invariants:
//! - A credential service is contacted only if the [`Access`] names it, and only at the address given there.
//! - Credentials that are still valid outlast a failed renewal.

use std::fmt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant, SystemTime};

use http::header::AUTHORIZATION;
use reqwest::Url;
use s3_client::CredentialProvider;
use s3_client::aws::{AmazonS3ConfigKey as Key, AwsCredential, AwsCredentialProvider};
use s3_client::client::{HttpError, HttpRequest, HttpResponse, HttpService};

use crate::access::{Access, Account, CredentialSource, Credentials, Route};
use crate::failure::{Failure, element};
use crate::profile::ProfileFile;
use crate::store::{StoreError, Trouble};
use crate::transport::{self, Client};

/// The token file that the library is given. [`RoleService`] adds the real token, because the library would read it with this
/// process's rights, and panics if it ends with a newline.
const EMPTY_FILE: &str = "/dev/null";
const TOKEN_PARAMETER: &str = "WebIdentityToken";
/// How long a request waits for a credential service while it has valid credentials.
const RENEWAL_TIMEOUT: Duration = Duration::from_secs(3);
/// How long such requests then leave a failing credential service alone.
const RENEWAL_PAUSE: Duration = Duration::from_secs(10);
/// How long the last credentials of a file stay in use once it is unreadable. A file does not say when they expire.
const FILE_GRACE_PERIOD: Duration = Duration::from_secs(300);

/// The S3 library's only source of credentials. Without one, it would fall back to the instance metadata service.
pub(crate) struct Keyring {
    source: Source,
    current: Mutex<Option<Current>>,
}

#[derive(Clone)]
struct Current {
    credentials: Arc<AwsCredential>,
    valid_until: SystemTime,
    next_renewal: Instant,
}

/// When the credentials in the last response of a credential service expire. The library does not reveal it.
type Expiration = Arc<Mutex<SystemTime>>;

enum Source {
    Fixed(Credentials),
    File {
        path: PathBuf,
        profile: String,
        read_as: Option<Account>,
    },
    /// The library caches a role's credentials until five minutes before they expire.
    Role {
        provider: AwsCredentialProvider,
        server: String,
        expiration: Expiration,
    },
}

impl Keyring {
    pub(crate) fn new(access: &Access) -> Result<Keyring, StoreError> {
        let source = match (&access.credential_source, &access.credentials) {
            (Some(source), _) => Source::renewable(source, access)?,
            (None, Some(credentials)) => Source::Fixed(credentials.clone()),
            (None, None) => {
                return Err(StoreError::invalid("a bucket needs credentials").with_hint(
                    "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or use --credentials FILE, --profile NAME or --credential-source",
                ));
            }
        };
        Ok(Keyring {
            source,
            current: Mutex::default(),
        })
    }

    /// Brings the credentials up to date. It precedes every request.
    pub(crate) fn renew(&self) -> Result<(), StoreError> {
        let valid = || {
            lock(&self.current)
                .clone()
                .filter(|current| SystemTime::now() < current.valid_until)
        };
        let timeout = match valid() {
            Some(current) if Instant::now() < current.next_renewal => return Ok(()),
            Some(_) => RENEWAL_TIMEOUT,
            None => Duration::MAX,
        };
        let credentials = match self.source.fetch(timeout) {
            Err(_) if valid().is_some() => {
                if let (Source::Role { .. }, Some(current)) = (&self.source, &mut *lock(&self.current)) {
                    current.next_renewal = Instant::now() + RENEWAL_PAUSE;
                }
                return Ok(());
            }
            fetched => fetched?,
        };
        let is_printable = |text: &String| text.bytes().all(|byte| (b' '..=b'~').contains(&byte));
        if !credentials.token.iter().chain([&credentials.key_id]).all(is_printable) {
            return Err(StoreError::invalid(
                "the access key ID or the session token contains a line break or another invalid character",
            ));
        }
        let valid_until = match &self.source {
            Source::Role { expiration, .. } => *lock(expiration),
            Source::Fixed(_) | Source::File { .. } => SystemTime::now() + FILE_GRACE_PERIOD,
        };
        *lock(&self.current) = Some(Current {
            credentials,
            valid_until,
            next_renewal: Instant::now(),
        });
        Ok(())
    }

    pub(crate) fn current(&self) -> Option<Arc<AwsCredential>> {
        Some(lock(&self.current).as_ref()?.credentials.clone())
    }
}

#[async_trait::async_trait]
impl CredentialProvider for Keyring {
    type Credential = AwsCredential;

    async fn get_credential(&self) -> s3_client::Result<Arc<AwsCredential>> {
        Ok(self.current().expect("a renewal precedes the first request"))
    }
}

impl Source {
    fn renewable(source: &CredentialSource, access: &Access) -> Result<Source, StoreError> {
        let read_as = access.read_as;
        // The services of the host itself are never reached through a proxy.
        let mut route = Route {
            proxy: None,
            ..access.route()
        };
        let (endpoint_key, endpoint, token, settings) = match source.clone() {
            CredentialSource::File { path, profile } => return Ok(Source::File { path, profile, read_as }),
            CredentialSource::Instance { endpoint } => (Key::MetadataEndpoint, endpoint, Token::None, Vec::new()),
            CredentialSource::Container {
                endpoint,
                token_file,
                token,
            } => {
                let token = token_file
                    .map(Token::HeaderFile)
                    .or(token.map(Token::Header))
                    .unwrap_or(Token::None);
                let settings = vec![(Key::ContainerAuthorizationTokenFile, EMPTY_FILE.to_owned())];
                (Key::ContainerCredentialsFullUri, endpoint, token, settings)
            }
            CredentialSource::WebIdentity {
                endpoint,
                role,
                session,
                token_file,
            } => {
                route = access.route();
                let settings = vec![
                    (Key::WebIdentityTokenFile, EMPTY_FILE.to_owned()),
                    (Key::RoleArn, role),
                    (Key::RoleSessionName, session),
                ];
                (Key::StsEndpoint, endpoint, Token::ParameterFile(token_file), settings)
            }
        };
        let url = transport::parse_url("the address of the credential service", &endpoint)?;
        let (client, server) = (Client::new(&url, route)?, url.origin().ascii_serialization());
        let endpoint = if url.path() == "/" {
            url.as_str().trim_end_matches('/')
        } else {
            url.as_str()
        };
        let expiration = Arc::new(Mutex::new(SystemTime::UNIX_EPOCH));
        // The library hands out its providers only as part of a bucket's client.
        let builder = transport::library(RoleService {
            client,
            server: server.clone(),
            token,
            read_as,
            expiration: expiration.clone(),
        })
        .with_bucket_name("unused")
        .with_config(endpoint_key, endpoint);
        let builder = settings
            .into_iter()
            .fold(builder, |builder, (key, value)| builder.with_config(key, value));
        let library = builder
            .build()
            .map_err(|error| StoreError::invalid(error.to_string()))?;
        Ok(Source::Role {
            provider: library.credentials().clone(),
            server,
            expiration,
        })
    }

    fn fetch(&self, timeout: Duration) -> Result<Arc<AwsCredential>, StoreError> {
        let Credentials { key, secret, token } = match self {
            Source::Fixed(credentials) => credentials.clone(),
            Source::File { path, profile, read_as } => {
                let file = ProfileFile::parse(&read(path, *read_as)?);
                let credentials = file.profile(profile).and_then(|profile| profile.credentials());
                credentials.map_err(|why| unreadable(path, &why))?
            }
            Source::Role { provider, server, .. } => {
                let provider = provider.clone();
                let fetch = async move {
                    transport::within(timeout, provider.get_credential())
                        .await?
                        .map_err(Failure::from)
                };
                return transport::block_on(fetch).map_err(|failure| {
                    let error = failure.error.during(&format!("obtain credentials from {server}"));
                    error.with_hint("check that the role is assigned, and that the cluster's user can reach that service and read its token")
                });
            }
        };
        Ok(Arc::new(AwsCredential {
            key_id: key,
            secret_key: secret,
            token,
        }))
    }
}

fn read(path: &Path, read_as: Option<Account>) -> Result<Vec<u8>, StoreError> {
    let Some(Account { user, group }) = read_as else {
        return std::fs::read(path).map_err(|error| unreadable(path, &error));
    };
    let output = Command::new("/bin/cat")
        .arg("--")
        .arg(path)
        .env_clear()
        .uid(user)
        .gid(group)
        .output();
    let output = output.map_err(|error| unreadable(path, &error))?;
    match output.status.success() {
        true => Ok(output.stdout),
        false => Err(unreadable(path, &String::from_utf8_lossy(&output.stderr).trim())),
    }
}

/// The failure is transient, because another program may be rewriting the file.
fn unreadable(path: &Path, why: &dyn fmt::Display) -> StoreError {
    StoreError::new(Trouble::Away, format!("read {}: {why}", path.display()))
        .with_hint("the file must contain current credentials, and the cluster's user must be able to read it")
}

/// Connections to the service that issues a role's credentials.
struct RoleService {
    client: Client,
    /// Scheme, host and port.
    server: String,
    token: Token,
    read_as: Option<Account>,
    expiration: Expiration,
}

/// How a request proves its identity to that service.
enum Token {
    None,
    Header(String),
    HeaderFile(PathBuf),
    ParameterFile(PathBuf),
}

impl RoleService {
    fn authorize(&self, request: &mut HttpRequest) -> Result<(), StoreError> {
        let url = Url::parse(&request.uri().to_string())
            .ok()
            .filter(|url| url.origin().ascii_serialization() == self.server);
        let mut url = url.ok_or_else(|| StoreError::invalid("the request is addressed to another server"))?;
        let invalid = || StoreError::invalid("the token is not valid in an HTTP request");
        let read = |path| read(path, self.read_as).map(|token| String::from_utf8_lossy(&token).trim().to_owned());
        request.headers_mut().remove(AUTHORIZATION);
        let header = match &self.token {
            Token::None => return Ok(()),
            Token::Header(token) => token.clone(),
            Token::HeaderFile(path) => read(path)?,
            Token::ParameterFile(path) => {
                let others: Vec<_> = url
                    .query_pairs()
                    .into_owned()
                    .filter(|(name, _)| name != TOKEN_PARAMETER)
                    .collect();
                url.query_pairs_mut()
                    .clear()
                    .extend_pairs(others)
                    .append_pair(TOKEN_PARAMETER, &read(path)?);
                *request.uri_mut() = url.as_str().parse().map_err(|_| invalid())?;
                return Ok(());
            }
        };
        request
            .headers_mut()
            .insert(AUTHORIZATION, header.parse().map_err(|_| invalid())?);
        Ok(())
    }
}

#[async_trait::async_trait]
impl HttpService for RoleService {
    async fn call(&self, mut request: HttpRequest) -> Result<HttpResponse, HttpError> {
        self.authorize(&mut request).map_err(Failure::from)?;
        let is_word_expected = ["/api/token", "/security-credentials/"]
            .iter()
            .any(|end| request.uri().path().ends_with(end));
        let response = self.client.send(request).await?.map(|body| body.trim_ascii().to_vec());
        // The library copies these two responses into its next request, and panics if that makes it invalid.
        let is_plain = |byte: &u8| byte.is_ascii_alphanumeric() || b"+=,.@_-/".contains(byte);
        if is_word_expected && !response.body().iter().all(is_plain) {
            return Err(Failure::from(StoreError::invalid("the response is not that of a metadata service")).into());
        }
        if let Some(expiration) = expiration_in(&String::from_utf8_lossy(response.body())) {
            *lock(&self.expiration) = expiration;
        }
        Ok(response.map(Into::into))
    }
}

/// The token service answers in XML, and the others in JSON.
fn expiration_in(body: &str) -> Option<SystemTime> {
    let json: serde_json::Value = serde_json::from_str(body).unwrap_or_default();
    let text = json["Expiration"].as_str().or(element(body, "Expiration"))?;
    let seconds = text.parse::<jiff::Timestamp>().ok()?.as_second();
    Some(SystemTime::UNIX_EPOCH + Duration::from_secs(seconds.try_into().ok()?))
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl fmt::Debug for Keyring {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Keyring")
    }
}

impl fmt::Debug for RoleService {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("RoleService")
    }
}
