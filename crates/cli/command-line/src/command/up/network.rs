//! The remote access options of `borealis up`.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use anyhow::{Context, Result, anyhow, bail, ensure};
use clap::Args;
use ipnet::IpNet;
use rustls_pki_types::DnsName;

use crate::command::values::on_or_off;
use cluster_config::engines;
use cluster_config::layout::{Layout, write_atomically};
use cluster_config::network::{FILE, Network};
use cluster_config::setup::certificates;

/// Each option replaces the value that an earlier `up` has stored.
#[derive(Args)]
pub(super) struct NetworkArguments {
    /// Addresses of the endpoints besides 127.0.0.1: IP addresses, * (all), none [default: as before]
    #[arg(long, value_name = "ADDRESS", value_delimiter = ',')]
    listen: Vec<String>,
    /// Host names or addresses that clients use, for URLs and the certificate [default: as before]
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    advertise: Vec<String>,
    /// Networks whose clients may log in, such as 10.0.0.0/24 [default: as before, or none]
    #[arg(long, value_name = "CIDR", value_delimiter = ',')]
    allow: Vec<String>,
    /// Whether remote clients must use TLS: on, off [default: as before, or on]
    #[arg(long, value_name = "ON|OFF", value_parser = on_or_off)]
    require_tls: Option<bool>,
}

impl NetworkArguments {
    /// The stored configuration with these options applied.
    pub(super) fn applied_to(&self, stored: Network) -> Result<Network> {
        let listen = list("--listen", &self.listen, listen_addresses)?;
        Ok(Network {
            listen: listen.map_or(stored.listen, |lists| lists.concat()),
            advertise: list("--advertise", &self.advertise, advertised_name)?.unwrap_or(stored.advertise),
            allow: list("--allow", &self.allow, allowed_network)?.unwrap_or(stored.allow),
            require_tls: self.require_tls.unwrap_or(stored.require_tls),
        })
    }
}

/// Refuses addresses that this host does not have.
pub(super) fn check_addresses(network: &Network) -> Result<()> {
    network.check_port(0).map_err(|failed| {
        let address = failed.address.trim_end_matches(":0");
        anyhow!(
            "cannot listen on {address}: {}\nhint:  --listen takes an address of this host, or none",
            failed.error
        )
    })
}

/// Stores the configuration, and updates every cluster's access rules and the certificate. Each `up` repeats all steps.
pub(super) fn apply(layout: &Layout, network: &Network) -> Result<()> {
    for (layout, cluster) in layout.clusters()? {
        engines::of(cluster.engine).prepare_remote_access(&layout, network)?;
    }
    let authority = certificates::provide(layout.directory())?;
    for name in certificates::cover(layout.directory(), &network.names()?)? {
        eprintln!(
            "warning: tls/server.crt does not name {name}, and Borealis cannot reissue it; clients may reject it"
        );
    }
    if *network != layout.network()? {
        write_atomically(&layout.directory().join(FILE), &serde_json::to_vec_pretty(network)?)?;
    }
    if let Some(summary) = network.summary() {
        println!("{summary}");
    }
    match authority {
        Some(path) if network.is_remote() => println!(
            "give clients this certificate authority to verify the server: {}",
            path.display()
        ),
        Some(path) => println!("certificate authority, for `ssl = on`: {}", path.display()),
        None => {}
    }
    Ok(())
}

/// `None` if the option was not given. The single value `none` is the empty list.
fn list<T>(option: &str, values: &[String], parse: fn(&str) -> Result<T>) -> Result<Option<Vec<T>>> {
    let parse = |text: &String| {
        ensure!(
            text.trim() != "none",
            "{option}: none cannot be combined with other values"
        );
        parse(text.trim()).with_context(|| format!("{option} {text:?}"))
    };
    match values {
        [] => Ok(None),
        [only] if only == "none" => Ok(Some(Vec::new())),
        _ => values.iter().map(parse).collect::<Result<_>>().map(Some),
    }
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
        _ => bail!("expected an IP address of this host\nhint:  --port sets the port, and --advertise the host name"),
    }
}

fn advertised_name(text: &str) -> Result<String> {
    match address(text) {
        Some(address) if !address.is_unspecified() => Ok(address.to_string()),
        None if DnsName::try_from(text).is_ok() => Ok(text.trim_end_matches('.').to_ascii_lowercase()),
        _ => bail!("expected a host name or IP address that clients can connect to, without a port"),
    }
}

fn allowed_network(text: &str) -> Result<IpNet> {
    let (host, prefix) = text
        .split_once('/')
        .map_or((text, None), |(host, prefix)| (host, Some(prefix)));
    let network = address(host).and_then(|host| match prefix {
        Some(prefix) => IpNet::new(host, prefix.parse().ok()?).ok(),
        None => (!host.is_unspecified()).then(|| host.into()),
    });
    let network = network.context("expected an IP address, or a network such as 10.0.0.0/24 or 0.0.0.0/0")?;
    let (whole, single) = (network.trunc(), network.addr());
    ensure!(
        network == whole,
        "the address has bits beyond the prefix\nhint:  write {whole} for the network, or {single} for one host"
    );
    Ok(network)
}

#[cfg(test)]
mod tests {
    use clap::{Command, FromArgMatches};

    use super::*;

    fn up(stored: Network, line: &str) -> Result<Network> {
        let command = NetworkArguments::augment_args(Command::new("up").no_binary_name(true));
        NetworkArguments::from_arg_matches(&command.try_get_matches_from(line.split_whitespace())?)?.applied_to(stored)
    }

    #[test]
    fn an_option_replaces_its_stored_value_and_keeps_the_others() -> Result<()> {
        let first = up(
            Network::default(),
            "--listen ::1,[2001:db8::1] --allow 192.0.2.7 --allow ::/0",
        )?;
        assert_eq!(first.allow, ["192.0.2.7/32".parse()?, "::/0".parse()?]);
        assert_eq!(first.url_host()?, "[2001:db8::1]");
        assert_eq!(up(first.clone(), "")?, first);
        let second = up(first, "--advertise DB.example. --allow none")?;
        assert_eq!(second.names()?, ["db.example", "2001:db8::1", "::1"]);
        assert!(second.allow.is_empty() && second.enforces_tls());
        assert_eq!(up(second, "--listen none --advertise none")?, Network::default());
        Ok(())
    }

    #[test]
    fn ambiguous_and_malformed_values_are_refused() {
        for (option, values) in [
            ("--listen", "db.example 192.0.2.1:5432 224.0.0.1 ,"),
            ("--advertise", "0.0.0.0 db:5432 a/b *.example none,db"),
            (
                "--allow",
                "192.0.2.7/24 192.0.2.0/33 010.0.0.0/8 0.0.0.0 all ::ffff:192.0.2.0/120",
            ),
        ] {
            for value in values.split(' ') {
                let error = up(Network::default(), &format!("{option} {value}")).expect_err(value);
                assert!(error.to_string().contains(option), "{error}");
            }
        }
    }
}
