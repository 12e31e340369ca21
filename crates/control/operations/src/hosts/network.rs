//! The remote access settings: their validation, and the files that follow from them.
//!
//! Invariant: the settings in effect change only while no daemon runs, because the proxy, the access rules and the certificate must
//! agree. `config set` therefore stores pending settings, which the next start applies.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, TcpListener};

use anyhow::{Context as _, Result};
use cluster_config::admission;
use cluster_config::desired::settings;
use cluster_config::engines;
use cluster_config::setup::certificates;
use cluster_records::addresses::{RANGE_ADDRESSES_MAX, range_addresses};
use cluster_records::files::remove_file;
use cluster_records::hosts::Hosts;
use cluster_records::layout::{Layout, write_atomically};
use cluster_records::network::{Alias, FILE, Network, PENDING_FILE};
use control_api::hosts::{Setting, StartHost};
use control_api::membership::HostRole;
use control_api::storage::ZONES;
use control_api::{error, fail, require};
use ipnet::IpNet;
use rustls_pki_types::DnsName;

use crate::context::Context;

/// A certificate may lack a whole range of addresses.
const WARNINGS_MAX: usize = 8;

/// The settings with one of them replaced. A setting of another subject changes nothing.
pub(super) fn with_setting(mut network: Network, setting: &Setting) -> Result<Network> {
    let key = setting.key().definition().key;
    match setting {
        Setting::Listen(values) => network.listen = list(key, values, listen_addresses)?.concat(),
        Setting::Advertise(values) => network.advertise = list(key, values, advertised_name)?,
        Setting::Allow(values) => network.allow = list(key, values, allowed_network)?,
        Setting::EndpointAddresses(values) => network.endpoint_addresses = list(key, values, alias_address)?,
        Setting::EndpointRange(value) => network.endpoint_range = list(key, value.as_slice(), address_range)?.pop(),
        Setting::EndpointDomain(value) => network.endpoint_domain = list(key, value.as_slice(), domain)?.pop(),
        Setting::RequireTls(is_required) => network.require_tls = *is_required,
        _ => {}
    }
    Ok(network)
}

/// The settings with the options of a start that concern other hosts.
pub(super) fn with_host_options(mut network: Network, request: &StartHost) -> Result<Network> {
    require!(
        request.zone.as_deref().is_none_or(|zone| ZONES.contains(&zone)),
        InvalidArgument,
        "the zones are a, b and c"
    );
    require!(
        request.gateway_port != Some(0),
        InvalidArgument,
        "--gateway-port: from 1 to 65535"
    );
    network.zone = request.zone.clone().or(network.zone);
    network.gateway_port = request.gateway_port.or(network.gateway_port);
    network.endpoint_name = match request.endpoint_name.as_deref() {
        None => network.endpoint_name,
        Some("none") => None,
        Some(name) => Some(advertised_name(name).context("--endpoint-name")?),
    };
    Ok(network)
}

/// Refuses addresses that this host does not have, or that would belong to two endpoints.
pub(super) fn check_addresses(network: &Network) -> Result<()> {
    check_aliases(network)?;
    admission::check_port(network, 0).map_err(|failed| {
        let address = failed.address.trim_end_matches(":0");
        let error = error!(InvalidArgument, "cannot listen on {address}: {}", failed.error;
            "--listen takes an address of this host, or none");
        error.into()
    })
}

/// The same for `endpoint-addresses` and `endpoint-range` alone, so that they can be corrected after the host has lost its other addresses, too.
pub(super) fn check_aliases(network: &Network) -> Result<()> {
    let (aliases, count_max) = (&network.endpoint_addresses, usize::from(Alias::COUNT));
    require!(
        aliases.len() <= count_max,
        InvalidArgument,
        "endpoint-addresses: at most {count_max} addresses"
    );
    for (index, alias) in aliases.iter().enumerate() {
        let is_of_writer = network.listen.contains(alias) || network.advertise.contains(&alias.to_string());
        require!(
            !is_of_writer && !aliases[..index].contains(alias),
            InvalidArgument,
            "endpoint-addresses: {alias} already belongs to another endpoint"
        );
        TcpListener::bind((*alias, 0)).with_context(|| {
            error!(InvalidArgument, "cannot listen on {alias}"; "endpoint-addresses takes addresses of this host, or none")
        })?;
    }
    for address in range_addresses(network.endpoint_range) {
        let is_shared = network.listen.contains(&address) || network.advertise.contains(&address.to_string());
        require!(
            !is_shared && !aliases.contains(&address),
            InvalidArgument,
            "endpoint-range: all clusters already share {address}"
        );
        TcpListener::bind((address, 0)).with_context(|| {
            error!(InvalidArgument, "cannot listen on {address}";
                "endpoint-range takes addresses of this host, or none; `ip route add local NETWORK dev lo` gives it a whole network")
        })?;
    }
    Ok(())
}

