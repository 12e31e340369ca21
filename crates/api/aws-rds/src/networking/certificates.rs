//! Describes the directory's certificate authority.

use anyhow::{Context, Result};
use api_service::{Action, Call, listing, refuse};
use cluster_config::setup::certificates;
use jiff::Timestamp;
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use serde_json::{Value, json};

pub(crate) const ACTIONS: &[Action] = &[Action::read(
    "DescribeCertificates",
    describe,
    "CertificateIdentifier MaxRecords Marker",
)
.differs("The only authority is `borealis-ca`, whose certificate is `DIR/tls/ca.crt`.")];

pub(crate) const IDENTIFIER: &str = "borealis-ca";
/// An instance accepts these names of AWS's authorities, and keeps its certificate.
pub(crate) const OF_AWS: [&str; 4] = [
    "rds-ca-2019",
    "rds-ca-ecc384-g1",
    "rds-ca-rsa2048-g1",
    "rds-ca-rsa4096-g1",
];

/// The DER tag of a certificate's optional version.
const VERSION: u8 = 0xa0;
/// The DER tag of a time whose year has two digits.
const UTC_TIME: u8 = 0x17;

/// Refuses any other authority than the directory's.
pub(crate) fn check(identifier: Option<&str>) -> Result<()> {
    match identifier {
        None | Some("" | IDENTIFIER) => Ok(()),
        Some(other) => refuse!(
            "CertificateNotFound",
            "Certificate {other} not found. The only authority is {IDENTIFIER}."
        ),
    }
}

fn describe(call: &Call<'_>) -> Result<Value> {
    check(call.input.text("CertificateIdentifier"))?;
    let mut all = Vec::new();
    if let Some(der) = certificates::read_authority(call.host.home.directory())? {
        let (from, until) = validity(&der).context("tls/ca.crt is not an X.509 certificate")?;
        let hash = digest(&SHA1_FOR_LEGACY_USE_ONLY, &der);
        all.push(json!({
            "CertificateIdentifier": IDENTIFIER, "CertificateType": "CA", "CustomerOverride": false,
            "CertificateArn": format!("arn:aws:rds:{}::cert:{IDENTIFIER}", call.host.account.region),
            "Thumbprint": String::from_iter(hash.as_ref().iter().map(|byte| format!("{byte:02x}"))),
            "ValidFrom": from.to_string(), "ValidTill": until.to_string(),
        }));
    }
    let (all, _) = listing::page(call.input, all, |_| IDENTIFIER.to_owned())?;
    Ok(json!({"Certificates": all, "DefaultCertificateForNewLaunches": IDENTIFIER}))
}

/// The validity follows the serial number, the signature algorithm and the issuer (RFC 5280, section 4.1).
fn validity(certificate: &[u8]) -> Option<(Timestamp, Timestamp)> {
    let (_, signed) = elements(elements(certificate).next()?.1).next()?;
    let (_, validity) = elements(signed).filter(|(tag, _)| *tag != VERSION).nth(3)?;
    let mut times = elements(validity).map_while(|(tag, text)| {
        let text = str::from_utf8(text).ok()?;
        let century = match tag {
            UTC_TIME if text < "50" => "20",
            UTC_TIME => "19",
            _ => "",
        };
        Timestamp::strptime("%Y%m%d%H%M%SZ%z", format!("{century}{text}+0000")).ok()
    });
    times.next().zip(times.next())
}

/// The tags and contents of consecutive DER elements.
fn elements(mut bytes: &[u8]) -> impl Iterator<Item = (u8, &[u8])> {
    std::iter::from_fn(move || {
        let (tag, length, rest) = match *bytes {
            [tag, length @ ..=0x7f, ref rest @ ..] | [tag, 0x81, length, ref rest @ ..] => (tag, length.into(), rest),
            [tag, 0x82, high, low, ref rest @ ..] => (tag, u16::from_be_bytes([high, low]), rest),
            _ => return None,
        };
        let (content, rest) = rest.split_at_checked(usize::from(length))?;
        bytes = rest;
        Some((tag, content))
    })
}
