//! The cluster, host and role that a certificate names.

use std::fmt;

use rustls_pki_types::CertificateDer;
use webpki::EndEntityCert;

use crate::region::split_host;

const DOMAIN: &str = "borealis";

/// The kind of process that holds a certificate.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Role {
    /// The gateway, which also connects on behalf of the users of forwarded sockets.
    Gateway,
    /// The agent and the command line.
    Agent,
    /// A storage node.
    Storage,
    /// A writer or a reader.
    Instance,
    /// A cluster's proxy.
    Proxy,
    /// The backup process.
    Backup,
}

impl Role {
    pub(crate) const ALL: [Role; 6] = [
        Role::Gateway,
        Role::Agent,
        Role::Storage,
        Role::Instance,
        Role::Proxy,
        Role::Backup,
    ];
}

impl fmt::Display for Role {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(match self {
            Role::Gateway => "gateway",
            Role::Agent => "agent",
            Role::Storage => "storage",
            Role::Instance => "instance",
            Role::Proxy => "proxy",
            Role::Backup => "backup",
        })
    }
}

/// The holder of a certificate.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Identity {
    /// The ID that all hosts share.
    pub cluster: String,
    /// Such as `host-2`, or `eu/host-2` in another region.
    pub host: String,
    /// The kind of process.
    pub role: Role,
}

impl Identity {
    /// Its region, unless that is this one.
    pub fn region(&self) -> Option<&str> {
        split_host(&self.host).0
    }

    /// Reads the name without verifying the certificate.
    pub(crate) fn of(certificate: &CertificateDer<'_>) -> Option<Identity> {
        let certificate = EndEntityCert::try_from(certificate).ok()?;
        let labels: Vec<&str> = certificate.valid_dns_names().next()?.split('.').collect();
        let [role, host, cluster, DOMAIN] = labels[..] else {
            return None;
        };
        Some(Identity {
            cluster: cluster.to_owned(),
            host: host.to_owned(),
            role: Role::ALL.into_iter().find(|known| known.to_string() == role)?,
        })
    }
}

/// The subject alternative name of a certificate. It is never resolved.
pub(crate) fn dns_name(cluster: &str, host: &str, role: impl fmt::Display) -> String {
    format!("{role}.{host}.{cluster}.{DOMAIN}")
}
