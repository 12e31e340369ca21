//! The new host's side of a join.
//!
//! Invariant: whatever can be checked is checked before the token is used up.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::ErrorKind;
use std::net::Ipv6Addr;
use std::os::fd::AsFd;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use cluster_config::admission;
use cluster_config::setup::{self, certificates, joining};
use cluster_config::this_host;
use cluster_records::authority;
use cluster_records::files::make_folder;
use cluster_records::hosts::{DEFAULT_PORT, Hosts};
use cluster_records::layout::{Cluster, FORMAT_VERSION, Layout, Ports, write_atomically};
use cluster_records::network::{self, Network, bracketed};
use control_api::membership::{HostRole, JoinOptions, TOKEN_VARIABLE};
use control_api::{error, require};
use host_link::{Keys, PublicKeys};
use local_requests::Limits;
use local_requests::blocking::Connection;
use rustix::fs::Access;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::context::Context;
use crate::membership::protocol::{DISKS_MAX, JoinReply, JoinRequest};
use crate::membership::token::Token;
use crate::regions::protocol::REPLY_BYTES_MAX;

const EXCHANGE_TIMEOUT: Duration = Duration::from_secs(30);

/// Refuses a directory that belongs to other hosts than those of the token.
pub(super) fn check_existing(home: &Layout, options: &JoinOptions) -> Result<()> {
    let (cluster, token) = (
        Cluster::load(home)?,
        options.token.as_deref().map(str::parse::<Token>).transpose()?,
    );
    let is_same = token.is_none_or(|token| cluster.cluster.starts_with(&token.cluster));
    require!(is_same && Hosts::load(home)?.is_some(), AlreadyExists, "{} holds another cluster", home.directory().display();
        "name an empty directory with --dir");
    Ok(())
}

/// Checks the options of a new directory, and asks the member whether it would admit this host.
pub(super) fn check_new(home: &Layout, options: &JoinOptions, network: &Network) -> Result<()> {
    require!(network.is_remote(), InvalidArgument, "other hosts could not reach this one";
        "--listen takes an address of this host other than loopback");
    check_disks(options)?;
    if home.directory().exists() {
        setup::refuse_others(home.directory())?;
    }
    let attempt = joining::earlier_attempt(home)?;
    let JoinReply::Acceptable { mut endpoint_ports } = ask(home, options, network, attempt, None)? else {
        bail!("the member has answered another request");
    };
    if options.roles == [HostRole::Storage].into() {
        endpoint_ports.clear();
    }
    for port in endpoint_ports
        .into_iter()
        .chain([network.gateway_port.unwrap_or(DEFAULT_PORT)])
    {
        admission::check_port(network, port).map_err(|failed| {
            error!(AlreadyExists, "cannot listen on {}: {}", failed.address, failed.error;
                "every host serves the endpoints on the same ports; --gateway-port changes that of the gateway")
        })?;
    }
    Ok(())
}

/// Becomes a member, and creates the directory. The `network` gets the settings that all hosts share.
pub(super) fn create(
    context: &Context<'_>,
    options: &JoinOptions,
    network: &mut Network,
    ports: Option<Ports>,
) -> Result<Cluster> {
    let (home, directory) = (context.home, context.home.directory());
    check_new(home, options, network)?;
    for disk in &options.disks {
        make_folder(disk)?;
        require!(rustix::fs::access(disk, Access::WRITE_OK).is_ok(), PermissionDenied, "{} is not writable", disk.display();
            "give it to the user that runs the daemons");
    }
    let _lock = lock(directory)?;
    let (attempt, keys) = (joining::begin(home)?, Keys::generate()?);
    let JoinReply::Admitted(admitted) = ask(home, options, network, Some(attempt), Some(keys.public()))? else {
        bail!("the member has answered another request");
    };
    context.step(format!("joining as {} in {}", admitted.hosts.own, directory.display()));
    authority::install(home, &keys, &admitted.certificates)?;
    setup::write_secret(&home.cluster_secret_file(), admitted.cluster_secret.trim())?;
    certificates::import(directory, &admitted.client_tls)?;
    network.allow = admitted.network.allow;
    network.require_tls = admitted.network.require_tls;
    network.endpoint_name = admitted.network.endpoint_name;
    network.endpoint_domain = admitted.network.endpoint_domain;
    write_atomically(&directory.join(network::FILE), &serde_json::to_vec_pretty(network)?)?;
    note_shared_file_systems(context, options)?;
    joining::complete(home, &admitted.hosts, admitted.cluster, ports)
}

