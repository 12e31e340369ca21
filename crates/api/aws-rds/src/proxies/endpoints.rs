//! The actions on the endpoints of DB proxies.

use anyhow::Result;
use api_service::{Action, Call, Host, listing, refuse};
use aws_ec2::vpc;
use cluster_records::addresses::OwnAddress;
use cluster_records::identity::{new_id, random_hex};
use control_api::time::Time;
use serde_json::{Value, json};

use crate::config::PROXY_ENDPOINTS_MAX;
use crate::model::aspect::extend;
use crate::model::db_cluster::DbCluster;
use crate::model::inventory::Inventory;
use crate::model::names::{self, Kind};
use crate::model::tag_sets;
use crate::networking::addresses::Addresses;
use crate::networking::subnet_groups::{self, NETWORK_TYPE};
use crate::proxies::enforcement;
use crate::proxies::records::{self, DEFAULT, Endpoint, Proxy};
use crate::proxies::settings::{self, COMBINATION, INVALID};

pub(super) const SESSIONS_STAY: &str = "Open sessions continue.";
const NAME: &str = "DBProxyEndpointName";

pub(crate) const ACTIONS: &[Action] = &[
    Action::write(
        "CreateDBProxyEndpoint",
        create,
        "DBProxyName DBProxyEndpointName VpcSubnetIds VpcSecurityGroupIds TargetRole Tags EndpointNetworkType",
    )
    .differs("Without a reader, a client of a `READ_ONLY` endpoint gets its error after 30 seconds."),
    Action::read(
        "DescribeDBProxyEndpoints",
        describe,
        "DBProxyName DBProxyEndpointName MaxRecords Marker",
    ),
    Action::write(
        "ModifyDBProxyEndpoint",
        modify,
        "DBProxyEndpointName NewDBProxyEndpointName VpcSecurityGroupIds",
    )
    .differs("The security groups must be those of the target."),
    Action::write("DeleteDBProxyEndpoint", delete, NAME).differs(SESSIONS_STAY),
];

/// The endpoint that `CreateDBProxy` or `CreateDBProxyEndpoint` asks for.
pub(super) fn requested(
    call: &Call<'_>,
    name: &str,
    target: Option<&DbCluster>,
    existing: &[Proxy],
) -> Result<Endpoint> {
    if !Addresses::load(call.host)?.are_own {
        refuse!(
            COMBINATION,
            "A DB proxy needs addresses of its own. Provide them with `borealis config set endpoint-range`."
        );
    }
    settings::check_network_types(call.input)?;
    let mut endpoint = Endpoint {
        id: format!("prx-endpoint-{}", new_id()?),
        name: name.to_owned(),
        created_at: Some(Time::now()),
        number: free_number(existing)?,
        subnets: subnet_groups::existing_subnets(&call.input.texts("VpcSubnetIds"))?,
        is_read_only: match call.input.text("TargetRole") {
            None | Some("READ_WRITE") => false,
            Some("READ_ONLY") => true,
            Some(_) => refuse!(INVALID, "TargetRole must be READ_WRITE or READ_ONLY."),
        },
        ..Endpoint::default()
    };
    if endpoint.subnets.len() < 2 {
        refuse!(
            "InvalidSubnet",
            "VpcSubnetIds must cover at least two availability zones."
        );
    }
    settings::set_groups(
        call.host,
        &mut endpoint,
        &call.input.texts("VpcSecurityGroupIds"),
        target,
    )?;
    Ok(endpoint)
}

/// A random one, so that the address is unlikely to be that of a deleted endpoint, or of one in another directory.
pub(super) fn free_number(existing: &[Proxy]) -> Result<u16> {
    loop {
        let number = u16::from_str_radix(&random_hex(2)?, 16)?;
        if number != 0
            && existing
                .iter()
                .flat_map(Proxy::all_endpoints)
                .all(|one| one.number != number)
        {
            return Ok(number);
        }
    }
}

/// The members that the shapes `DBProxy` and `DBProxyEndpoint` share.
pub(super) fn shared_members(host: &Host, inventory: &Inventory, proxy: &Proxy, endpoint: &Endpoint) -> Result<Value> {
    let own = OwnAddress::of_proxy(endpoint.number);
    let address = Addresses::including(host, std::slice::from_ref(&own))?.of_own(&own);
    Ok(json!({
        "DBProxyName": proxy.name,
        "Status": "available",
        "Endpoint": address,
        "VpcId": vpc::ID,
        "VpcSubnetIds": endpoint.subnets,
        "VpcSecurityGroupIds": settings::groups(host, endpoint, proxy.cluster(inventory))?,
        "EndpointNetworkType": NETWORK_TYPE,
        "CreatedDate": endpoint.created_at,
    }))
}

