//! The token of `aws rds generate-db-auth-token`, which is a presigned URL without its scheme.

use std::borrow::Cow;
use std::collections::BTreeMap;

use jiff::{SignedDuration, Timestamp};
use percent_encoding::percent_decode_str;

use crate::signature::{ALGORITHM, Request, Scope};

/// How long a token is valid, as on AWS.
pub const LIFETIME_MAX: SignedDuration = SignedDuration::from_mins(15);
/// How far the clock of a token's signer may be ahead of the verifier's.
pub const CLOCK_SKEW_MAX: SignedDuration = SignedDuration::from_mins(1);

const SERVICE: &str = "rds-db";
const SIGNATURE: &str = "X-Amz-Signature";

/// Why a token is not valid. No message quotes the token.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum TokenError {
    /// It may be an ordinary password.
    #[error("the password is not a token")]
    Malformed,
    /// It was altered, or signed with another secret.
    #[error("the signature of the token does not match")]
    WrongSignature,
    /// Its own lifetime or [`LIFETIME_MAX`] has passed.
    #[error("the token has expired")]
    Expired,
    /// It is dated more than [`CLOCK_SKEW_MAX`] ahead.
    #[error("the token is from the future")]
    FromTheFuture,
}

/// What a valid token was generated for.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Target {
    /// The host name in lower case, or the IP address without brackets.
    pub host: String,
    /// The port.
    pub port: u16,
    /// The database user.
    pub user: String,
}

/// A well-formed token whose signature has not been verified. It is not `Debug`, because it is a password.
pub struct UncheckedToken<'a> {
    target: Target,
    authority: &'a str,
    signed_query: String,
    credential: Cow<'a, str>,
    time: Cow<'a, str>,
    lifetime: SignedDuration,
    signature: Cow<'a, str>,
}

impl<'a> UncheckedToken<'a> {
    /// Parses a token. The order of its parameters differs between SDKs, and some omit the slash before them.
    pub fn parse(text: &'a str) -> Option<UncheckedToken<'a>> {
        let (location, query) = text.split_once('?')?;
        let authority = location.strip_suffix('/').unwrap_or(location);
        let (host, port) = authority.rsplit_once(':')?;
        let host = match host.strip_prefix('[') {
            Some(address) => address.strip_suffix(']')?,
            None if host.contains(':') => return None,
            None => host,
        };
        let (mut parameters, mut signed) = (BTreeMap::new(), Vec::new());
        for pair in query.split('&') {
            let (name, value) = pair.split_once('=')?;
            let value = percent_decode_str(value).decode_utf8().ok()?;
            // The signature does not cover the order, so a name that occurs twice, in any spelling, would be ambiguous.
            if name.contains('%') || parameters.insert(name, value).is_some() {
                return None;
            }
            signed.extend((name != SIGNATURE).then_some(pair));
        }
        let mut take = |name: &str| parameters.remove(name);
        if take("Action")? != "connect"
            || take("X-Amz-Algorithm")? != ALGORITHM
            || take("X-Amz-SignedHeaders")? != "host"
        {
            return None;
        }
        Some(UncheckedToken {
            target: Target {
                host: host.to_ascii_lowercase(),
                port: port.parse().ok()?,
                user: take("DBUser")?.into_owned(),
            },
            authority,
            signed_query: signed.join("&"),
            credential: take("X-Amz-Credential")?,
            time: take("X-Amz-Date")?,
            lifetime: SignedDuration::from_secs(take("X-Amz-Expires")?.parse::<u32>().ok()?.into()),
            signature: take(SIGNATURE)?,
        })
    }

    /// The ID of the access key that it claims to be signed with.
    pub fn key_id(&self) -> &str {
        self.credential.split('/').next().unwrap_or_default()
    }

    /// Checks the signature against that key's secret, and then the time. Any region is accepted.
    pub fn verify(self, secret: &str, now: Timestamp) -> Result<Target, TokenError> {
        let credential = Scope::of_credential(&self.credential).filter(|(_, scope)| scope.service == SERVICE);
        let (_, scope) = credential.ok_or(TokenError::Malformed)?;
        let age = now.duration_since(scope.parse_time(&self.time).ok_or(TokenError::Malformed)?);
        let is_signed_for = |host: &str| {
            let request = Request {
                method: "GET",
                path: "/",
                query: &self.signed_query,
                headers: &[("host", host)],
                signed_headers: "host",
                body: &[],
            };
            scope.verify(secret, &self.time, &request, &self.signature)
        };
        // Botocore signs the host in lower case and without the port of HTTPS. Other SDKs may sign it as it was typed.
        let normalized = self.authority.strip_suffix(":443").unwrap_or(self.authority);
        if !is_signed_for(&normalized.to_ascii_lowercase()) && !is_signed_for(self.authority) {
            Err(TokenError::WrongSignature)
        } else if age < -CLOCK_SKEW_MAX {
            Err(TokenError::FromTheFuture)
        } else if self.lifetime.min(LIFETIME_MAX) < age {
            Err(TokenError::Expired)
        } else {
            Ok(self.target)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Botocore 1.45 generated them with the secret `secret`, at the Unix epoch.
    const SAMPLES: &str = include_str!("../samples/botocore-tokens.txt");

    fn sample() -> &'static str {
        SAMPLES.lines().next().expect("there are samples")
    }

    fn verify(text: &str, age_seconds: i64) -> Result<Target, TokenError> {
        let token = UncheckedToken::parse(text).ok_or(TokenError::Malformed)?;
        token.verify("secret", Timestamp::UNIX_EPOCH + SignedDuration::from_secs(age_seconds))
    }

    #[test]
    fn the_tokens_of_botocore_are_valid() {
        let targets = [
            ("db", 5433, "app"),
            ("db.example", 443, "a b+&=%é"),
            ("::1", 3307, "app"),
        ];
        let targets = targets.map(|(host, port, user)| {
            Ok(Target {
                host: host.to_owned(),
                port,
                user: user.to_owned(),
            })
        });
        assert_eq!(Vec::from_iter(SAMPLES.lines().map(|text| verify(text, 0))), targets);
        let reordered = sample().replace("/?Action=connect&DBUser=app", "?DBUser=app&Action=connect");
        assert_eq!(verify(&reordered, 0), targets[0]);
    }

    #[test]
    fn a_token_is_valid_for_fifteen_minutes() {
        let errors = [-61, -60, 900, 901].map(|age| verify(sample(), age).err());
        assert_eq!(
            errors,
            [Some(TokenError::FromTheFuture), None, None, Some(TokenError::Expired)]
        );
    }

    #[test]
    fn an_altered_token_is_refused() {
        let text = sample();
        let mut altered = vec![
            format!("{text}&DBUser=root"),
            format!("{text}&a=b"),
            text.replace(":5433", ":5433:443"),
        ];
        for (at, letter) in text.char_indices() {
            altered.push(text[..at].to_owned());
            altered.push(format!(
                "{}{}{}",
                &text[..at],
                if letter == '1' { '2' } else { '1' },
                &text[at + 1..]
            ));
        }
        for text in altered {
            assert!(verify(&text, 0).is_err(), "{text}");
        }
    }
}
