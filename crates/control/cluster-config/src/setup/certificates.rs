//! The cluster's own certificate authority, and the certificate that PostgreSQL shows where nobody names another.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use anyhow::{Context, Result};
use cluster_records::addresses;
use cluster_records::hosts::Hosts;
use cluster_records::identity::random_hex;
use cluster_records::layout::Layout;
use cluster_records::network::{Alias, Network};
use cluster_records::regions::Regions;
use compute_postgresql::config::{CERTIFICATE_FILE, CERTIFICATE_KEY_FILE, CERTIFICATES_FOLDER};
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose,
};
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};
use webpki::EndEntityCert;

use super::{make_folder, write_secret};

/// The certificate of the authority, which clients trust.
pub const AUTHORITY_FILE: &str = "ca.crt";
const AUTHORITY_KEY_FILE: &str = "ca.key";
const FILES: [&str; 4] = [
    AUTHORITY_FILE,
    AUTHORITY_KEY_FILE,
    CERTIFICATE_FILE,
    CERTIFICATE_KEY_FILE,
];
/// The common name of the authority begins with this.
const AUTHORITY_PREFIX: &str = "Borealis CA ";
/// Every server certificate has these names, and the loopback addresses of the endpoints' aliases.
const NAMES: [&str; 3] = ["localhost", "127.0.0.1", "::1"];

/// Makes both in a cluster's directory, unless their folder is there: what stands in that may be a person's own. Gives the path of the
/// authority's certificate, if there is one.
pub fn provide(directory: &Path) -> Result<Option<PathBuf>> {
    let folder = directory.join(CERTIFICATES_FOLDER);
    if !fs::exists(&folder).with_context(|| format!("look for {}", folder.display()))? {
        // No half of it is ever found.
        let next = folder.with_extension("next");
        make(&next)?;
        fs::File::open(&next)
            .and_then(|made| made.sync_all())
            .and_then(|()| fs::rename(&next, &folder))
            .with_context(|| format!("make {}", folder.display()))?;
    }
    Ok(Some(folder.join(AUTHORITY_FILE)).filter(|path| path.exists()))
}

/// The authority's certificate in DER, if there is one.
pub fn read_authority(directory: &Path) -> Result<Option<Vec<u8>>> {
    let path = directory.join(CERTIFICATES_FOLDER).join(AUTHORITY_FILE);
    let read = || CertificateDer::from_pem_file(&path).with_context(|| format!("read {}", path.display()));
    Ok(path.try_exists()?.then(read).transpose()?.map(|der| der.to_vec()))
}

/// The certificates and keys by their file names, for a host that joins. Clients then trust every host with the same authority.
pub fn export(directory: &Path) -> Result<BTreeMap<String, String>> {
    let mut files = BTreeMap::new();
    for name in FILES {
        let path = directory.join(CERTIFICATES_FOLDER).join(name);
        if path.try_exists()? {
            let text = fs::read_to_string(&path).with_context(|| format!("read {}", path.display()))?;
            files.insert(name.to_owned(), text);
        }
    }
    Ok(files)
}

/// Writes what [`export`] has returned on another host.
pub fn import(directory: &Path, files: &BTreeMap<String, String>) -> Result<()> {
    let folder = directory.join(CERTIFICATES_FOLDER);
    make_folder(&folder)?;
    let mut known = files.iter().filter(|(name, _)| FILES.contains(&name.as_str()));
    known.try_for_each(|(name, text)| write_secret(&folder.join(name), text.trim_end()))
}

/// The names that the server's certificate needs. A client of any host's endpoint, in any region, sees the certificate of the
/// instance's host.
pub fn required_names(layout: &Layout, network: &Network, hosts: Option<&Hosts>) -> Result<Vec<String>> {
    let mut names = network.names()?;
    let others = hosts
        .iter()
        .flat_map(|hosts| hosts.others())
        .flat_map(|(_, host)| &host.names);
    let regions = Regions::load(layout)?;
    let peers = regions.iter().flat_map(|regions| regions.peers.values());
    for name in network
        .endpoint_name
        .iter()
        .chain(others)
        .chain(peers.flat_map(|peer| &peer.names))
    {
        if !names.contains(name) {
            names.push(name.clone());
        }
    }
    Ok(names)
}

