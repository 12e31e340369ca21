//! The actions on DB proxies themselves.

use anyhow::Result;
use api_service::{Action, Call, Host, listing, refuse};
use cluster_records::identity::new_id;
use control_api::engine::{Dialect, EngineName};
use control_api::time::Time;
use serde_json::{Value, json};

use crate::config::PROXIES_MAX;
use crate::model::aspect::extend;
use crate::model::inventory::Inventory;
use crate::model::names::{self, Kind};
use crate::model::tag_sets;
use crate::networking::subnet_groups::NETWORK_TYPE;
use crate::proxies::records::{self, DEFAULT, Proxy};
use crate::proxies::settings::{self, INVALID};
use crate::proxies::{endpoints, enforcement};

const SETTINGS: &str = "Idle clients stay connected, so `IdleClientTimeout` can only be AWS's default. With remote access, a proxy needs \
    `endpoint-range`. A [setting](../aws/clusters.md#rds-proxy) that nothing enforces is refused.";

pub(crate) const ACTIONS: &[Action] = &[
    Action::write(
        "CreateDBProxy",
        create,
        "DBProxyName EngineFamily DefaultAuthScheme Auth RoleArn RequireTLS IdleClientTimeout Tags
         VpcSubnetIds VpcSecurityGroupIds EndpointNetworkType TargetConnectionNetworkType",
    )
    .differs(SETTINGS),
    Action::read("DescribeDBProxies", describe, "DBProxyName MaxRecords Marker"),
    Action::write(
        "ModifyDBProxy",
        modify,
        "DBProxyName NewDBProxyName DefaultAuthScheme Auth RoleArn RequireTLS IdleClientTimeout SecurityGroups",
    )
    .differs(SETTINGS),
    Action::write("DeleteDBProxy", delete, "DBProxyName").differs(endpoints::SESSIONS_STAY),
];

fn create(call: &Call<'_>) -> Result<Value> {
    let (family, tags) = (call.input.required("EngineFamily")?, tag_sets::parse(call.input)?);
    let Some(engine) = EngineName::ALL.into_iter().find(|engine| family_of(*engine) == family) else {
        refuse!(INVALID, "EngineFamily must be POSTGRESQL or MYSQL in Borealis.");
    };
    let mut proxy = Proxy {
        id: format!("prx-{}", new_id()?),
        name: names::identifier(call.input, "DBProxyName")?,
        engine,
        default_endpoint: endpoints::requested(call, DEFAULT, None, &[])?,
        updated_at: Some(Time::now()),
        ..Proxy::default()
    };
    settings::configure(call, &mut proxy)?;
    records::update(call.host, |proxies| {
        require_unique(proxies, &proxy)?;
        proxy.default_endpoint.number = endpoints::free_number(proxies)?;
        if PROXIES_MAX <= proxies.len() {
            refuse!(
                "DBProxyQuotaExceededFault",
                "There can be at most {PROXIES_MAX} DB proxies."
            );
        }
        proxies.push(proxy.clone());
        Ok(())
    })?;
    tag_sets::replace(call.host, Kind::Proxy, &proxy.id, &tags)?;
    result(call.host, &proxy)
}

fn describe(call: &Call<'_>) -> Result<Value> {
    let (proxies, marker) = listing::page(call.input, records::selected(call)?, |proxy| proxy.name.clone())?;
    let inventory = records::inventory(call.host, &proxies)?;
    let described = proxies.iter().map(|proxy| description(call.host, &inventory, proxy));
    Ok(json!({"DBProxies": described.collect::<Result<Value>>()?, "Marker": marker}))
}

fn modify(call: &Call<'_>) -> Result<Value> {
    let modified = enforcement::update(call.host, |proxies| {
        let mut proxy = proxies.swap_remove(records::position(call, proxies)?);
        if call.input.has("NewDBProxyName") {
            proxy.name = names::identifier(call.input, "NewDBProxyName")?;
            require_unique(proxies, &proxy)?;
        }
        settings::configure(call, &mut proxy)?;
        let inventory = records::inventory(call.host, [&proxy])?;
        let (groups, target) = (call.input.texts("SecurityGroups"), proxy.cluster(&inventory));
        settings::set_groups(call.host, &mut proxy.default_endpoint, &groups, target)?;
        proxy.updated_at = Some(Time::now());
        proxies.push(proxy.clone());
        Ok(proxy)
    })?;
    result(call.host, &modified)
}

fn delete(call: &Call<'_>) -> Result<Value> {
    let proxy = enforcement::update(call.host, |proxies| {
        Ok(proxies.remove(records::position(call, proxies)?))
    })?;
    for (kind, id) in proxy.resources() {
        tag_sets::delete(call.host, kind, id)?;
    }
    let mut result = result(call.host, &proxy)?;
    result["DBProxy"]["Status"] = "deleting".into();
    Ok(result)
}

fn require_unique(others: &[Proxy], Proxy { name, .. }: &Proxy) -> Result<()> {
    if others.iter().any(|other| other.name == *name) {
        refuse!("DBProxyAlreadyExistsFault", "The DB proxy {name} already exists.");
    }
    Ok(())
}

fn family_of(engine: EngineName) -> &'static str {
    match engine.dialect() {
        Dialect::Postgresql => "POSTGRESQL",
        Dialect::Mysql => "MYSQL",
    }
}

fn result(host: &Host, proxy: &Proxy) -> Result<Value> {
    Ok(json!({"DBProxy": description(host, &records::inventory(host, [proxy])?, proxy)?}))
}

fn description(host: &Host, inventory: &Inventory, proxy: &Proxy) -> Result<Value> {
    let mut description = endpoints::shared_members(host, inventory, proxy, &proxy.default_endpoint)?;
    let members = json!({
        "DBProxyArn": Kind::Proxy.arn(host, &proxy.id),
        "EngineFamily": family_of(proxy.engine),
        "DefaultAuthScheme": "NONE",
        "Auth": proxy.auth,
        "RoleArn": proxy.role_arn,
        "RequireTLS": proxy.requires_tls,
        "IdleClientTimeout": settings::IDLE_TIMEOUT_SECONDS,
        "DebugLogging": false,
        "UpdatedDate": proxy.updated_at,
        "TargetConnectionNetworkType": NETWORK_TYPE,
    });
    extend(&mut description, members);
    Ok(description)
}
