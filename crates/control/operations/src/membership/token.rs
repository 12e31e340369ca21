//! Join tokens, and their records in the metadata store.
//!
//! Invariants:
//! - The store has only the hash of a token's secret.
//! - Only the host that has issued a token judges its expiry, because the clocks of hosts may differ.

use std::fmt;
use std::str::FromStr;

use control_api::time::Time;
use control_api::{Error, fail, require};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

/// The prefix of the records' keys.
pub(super) const PREFIX: &str = cluster_records::hosts::TOKENS;
pub(super) const SECRET_BYTES: usize = 16;
/// The digits of the cluster's identity that a token repeats.
pub(super) const CLUSTER_DIGITS: usize = 8;
const FINGERPRINT_DIGITS: usize = 64;
pub(super) const INVITE_AGAIN: &str = "`borealis host invite` on a member creates a new token";
pub(crate) const INVITE_REGION_AGAIN: &str =
    "`borealis global invite REGION` in the primary region creates a new token";

/// A token, written `[REGION.]CLUSTER.FINGERPRINT.SECRET`.
pub(crate) struct Token {
    /// The region that it admits. Without one it admits a host.
    pub region: Option<String>,
    /// The beginning of the cluster's identity.
    pub cluster: String,
    /// The hash of the hosts' certificate authority, which is checked before the secret is sent.
    pub fingerprint: String,
    pub secret: String,
}

/// What the store has of a token.
#[derive(Serialize, Deserialize)]
pub(crate) struct TokenRecord {
    pub issuer: String,
    /// By the issuer's clock.
    pub expires_at: Option<Time>,
    pub is_reusable: bool,
    /// The last host or the region that has joined with it.
    pub used_by: Option<String>,
    /// A token with a grant admits a region, and no host.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub grant: Option<RegionGrant>,
}

/// What the token for a region permits.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct RegionGrant {
    pub region: String,
    /// The ID of the global database.
    pub database: String,
}

impl TokenRecord {
    /// Whether the `host`, whose clock shows `now`, may admit another host or a region with this token.
    pub fn check(&self, host: &str, now: Time) -> Result<(), Error> {
        let again = self.grant.as_ref().map_or(INVITE_AGAIN, |_| INVITE_REGION_AGAIN);
        if let Some(user) = self.used_by.as_ref().filter(|_| !self.is_reusable) {
            fail!(PermissionDenied, "the token was already used by {user}"; "{again}");
        }
        if let Some(end) = self.expires_at {
            require!(self.issuer == host, PermissionDenied, "the token is valid only at {}, and this is {host}", self.issuer;
                "use the address that was printed with it");
            require!(now.0 < end.0, PermissionDenied, "the token has expired"; "{again}");
        }
        Ok(())
    }
}

/// The key depends on the certificate authority, so a rotation invalidates every token.
pub(crate) fn key_of(fingerprint: &str, secret: &str) -> String {
    format!("{PREFIX}{}", hash(&format!("{fingerprint}.{secret}")))
}

pub(crate) fn hash(secret: &str) -> String {
    Sha256::digest(secret)
        .iter()
        .map(|byte| format!("{byte:02x}"))
        .collect()
}

impl fmt::Display for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.region.iter().try_for_each(|region| write!(f, "{region}."))?;
        write!(f, "{}.{}.{}", self.cluster, self.fingerprint, self.secret)
    }
}

impl FromStr for Token {
    type Err = Error;

    fn from_str(text: &str) -> Result<Token, Error> {
        let mut parts: Vec<&str> = text.trim().split('.').collect();
        let region = (parts.len() == 4).then(|| parts.remove(0).to_owned());
        let has_lengths =
            parts
                .iter()
                .map(|part| part.len())
                .eq([CLUSTER_DIGITS, FINGERPRINT_DIGITS, 2 * SECRET_BYTES]);
        require!(has_lengths && parts.concat().bytes().all(|byte| byte.is_ascii_hexdigit()), InvalidArgument,
            "the token is malformed"; "copy the whole token from the invitation");
        let [cluster, fingerprint, secret] = [0, 1, 2].map(|at| parts[at].to_owned());
        Ok(Token {
            region,
            cluster,
            fingerprint,
            secret,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_whole_token_is_parsed() {
        let text = [8, 64, 32].map(|count| "a".repeat(count)).join(".");
        assert_eq!(format!("{text}\n").parse::<Token>().unwrap().to_string(), text);
        let of_region: Token = format!("eu.{text}").parse().unwrap();
        assert_eq!(
            (of_region.region.as_deref(), of_region.to_string()),
            (Some("eu"), format!("eu.{text}"))
        );
        for wrong in ["", &text[1..], &text.replace('a', "x"), &format!("{text}.")] {
            assert!(wrong.parse::<Token>().is_err(), "{wrong}");
        }
    }

    #[test]
    fn only_the_issuer_judges_the_expiry() {
        let mut record = TokenRecord {
            issuer: "host-1".to_owned(),
            expires_at: Some(Time::of_micros(10)),
            is_reusable: false,
            used_by: None,
            grant: None,
        };
        let refusal = |host, now| {
            record
                .check(host, Time::of_micros(now))
                .err()
                .map(|error| error.message)
        };
        assert_eq!(refusal("host-1", 9), None);
        assert!(refusal("host-1", 10).unwrap().contains("expired"));
        assert!(refusal("host-2", 9).unwrap().contains("only at host-1"));
        record.expires_at = None;
        assert_eq!(record.check("host-2", Time::now()), Ok(()));
    }
}
