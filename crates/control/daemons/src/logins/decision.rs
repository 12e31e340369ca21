//! Decides whether an IAM authentication token admits a client. Nothing here reads a clock, a file or the metadata store.

use std::net::IpAddr;

use cluster_records::access_keys::AccessKey;
use control_api::time::Time;
use login_messages::{TOKEN_BYTES_MAX, TokenLogin};
use sigv4::token::{TokenError, UncheckedToken};

/// What the metadata store says about IAM authentication in a cluster.
pub(super) struct Rules {
    pub(super) is_enabled: bool,
    pub(super) keys: Vec<AccessKey>,
}

/// A cluster, and the addresses that its tokens may name.
pub(super) struct Audience {
    pub(super) cluster: String,
    /// The addresses that all clusters share, with the ports that are the cluster's alone.
    pub(super) shared: Addresses,
    /// The addresses that are the cluster's alone, with ports that other clusters may have too.
    pub(super) own: Addresses,
}

/// Each of these hosts with each of these ports.
#[derive(Default)]
pub(super) struct Addresses {
    pub(super) hosts: Vec<String>,
    pub(super) ports: Vec<u16>,
}

/// The reason for the audit log. It quotes a part of a token only after the signature has been verified.
#[derive(Debug, thiserror::Error)]
pub(super) enum Refusal {
    #[error("IAM authentication is off")]
    Disabled,
    #[error("the connection has no TLS")]
    NoTls,
    #[error("the token is longer than {TOKEN_BYTES_MAX} bytes")]
    Oversized,
    #[error("the access key does not exist, or was revoked")]
    UnknownKey,
    #[error(transparent)]
    Invalid(#[from] TokenError),
    #[error("the token is for another user: {0:?}")]
    OtherUser(String),
    #[error("the token is for another host: {0:?}")]
    OtherHost(String),
    #[error("the token is for another port: {0}")]
    OtherPort(u16),
    #[error("the access key may not connect to this cluster")]
    ClusterDenied,
    #[error("the access key may not connect as this user")]
    UserDenied,
}

impl Rules {
    /// The login's token, and the key that it claims to be signed with.
    pub(super) fn identify<'a>(&self, login: &'a TokenLogin) -> Result<(UncheckedToken<'a>, &AccessKey), Refusal> {
        let token = match &login.token {
            _ if !self.is_enabled => return Err(Refusal::Disabled),
            None => return Err(Refusal::NoTls),
            Some(text) if TOKEN_BYTES_MAX < text.len() => return Err(Refusal::Oversized),
            Some(text) => UncheckedToken::parse(text).ok_or(TokenError::Malformed)?,
        };
        let key = self.keys.iter().find(|key| key.id == token.key_id());
        Ok((token, key.ok_or(Refusal::UnknownKey)?))
    }
}

impl Audience {
    /// Checks the token, and then the rights of its key.
    pub(super) fn admit(
        &self,
        token: UncheckedToken<'_>,
        key: &AccessKey,
        user: &str,
        now: Time,
    ) -> Result<(), Refusal> {
        let target = token.verify(&key.secret, now.0)?;
        let has_host = |addresses: &&Addresses| addresses.hosts.iter().any(|host| is_same_host(host, &target.host));
        let named = Vec::from_iter([&self.shared, &self.own].into_iter().filter(has_host));
        if target.user != user {
            Err(Refusal::OtherUser(target.user))
        } else if named.is_empty() {
            Err(Refusal::OtherHost(target.host))
        } else if !named.iter().any(|addresses| addresses.ports.contains(&target.port)) {
            Err(Refusal::OtherPort(target.port))
        } else if !key.limits.permits_cluster(&self.cluster) {
            Err(Refusal::ClusterDenied)
        } else if key.is_read_only || !key.limits.permits_user(user) {
            Err(Refusal::UserDenied)
        } else {
            Ok(())
        }
    }
}

/// An IPv6 address has several spellings.
fn is_same_host(one: &str, other: &str) -> bool {
    one.eq_ignore_ascii_case(other) || one.parse::<IpAddr>().is_ok_and(|address| other.parse() == Ok(address))
}