/// A disk must be empty, so that no node finds the files of an earlier one.
pub(super) fn check_disks(JoinOptions { disks, roles, .. }: &JoinOptions) -> Result<()> {
    require!(
        disks.is_empty() || roles.contains(&HostRole::Storage),
        InvalidArgument,
        "--disk needs the role storage"
    );
    require!(
        disks.len() <= DISKS_MAX,
        LimitExceeded,
        "a host has at most {DISKS_MAX} disks"
    );
    require!(
        BTreeSet::from_iter(disks).len() == disks.len(),
        InvalidArgument,
        "a disk is named twice"
    );
    for disk in disks {
        require!(
            disk.is_absolute() && disk.to_str().is_some(),
            InvalidArgument,
            "--disk {}: expected an absolute path",
            disk.display()
        );
        let entries = match std::fs::read_dir(disk) {
            Err(error) if error.kind() == ErrorKind::NotFound => continue,
            entries => entries.with_context(|| error!(InvalidArgument, "--disk {}", disk.display()))?,
        };
        for entry in entries {
            require!(entry?.file_name() == "lost+found", InvalidArgument, "{} is not empty", disk.display();
                "--disk takes an empty directory");
        }
    }
    Ok(())
}

fn note_shared_file_systems(context: &Context<'_>, options: &JoinOptions) -> Result<()> {
    let mut devices = BTreeSet::new();
    for disk in &options.disks {
        if !devices.insert(disk.metadata()?.dev()) {
            context.warn(format!(
                "{} shares its file system with another --disk, but counts as a disk of its own",
                disk.display()
            ));
        }
    }
    Ok(())
}

fn ask(
    home: &Layout,
    options: &JoinOptions,
    network: &Network,
    attempt: Option<String>,
    keys: Option<PublicKeys>,
) -> Result<JoinReply> {
    let token = parse_token(options.token.as_deref())?;
    require!(token.region.is_none(), InvalidArgument, "the token admits a region, not a host";
        "use it with `borealis global join`, or create one with `borealis host invite`");
    let request = JoinRequest {
        secret: token.secret.clone(),
        attempt,
        format_version: FORMAT_VERSION,
        host: this_host::record(home, network, options.roles.clone())?,
        disks: options.disks.iter().map(|disk| disk.display().to_string()).collect(),
        keys,
    };
    match exchange(&options.address, &token, &request)? {
        JoinReply::Refused(error) => Err(error.into()),
        reply => Ok(reply),
    }
}

pub(super) fn parse_token(text: Option<&str>) -> Result<Token> {
    let missing =
        error!(InvalidArgument, "a join needs a token"; "pass it in --token, --token-file or {TOKEN_VARIABLE}");
    Ok(text.context(missing)?.parse()?)
}

/// Creates the directory, and keeps other joins out of it while the result is open.
pub(super) fn lock(directory: &Path) -> Result<File> {
    make_folder(directory)?;
    let lock = File::open(directory).with_context(|| format!("open {}", directory.display()))?;
    require!(lock.try_lock().is_ok(), Busy, "another join is in progress in {}", directory.display(); "wait for it");
    Ok(lock)
}

/// Sends one request to the join service, once that has proved to belong to the token's authority.
pub(super) fn exchange<T: DeserializeOwned>(address: &str, token: &Token, request: &impl Serialize) -> Result<T> {
    let address = with_port(address);
    let exchanged = host_link::join::dial(&address, &token.fingerprint, EXCHANGE_TIMEOUT).and_then(|stream| {
        let mut connection = Connection::over(
            stream,
            |stream| stream.sock.as_fd(),
            Limits::new(REPLY_BYTES_MAX, EXCHANGE_TIMEOUT),
        );
        connection.send(request)?;
        connection.receive_line()
    });
    let subject = token.region.as_ref().map_or("host", |_| "global");
    let reply = exchanged.map_err(|cause| match cause.kind() {
        ErrorKind::PermissionDenied => error!(PermissionDenied, "the token is wrong for {address}: {cause}";
            "it belongs to another cluster, or predates `borealis ca rotate`; `borealis {subject} invite` creates a new one"),
        _ => error!(Unavailable, "{address} does not answer: {cause}";
            "check that the member runs and that a firewall lets this port pass, and repeat the command"),
    })?;
    // The parser's message may quote a secret.
    serde_json::from_slice(&reply).ok().with_context(|| {
        error!(Unsupported, "the reply of {address} cannot be understood"; "install the members' release of Borealis")
    })
}

fn with_port(address: &str) -> String {
    match address.contains(':') && !address.ends_with(']') && address.parse::<Ipv6Addr>().is_err() {
        true => address.to_owned(),
        false => format!("{}:{DEFAULT_PORT}", bracketed(address)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_port_is_optional() {
        assert_eq!(
            ["db", "db:1", "2001:db8::1", "[2001:db8::1]", "[2001:db8::1]:1"].map(with_port),
            [
                "db:5480",
                "db:1",
                "[2001:db8::1]:5480",
                "[2001:db8::1]:5480",
                "[2001:db8::1]:1"
            ]
        );
    }
}
