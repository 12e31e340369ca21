//! What the API stores about DB proxies. They share one record, so one compare-and-swap keeps their names unique.

use std::collections::BTreeSet;

use anyhow::Result;
use api_service::{Call, Host};
use control_api::engine::EngineName;
use control_api::time::Time;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::model::aspect::Aspect;
use crate::model::db_cluster::DbCluster;
use crate::model::inventory::Inventory;
use crate::model::names::Kind;
use crate::model::store::Table;

/// The name of every proxy's target group, and of its first endpoint.
pub(super) const DEFAULT: &str = "default";
const TABLE: Table<Vec<Proxy>> = Table::new("api/rds/proxies/");
const RECORD: &str = "all";

#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Proxy {
    /// It identifies the proxy and its target group in ARNs, and survives a renaming.
    pub(super) id: String,
    pub(super) name: String,
    pub(super) engine: EngineName,
    pub(super) updated_at: Option<Time>,
    /// The validated parameter `Auth`.
    pub(super) auth: Value,
    pub(super) role_arn: String,
    pub(super) requires_tls: bool,
    pub(super) pool: Pool,
    /// The resource ID of the registered cluster, which may have been deleted since.
    pub(super) target: Option<String>,
    pub(super) default_endpoint: Endpoint,
    pub(super) endpoints: Vec<Endpoint>,
}

#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Endpoint {
    pub(super) id: String,
    pub(super) name: String,
    pub(super) created_at: Option<Time>,
    pub(super) is_read_only: bool,
    /// It determines the address, and is never 0.
    pub(super) number: u16,
    pub(super) subnets: BTreeSet<String>,
    /// The groups that a target must have. With none, it may have any.
    pub(super) security_groups: BTreeSet<String>,
}

/// The members of `ConnectionPoolConfig` that requests have set.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Pool {
    pub(super) borrow_timeout_seconds: Option<u64>,
    pub(super) idle_percent_max: Option<u8>,
    pub(super) excludes_variable_sets: bool,
}

pub(crate) struct Proxies;

impl Aspect for Proxies {
    fn has_resource(&self, host: &Host, kind: Kind, name: &str) -> Result<bool> {
        let proxies = load(host)?;
        Ok(proxies.iter().flat_map(Proxy::resources).any(|one| one == (kind, name)))
    }
}

impl Proxy {
    pub(super) fn all_endpoints(&self) -> impl Iterator<Item = &Endpoint> {
        std::iter::once(&self.default_endpoint).chain(&self.endpoints)
    }

    /// The kind and the ID of each of its parts that can have tags.
    pub(super) fn resources(&self) -> impl Iterator<Item = (Kind, &str)> {
        let endpoints = self.all_endpoints().map(|one| (Kind::ProxyEndpoint, one.id.as_str()));
        endpoints.chain([Kind::Proxy, Kind::TargetGroup].map(|kind| (kind, self.id.as_str())))
    }

    /// The registered cluster, if it still exists.
    pub(super) fn cluster<'a>(&self, inventory: &'a Inventory) -> Option<&'a DbCluster> {
        let id = self.target.as_ref()?;
        inventory.clusters.iter().find(|one| one.record.resource_id == *id)
    }
}

pub(super) fn load(host: &Host) -> Result<Vec<Proxy>> {
    let mut proxies = TABLE.get(host, RECORD)?.unwrap_or_default();
    complete_numbers(&mut proxies);
    Ok(proxies)
}

/// Gives the lowest free numbers to the endpoints that were stored without one.
fn complete_numbers(proxies: &mut [Proxy]) {
    let taken = BTreeSet::from_iter(proxies.iter().flat_map(Proxy::all_endpoints).map(|one| one.number));
    let free = (1..=u16::MAX).filter(|number| !taken.contains(number));
    let endpoints = proxies
        .iter_mut()
        .flat_map(|proxy| std::iter::once(&mut proxy.default_endpoint).chain(&mut proxy.endpoints));
    for (endpoint, number) in endpoints.filter(|one| one.number == 0).zip(free) {
        endpoint.number = number;
    }
}

/// An inventory that has the targets of these proxies.
pub(super) fn inventory<'a>(host: &Host, proxies: impl IntoIterator<Item = &'a Proxy>) -> Result<Inventory> {
    match Vec::from_iter(proxies.into_iter().filter_map(|proxy| proxy.target.as_ref()))[..] {
        [] => Ok(Inventory::default()),
        [id] => Inventory::of_cluster(host, id),
        _ => Inventory::load(host),
    }
}

/// Changes the proxies atomically. `change` may be called several times.
pub(super) fn update<R>(host: &Host, mut change: impl FnMut(&mut Vec<Proxy>) -> Result<R>) -> Result<R> {
    TABLE.update(host, RECORD, |stored| {
        let proxies = stored.get_or_insert_default();
        complete_numbers(proxies);
        change(proxies)
    })
}

/// The index of the proxy in the parameter `DBProxyName`.
pub(super) fn position(call: &Call<'_>, proxies: &[Proxy]) -> Result<usize> {
    let name = call.input.required("DBProxyName")?;
    let found = proxies.iter().position(|one| one.name.eq_ignore_ascii_case(name));
    found.ok_or_else(|| Kind::Proxy.not_found(name))
}

/// The proxy in the parameter `DBProxyName`.
pub(super) fn find(call: &Call<'_>) -> Result<Proxy> {
    let mut proxies = load(call.host)?;
    Ok(proxies.swap_remove(position(call, &proxies)?))
}

/// The same, or all proxies if the parameter is absent.
pub(super) fn selected(call: &Call<'_>) -> Result<Vec<Proxy>> {
    match call.input.has("DBProxyName") {
        true => Ok(vec![find(call)?]),
        false => load(call.host),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endpoints_that_were_stored_without_numbers_get_free_ones() {
        let stored = r#"[{"default_endpoint": {}, "endpoints": [{"number": 2}, {}]}, {"default_endpoint": {}}]"#;
        let mut proxies: Vec<Proxy> = serde_json::from_str(stored).unwrap();
        complete_numbers(&mut proxies);
        let numbers = proxies.iter().flat_map(Proxy::all_endpoints).map(|one| one.number);
        assert_eq!(Vec::from_iter(numbers), [1, 2, 3, 4]);
    }
}