fn create(call: &Call<'_>) -> Result<Value> {
    let (name, tags) = (names::identifier(call.input, NAME)?, tag_sets::parse(call.input)?);
    let (id, description) = enforcement::update(call.host, |proxies| {
        let index = records::position(call, proxies)?;
        let inventory = records::inventory(call.host, [&proxies[index]])?;
        require_unused(proxies, &name)?;
        let endpoint = requested(call, &name, proxies[index].cluster(&inventory), proxies)?;
        let proxy = &mut proxies[index];
        if PROXY_ENDPOINTS_MAX <= proxy.endpoints.len() {
            refuse!(
                "DBProxyEndpointQuotaExceededFault",
                "A DB proxy has at most {PROXY_ENDPOINTS_MAX} additional endpoints."
            );
        }
        proxy.endpoints.push(endpoint.clone());
        let description = description(call.host, &inventory, proxy, &endpoint)?;
        Ok((endpoint.id, description))
    })?;
    tag_sets::replace(call.host, Kind::ProxyEndpoint, &id, &tags)?;
    Ok(json!({"DBProxyEndpoint": description}))
}

fn describe(call: &Call<'_>) -> Result<Value> {
    let proxies = records::selected(call)?;
    let inventory = records::inventory(call.host, &proxies)?;
    let all = proxies
        .iter()
        .flat_map(|proxy| proxy.all_endpoints().map(move |endpoint| (proxy, endpoint)));
    let mut found = Vec::from_iter(all);
    if let Some(name) = call.input.text(NAME) {
        found.retain(|(_, endpoint)| endpoint.name.eq_ignore_ascii_case(name));
        if found.is_empty() {
            return Err(Kind::ProxyEndpoint.not_found(name));
        }
    }
    let (found, marker) = listing::page(call.input, found, |(proxy, one)| format!("{} {}", proxy.name, one.name))?;
    let described = found
        .iter()
        .map(|(proxy, endpoint)| description(call.host, &inventory, proxy, endpoint));
    Ok(json!({"DBProxyEndpoints": described.collect::<Result<Value>>()?, "Marker": marker}))
}

fn modify(call: &Call<'_>) -> Result<Value> {
    records::update(call.host, |proxies| {
        let (index, mut endpoint) = take(call, proxies)?;
        if call.input.has("NewDBProxyEndpointName") {
            endpoint.name = names::identifier(call.input, "NewDBProxyEndpointName")?;
            require_unused(proxies, &endpoint.name)?;
        }
        let proxy = &mut proxies[index];
        let inventory = records::inventory(call.host, [&*proxy])?;
        let groups = call.input.texts("VpcSecurityGroupIds");
        settings::set_groups(call.host, &mut endpoint, &groups, proxy.cluster(&inventory))?;
        proxy.endpoints.push(endpoint.clone());
        Ok(json!({"DBProxyEndpoint": description(call.host, &inventory, proxy, &endpoint)?}))
    })
}

fn delete(call: &Call<'_>) -> Result<Value> {
    let (id, mut description) = enforcement::update(call.host, |proxies| {
        let (index, endpoint) = take(call, proxies)?;
        let description = description(
            call.host,
            &records::inventory(call.host, [&proxies[index]])?,
            &proxies[index],
            &endpoint,
        )?;
        Ok((endpoint.id, description))
    })?;
    tag_sets::delete(call.host, Kind::ProxyEndpoint, &id)?;
    description["Status"] = "deleting".into();
    Ok(json!({"DBProxyEndpoint": description}))
}

/// Removes the call's endpoint from its proxy, and returns it with that proxy's index.
fn take(call: &Call<'_>, proxies: &mut [Proxy]) -> Result<(usize, Endpoint)> {
    let name = call.input.required(NAME)?.to_ascii_lowercase();
    if name == DEFAULT {
        refuse!(
            "InvalidDBProxyEndpointStateFault",
            "A default endpoint is modified and deleted with its DB proxy."
        );
    }
    let taken = proxies.iter_mut().enumerate().find_map(|(index, proxy)| {
        let position = proxy.endpoints.iter().position(|one| one.name == name)?;
        Some((index, proxy.endpoints.remove(position)))
    });
    taken.ok_or_else(|| Kind::ProxyEndpoint.not_found(&name))
}

fn require_unused(proxies: &[Proxy], name: &str) -> Result<()> {
    if proxies
        .iter()
        .flat_map(Proxy::all_endpoints)
        .any(|one| one.name == name)
    {
        refuse!(
            "DBProxyEndpointAlreadyExistsFault",
            "The DB proxy endpoint {name} already exists."
        );
    }
    Ok(())
}

fn description(host: &Host, inventory: &Inventory, proxy: &Proxy, endpoint: &Endpoint) -> Result<Value> {
    let mut description = json!({
        NAME: endpoint.name,
        "DBProxyEndpointArn": Kind::ProxyEndpoint.arn(host, &endpoint.id),
        "TargetRole": if endpoint.is_read_only { "READ_ONLY" } else { "READ_WRITE" },
        "IsDefault": endpoint.name == DEFAULT,
    });
    extend(&mut description, shared_members(host, inventory, proxy, endpoint)?);
    Ok(description)
}
