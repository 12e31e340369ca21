//! Changes the hosts' addresses in this host's files, without the metadata store. An interrupted change can be repeated.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, Result};
use cluster_records::hosts::{Host, Hosts};
use cluster_records::layout::Layout;
use cluster_records::moved_hosts::MovedHosts;
use cluster_records::network::Network;
use control_api::membership::SetHostAddresses;
use control_api::{Plan, error, require};

use super::{network, processes};
use crate::context::{Change, Context};

impl Change for SetHostAddresses {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        context.host()?;
        prepare(context.home, self)?;
        let moves = Vec::from_iter(
            self.addresses
                .iter()
                .map(|(name, address)| format!("{name} at {address}")),
        );
        Ok(Plan::new(format!("look for {}", moves.join(", "))))
    }

    fn apply(self, context: &Context<'_>) -> Result<BTreeMap<String, String>> {
        context.host()?;
        let (hosts, moves, network) = prepare(context.home, &self)?;
        moves.store(context.home)?;
        network::store_pending(context.home, &network)?;
        hosts.store(context.home)?;
        Ok(hosts
            .members
            .into_iter()
            .map(|(name, host)| (name, host.address))
            .collect())
    }
}

/// The new contents of the files.
fn prepare(home: &Layout, request: &SetHostAddresses) -> Result<(Hosts, MovedHosts, Network)> {
    let single = error!(InvalidState, "there is only one host"; "`borealis up --listen ADDRESS` changes its address");
    let mut hosts = Hosts::load(home)?.context(single)?;
    require!(processes::running_on_host(home)?.is_empty(), InvalidState, "this host is running"; "run `borealis down` first");
    let (mut moves, mut network, mut named) = (
        MovedHosts::load(home)?,
        Network::load_for_next_start(home.directory())?,
        BTreeSet::new(),
    );
    for (name, address) in &request.addresses {
        require!(named.insert(name), InvalidArgument, "{name} is named twice");
        let address = network::advertised_name(address).with_context(|| format!("{name}={address}"))?;
        let unknown = error!(NotFound, "there is no host {name:?}"; "`borealis host list` shows the hosts");
        let host = hosts.members.get_mut(name).context(unknown)?;
        if *name == hosts.own {
            replace_own(&mut network, &host.address, &address)?;
        }
        moves.add(name, host, &address);
    }
    let distinct = BTreeSet::from_iter(hosts.members.values().map(Host::gateway_address));
    require!(
        distinct.len() == hosts.members.len(),
        InvalidArgument,
        "two hosts would have the same address"
    );
    Ok((hosts, moves, network))
}

fn replace_own(network: &mut Network, previous: &str, address: &str) -> Result<()> {
    if let Some(listened) = network.listen.iter_mut().find(|one| one.to_string() == previous)
        && let Ok(address) = address.parse()
    {
        *listened = address;
    }
    network.advertise.retain(|name| name != previous && name != address);
    if network.address()? != address {
        network.advertise.insert(0, address.to_owned());
    }
    Ok(())
}