/// These names, and those that every server certificate has.
pub fn with_loopback_names(names: &[String]) -> Vec<String> {
    let aliases = Vec::from_iter(Alias::all().map(|alias| alias.loopback().to_string()));
    [&NAMES.map(str::to_owned), names, &aliases].concat()
}

/// Whether a server could start with the cluster's certificate. PostgreSQL refuses a key that others can read.
pub fn is_usable(directory: &Path) -> bool {
    let folder = directory.join(CERTIFICATES_FOLDER);
    let key = fs::metadata(folder.join(CERTIFICATE_KEY_FILE));
    key.is_ok_and(|key| key.len() != 0 && key.permissions().mode() & 0o077 == 0)
        && CertificateDer::from_pem_file(folder.join(CERTIFICATE_FILE)).is_ok()
}

/// The outcome of [`update`].
pub struct Updated {
    /// The file has changed, so running servers have to read it again.
    pub is_reissued: bool,
    /// The names that remote clients use, and that are missing because the certificate is the operator's own or the authority's key is gone.
    pub missing: Vec<String>,
}

/// Makes the server's certificate name all hosts and all endpoints. The authority and the key stay, so clients need no new file.
pub fn update(home: &Layout, network: &Network, hosts: Option<&Hosts>) -> Result<Updated> {
    let _lock = addresses::lock(home)?;
    let names = [
        required_names(home, network, hosts)?,
        addresses::certificate_names(network),
    ]
    .concat();
    let local = Vec::from_iter(addresses::all(home)?.iter().map(|own| own.loopback.to_string()));
    let read = || fs::read(home.directory().join(CERTIFICATES_FOLDER).join(CERTIFICATE_FILE)).ok();
    let (before, missing) = (read(), cover(home.directory(), &names, &local)?);
    Ok(Updated {
        is_reissued: before != read(),
        missing,
    })
}

/// Reissues the server's certificate if it lacks one of these names or `local` addresses. Returns the names that are still missing.
fn cover(directory: &Path, names: &[String], local: &[String]) -> Result<Vec<String>> {
    let folder = directory.join(CERTIFICATES_FOLDER);
    let path = folder.join(CERTIFICATE_FILE);
    // Without the file, the settings name another certificate, or the server reports that it has none.
    if !path.try_exists()? {
        return Ok(Vec::new());
    }
    let bytes = match CertificateDer::from_pem_file(&path) {
        // TLS may be off. Otherwise the server reports the file.
        Err(_) if names.is_empty() => return Ok(Vec::new()),
        bytes => bytes.with_context(|| format!("read {}", path.display()))?,
    };
    let Ok(certificate) = EndEntityCert::try_from(&bytes) else {
        return Ok(names.to_vec());
    };
    let has = |name: &str| {
        let name = name.replacen('*', "any", 1);
        ServerName::try_from(name).is_ok_and(|name| certificate.verify_is_valid_for_subject_name(&name).is_ok())
    };
    let missing: Vec<String> = names.iter().filter(|name| !has(name)).cloned().collect();
    // The common name is the only attribute in the names that `make` writes, so it ends their encoding.
    let issuer = String::from_utf8_lossy(certificate.issuer());
    let is_ours =
        certificate.subject().ends_with(NAMES[0].as_bytes()) && folder.join(AUTHORITY_KEY_FILE).try_exists()?;
    let is_complete =
        missing.is_empty() && has(&Alias::READER.loopback().to_string()) && local.iter().all(|name| has(name));
    let Some(at) = issuer.find(AUTHORITY_PREFIX).filter(|_| is_ours && !is_complete) else {
        return Ok(missing);
    };
    let key = |name: &str| {
        let read = || anyhow::Ok(KeyPair::from_pem(&fs::read_to_string(folder.join(name))?)?);
        read().with_context(|| format!("read {}", folder.join(name).display()))
    };
    let signed = issue(
        &[names, local].concat(),
        &key(CERTIFICATE_KEY_FILE)?,
        &authority(&issuer[at..]),
        &key(AUTHORITY_KEY_FILE)?,
    )?;
    // A server may be about to read it.
    io::replace_file(&path, signed.as_bytes(), io::Access::SameAcl)
        .with_context(|| format!("write {}", path.display()))?;
    Ok(Vec::new())
}