/// Stores the settings for the next start.
pub(super) fn store_pending(home: &Layout, network: &Network) -> Result<()> {
    let path = home.directory().join(PENDING_FILE);
    match *network == home.network()? {
        true => remove_file(&path),
        false => write_atomically(&path, &serde_json::to_vec_pretty(network)?),
    }
}

/// Puts the settings into effect: in every cluster's access rules, in the certificate, and in their file. Each start repeats all steps.
pub(super) fn apply(context: &Context<'_>, network: &Network) -> Result<()> {
    let (directory, hosts) = (context.home.directory(), Hosts::load(context.home)?);
    for (layout, cluster) in context.home.clusters()?.iter().filter(|(_, cluster)| cluster.exists()) {
        if let Some(hosts) = &hosts
            && !(hosts.has_role(HostRole::Compute) && settings::is_complete(layout, cluster)?)
        {
            continue;
        }
        if let Some(warning) =
            engines::of(cluster.engine).prepare_remote_access(layout, &cluster.allow.applied_to(network))?
        {
            context.warn(warning);
        }
    }
    let authority = certificates::provide(directory)?;
    if network.endpoint_domain.is_some() && network.domain().is_none() {
        context.warn("endpoint-domain has no effect: with remote access or an advertised name it needs endpoint-range");
    }
    let missing = certificates::update(context.home, network, hosts.as_ref())?.missing;
    for name in missing.iter().take(WARNINGS_MAX) {
        context.warn(format!(
            "tls/server.crt does not name {name}, and Borealis cannot reissue it; clients may reject it"
        ));
    }
    if *network != context.home.network()? {
        write_atomically(&directory.join(FILE), &serde_json::to_vec_pretty(network)?)?;
    }
    if let Some(summary) = network.describe().summary() {
        context.step(summary);
    }
    if let Some(path) = authority {
        let purpose = match network.is_remote() {
            true => "give clients this certificate authority to verify the server",
            false => "certificate authority, for clients that verify the server",
        };
        context.step(format!("{purpose}: {}", path.display()));
    }
    Ok(())
}

pub(super) fn list<T>(key: &str, values: &[String], parse: fn(&str) -> Result<T>) -> Result<Vec<T>> {
    let parse = |text: &String| {
        require!(
            text.trim() != "none",
            InvalidArgument,
            "{key}: none cannot be combined with other values"
        );
        parse(text.trim()).with_context(|| format!("{key} {text:?}"))
    };
    values.iter().map(parse).collect()
}

fn address(text: &str) -> Option<IpAddr> {
    let bare = text.strip_prefix('[').and_then(|rest| rest.strip_suffix(']'));
    Some(bare.unwrap_or(text).parse::<IpAddr>().ok()?.to_canonical())
}

fn listen_addresses(text: &str) -> Result<Vec<IpAddr>> {
    match (text, address(text)) {
        ("*", _) => Ok(vec![Ipv4Addr::UNSPECIFIED.into(), Ipv6Addr::UNSPECIFIED.into()]),
        ("localhost", _) => Ok(Vec::new()),
        (_, Some(address)) if !address.is_multicast() => Ok(vec![address]),
        _ => fail!(InvalidArgument, "expected an IP address of this host";
            "--port sets the port, and --advertise the host name"),
    }
}

fn alias_address(text: &str) -> Result<IpAddr> {
    let usable = address(text).filter(|one| !one.is_unspecified() && !one.is_loopback() && !one.is_multicast());
    usable.context(error!(
        InvalidArgument,
        "expected an IP address of this host, other than loopback"
    ))
}

fn address_range(text: &str) -> Result<IpNet> {
    let range = allowed_network(text)?;
    alias_address(&range.addr().to_string())?;
    require!(range.hosts().nth(RANGE_ADDRESSES_MAX).is_none(), InvalidArgument, "a range has at most {RANGE_ADDRESSES_MAX} addresses";
        "use a /24 network, or a /120 for IPv6");
    Ok(range)
}

