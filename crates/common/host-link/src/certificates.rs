//! The hosts' certificate authority, and the keys and certificates of one host.
//!
//! Invariant: the private key of a role is generated on its host, and is written only to that host's disk.

use std::collections::BTreeMap;
use std::fmt;
use std::io::{Error, Result};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose,
    PKCS_ECDSA_P256_SHA256, PublicKeyData, SignatureAlgorithm,
};
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::identity::{Role, dns_name};

const DAY_SECONDS: u64 = 24 * 60 * 60;
const VALIDITY: Duration = Duration::from_secs(90 * DAY_SECONDS);
const RENEWAL_AGE: Duration = Duration::from_secs(30 * DAY_SECONDS);
/// A certificate is valid from this long before it was issued, so that hosts whose clocks are behind accept it.
const BACKDATING: Duration = Duration::from_secs(DAY_SECONDS);
/// The keys of one request. A later release may have more roles than this one.
const KEYS_MAX: usize = 32;
pub(crate) const TRUSTED_FILE: &str = "trusted.pem";

/// A certificate authority with its private key. It does not expire.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Authority {
    cluster: String,
    certificate: String,
    key: String,
}

/// A new private key for each role.
pub struct Keys(Vec<(Role, KeyPair)>);

/// The public halves of [`Keys`], by the name of their role.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct PublicKeys(BTreeMap<String, PublicKey>);

/// An uncompressed point on the curve P-256.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct PublicKey(Vec<u8>);

/// The certificates of one host, and those of the authorities that it trusts. They contain no secret.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Certificates {
    chains: BTreeMap<String, String>,
    trusted: String,
}

impl Authority {
    /// Creates an authority for the hosts that share this cluster ID.
    pub fn generate(cluster: &str) -> Result<Authority> {
        let key = generate_key()?;
        let certificate = authority_parameters(&key).self_signed(&key).map_err(Error::other)?;
        Ok(Authority {
            cluster: cluster.to_owned(),
            certificate: certificate.pem(),
            key: key.serialize_pem(),
        })
    }

    /// Creates another authority for the same cluster.
    pub fn successor(&self) -> Result<Authority> {
        Authority::generate(&self.cluster)
    }

    /// Its certificate in PEM format, for other regions to trust.
    pub fn certificate(&self) -> &str {
        &self.certificate
    }

    /// The SHA-256 hash of its certificate, as 64 hexadecimal digits.
    pub fn fingerprint(&self) -> Result<String> {
        let certificate = CertificateDer::from_pem_slice(self.certificate.as_bytes()).map_err(Error::other)?;
        Ok(fingerprint(&certificate))
    }

    /// Signs the keys of a host.
    pub fn issue(&self, host: &str, keys: &PublicKeys, now: SystemTime) -> Result<Certificates> {
        let is_label = |role: &String| role.bytes().all(|letter| letter.is_ascii_lowercase());
        if KEYS_MAX < keys.0.len() || !keys.0.keys().all(is_label) {
            return Err(Error::other("the request for certificates has invalid roles"));
        }
        let key = KeyPair::from_pem(&self.key).map_err(Error::other)?;
        let issuer = Issuer::new(authority_parameters(&key), key);
        let since_epoch = now.duration_since(SystemTime::UNIX_EPOCH).map_err(Error::other)?;
        let now = rcgen::date_time_ymd(1970, 1, 1) + since_epoch;
        let mut chains = BTreeMap::new();
        for (role, key) in &keys.0 {
            let mut parameters = CertificateParams::new([dns_name(&self.cluster, host, role)]).map_err(Error::other)?;
            parameters
                .distinguished_name
                .push(DnType::CommonName, format!("{host} {role}"));
            (parameters.not_before, parameters.not_after) = (now - BACKDATING, now + VALIDITY);
            parameters.key_usages = vec![KeyUsagePurpose::DigitalSignature];
            parameters.extended_key_usages =
                vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
            let certificate = parameters.signed_by(key, &issuer).map_err(Error::other)?;
            // A joining host knows only the hash of the authority's certificate, so the chain includes it.
            chains.insert(role.clone(), certificate.pem() + &self.certificate);
        }
        Ok(Certificates {
            chains,
            trusted: self.certificate.clone(),
        })
    }
}

impl fmt::Debug for Authority {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("Authority")
    }
}

impl Certificates {
    /// Makes the host trust a second authority, during a rotation.
    pub fn trust(&mut self, authority: &Authority) {
        self.trusted += &authority.certificate;
    }
}

impl Keys {
    /// Generates the keys in memory.
    pub fn generate() -> Result<Keys> {
        let keys = Role::ALL.into_iter().map(|role| Ok((role, generate_key()?)));
        keys.collect::<Result<_>>().map(Keys)
    }

    /// The keys for an authority to sign.
    pub fn public(&self) -> PublicKeys {
        let public = |(role, key): &(Role, KeyPair)| (role.to_string(), PublicKey(key.public_key_raw().to_vec()));
        PublicKeys(self.0.iter().map(public).collect())
    }

    /// Replaces the host's files. A key and its certificate share a file, so a daemon never reads a mismatched pair.
    pub fn install(&self, folder: &Path, certificates: &Certificates) -> Result<()> {
        let write = |path: &Path, text: &str| io::replace_file(path, text.as_bytes(), io::Access::OwnerOnly);
        std::fs::DirBuilder::new().recursive(true).mode(0o700).create(folder)?;
        write(&folder.join(TRUSTED_FILE), &certificates.trusted)?;
        for (role, key) in &self.0 {
            let chain = certificates.chains.get(&role.to_string());
            let chain = chain.ok_or_else(|| Error::other(format!("no certificate was issued for the role {role}")))?;
            write(&role_file(folder, *role), &(key.serialize_pem() + chain))?;
        }
        Ok(())
    }

    /// Whether all files that [`Keys::install`] writes exist.
    pub fn are_installed(folder: &Path) -> bool {
        folder.join(TRUSTED_FILE).exists() && Role::ALL.iter().all(|role| role_file(folder, *role).exists())
    }
}

impl PublicKeyData for PublicKey {
    fn der_bytes(&self) -> &[u8] {
        &self.0
    }

    fn algorithm(&self) -> &'static SignatureAlgorithm {
        &PKCS_ECDSA_P256_SHA256
    }
}

/// Whether certificates are old enough to be renewed, or were issued while the clock was far ahead. Both times are the same host's.
pub fn is_renewal_due(issued_at: SystemTime, now: SystemTime) -> bool {
    match now.duration_since(issued_at) {
        Ok(age) => RENEWAL_AGE <= age,
        Err(ahead) => BACKDATING / 2 <= ahead.duration(),
    }
}

pub(crate) fn role_file(folder: &Path, role: Role) -> PathBuf {
    folder.join(format!("{role}.pem"))
}

pub(crate) fn fingerprint(bytes: &[u8]) -> String {
    Sha256::digest(bytes).iter().map(|byte| format!("{byte:02x}")).collect()
}

fn generate_key() -> Result<KeyPair> {
    KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map_err(Error::other)
}

/// The name follows from the key, so that no two authorities share one.
fn authority_parameters(key: &KeyPair) -> CertificateParams {
    let mut parameters = CertificateParams::default();
    let name = format!("Borealis hosts {}", &fingerprint(key.public_key_raw())[..16]);
    parameters.distinguished_name.push(DnType::CommonName, name);
    parameters.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    parameters.key_usages = vec![KeyUsagePurpose::KeyCertSign];
    parameters
}