/// Whether the server's certificate has expired by this time, which only an operator's own can.
pub fn is_expired_at(directory: &Path, time: SystemTime) -> Result<bool> {
    let path = directory.join(CERTIFICATES_FOLDER).join(CERTIFICATE_FILE);
    if !path.try_exists()? {
        return Ok(false);
    }
    let bytes = CertificateDer::from_pem_file(&path).with_context(|| format!("read {}", path.display()))?;
    let certificate =
        EndEntityCert::try_from(&bytes).map_err(|error| anyhow::anyhow!("{}: {error:?}", path.display()))?;
    let time = UnixTime::since_unix_epoch(time.duration_since(SystemTime::UNIX_EPOCH)?);
    // The period of validity is checked before the search for an issuer, which fails.
    let verified = certificate.verify_for_usage(&[], &[], &[], time, webpki::KeyUsage::server_auth(), None, None);
    Ok(matches!(verified, Err(webpki::Error::CertExpired { .. })))
}

fn authority(name: &str) -> CertificateParams {
    let mut authority = CertificateParams::default();
    authority.distinguished_name.push(DnType::CommonName, name);
    authority.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    authority.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    authority
}

/// A server certificate for [`NAMES`] and these, in PEM.
fn issue(names: &[String], key: &KeyPair, authority: &CertificateParams, authority_key: &KeyPair) -> Result<String> {
    let mut server = CertificateParams::new(with_loopback_names(names))?;
    // The default follows from the key, and would repeat when the certificate is reissued.
    server.serial_number = Some(random_hex(8)?.into_bytes().into());
    server.distinguished_name.push(DnType::CommonName, NAMES[0]);
    server.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    server.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    server.use_authority_key_identifier_extension = true;
    Ok(server
        .signed_by(key, &Issuer::from_params(authority, authority_key))?
        .pem())
}

/// Neither certificate expires. Their keys lie beside the data that they protect, and an end of their time would only be an outage.
fn make(folder: &Path) -> Result<()> {
    make_folder(folder)?;
    let (authority_key, server_key) = (KeyPair::generate()?, KeyPair::generate()?);

    // Clients tell the authorities of several clusters apart by their names.
    let authority = authority(&format!("{AUTHORITY_PREFIX}{}", random_hex(4)?));
    let signed = issue(&[], &server_key, &authority, &authority_key)?;

    for (name, text) in [
        (AUTHORITY_KEY_FILE, authority_key.serialize_pem()),
        (CERTIFICATE_KEY_FILE, server_key.serialize_pem()),
        (CERTIFICATE_FILE, signed),
        (AUTHORITY_FILE, authority.self_signed(&authority_key)?.pem()),
    ] {
        write_secret(&folder.join(name), text.trim_end())?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_our_own_certificate_is_reissued_and_only_for_new_names() -> Result<()> {
        let directory = std::env::temp_dir().join(format!("borealis-reissue-{}", std::process::id()));
        let path = provide(&directory)?
            .expect("an authority")
            .with_file_name(CERTIFICATE_FILE);
        let names = ["db.example", "2001:db8::1", "*.db.example"].map(str::to_owned);
        let covered = || {
            anyhow::Ok((
                cover(&directory, &names, &["127.128.0.1".to_owned()])?,
                fs::read_to_string(&path)?,
            ))
        };
        let (first, (missing, second)) = (fs::read_to_string(&path)?, covered()?);
        assert!(missing.is_empty() && first != second);
        assert_eq!(covered()?, (missing, second));
        let own = rcgen::generate_simple_self_signed(&names[..1])?.cert.pem();
        fs::write(&path, &own)?;
        assert_eq!(covered()?, (names[1..].to_vec(), own));
        Ok(fs::remove_dir_all(directory)?)
    }

    #[test]
    fn no_file_is_ever_replaced() {
        let directory = std::env::temp_dir().join(format!("borealis-certificates-{}", std::process::id()));
        let authority = provide(&directory).expect("made").expect("an authority");
        let key = authority.with_file_name(CERTIFICATE_KEY_FILE);
        fs::write(&key, "mine").expect("a file");
        assert_eq!(provide(&directory).expect("found").as_ref(), Some(&authority));
        fs::remove_file(authority).expect("it is ours");
        assert_eq!(provide(&directory).expect("found"), None);
        assert_eq!(fs::read(key).expect("a file"), b"mine");
        fs::remove_dir_all(directory).expect("it is ours");
    }
}