fn domain(text: &str) -> Result<String> {
    let name = text.trim_start_matches("*.").trim_matches('.').to_ascii_lowercase();
    // The longest host name must be valid too.
    let longest = format!("{}.cluster-custom-db.{name}", "a".repeat(63));
    require!(
        !name.is_empty() && DnsName::try_from(longest).is_ok(),
        InvalidArgument,
        "expected a DNS domain such as aurora.example.com"
    );
    Ok(name)
}

pub(super) fn advertised_name(text: &str) -> Result<String> {
    match address(text) {
        Some(address) if !address.is_unspecified() => Ok(address.to_string()),
        None if DnsName::try_from(text).is_ok() => Ok(text.trim_end_matches('.').to_ascii_lowercase()),
        _ => fail!(
            InvalidArgument,
            "expected a host name or IP address that clients can connect to, without a port"
        ),
    }
}

pub(super) fn allowed_network(text: &str) -> Result<IpNet> {
    let (host, prefix) = text
        .split_once('/')
        .map_or((text, None), |(host, prefix)| (host, Some(prefix)));
    let network = address(host).and_then(|host| match prefix {
        Some(prefix) => IpNet::new(host, prefix.parse().ok()?).ok(),
        None => (!host.is_unspecified()).then(|| host.into()),
    });
    let Some(network) = network else {
        fail!(
            InvalidArgument,
            "expected an IP address, or a network such as 10.0.0.0/24 or 0.0.0.0/0"
        );
    };
    let (whole, single) = (network.trunc(), network.addr());
    require!(network == whole, InvalidArgument, "the address has bits beyond the prefix";
        "write {whole} for the network, or {single} for one host");
    Ok(network)
}

#[cfg(test)]
mod tests {
    use control_api::hosts::Setting::{Advertise, Allow, Listen};
    use control_api::{Error, ErrorCode};

    use super::*;

    fn values(text: &str) -> Vec<String> {
        text.split(',').map(str::to_owned).collect()
    }

    fn with(network: Network, settings: &[Setting]) -> Result<Network> {
        settings.iter().try_fold(network, with_setting)
    }

    #[test]
    fn a_setting_replaces_its_stored_value_and_keeps_the_others() -> Result<()> {
        let settings = [Listen(values("::1,[2001:db8::1]")), Allow(values("192.0.2.7,::/0"))];
        let first = with(Network::default(), &settings)?;
        assert_eq!(first.allow, ["192.0.2.7/32".parse()?, "::/0".parse()?]);
        assert_eq!(first.url_host()?, "[2001:db8::1]");
        assert_eq!(with(first.clone(), &[Setting::Pooling(false)])?, first);
        let second = with(first, &[Advertise(values("DB.example.")), Allow(Vec::new())])?;
        assert_eq!(second.names()?, ["db.example", "2001:db8::1", "::1"]);
        assert!(second.allow.is_empty() && second.enforces_tls());
        assert_eq!(
            with(second, &[Listen(Vec::new()), Advertise(Vec::new())])?,
            Network::default()
        );
        Ok(())
    }

    #[test]
    fn ambiguous_and_malformed_values_are_refused() {
        let check = |setting: fn(Vec<String>) -> Setting, texts: &str| {
            for text in texts.split(' ') {
                let setting = setting(values(text));
                let error = Error::from(with_setting(Network::default(), &setting).expect_err(text));
                assert_eq!(error.code, ErrorCode::InvalidArgument);
                assert!(error.message.starts_with(setting.key().definition().key), "{error}");
            }
        };
        check(Listen, "db.example 192.0.2.1:5432 224.0.0.1 ,");
        check(
            |mut texts| Setting::EndpointRange(texts.pop()),
            "10.0.0.0/23 127.0.5.0/24 10.0.0.1/24 fd00::/64",
        );
        check(
            |mut texts| Setting::EndpointDomain(texts.pop()),
            "10.0.0.1 a/b db:5432 .",
        );
        check(Advertise, "0.0.0.0 db:5432 a/b *.example none,db");
        check(
            Allow,
            "192.0.2.7/24 192.0.2.0/33 010.0.0.0/8 0.0.0.0 all ::ffff:192.0.2.0/120",
        );
    }
}
