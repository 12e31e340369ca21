//! The actions on cluster endpoints. Borealis itself stores all that they show.

use anyhow::Result;
use api_service::errors::Recode;
use api_service::listing::{self, Filters};
use api_service::{Action, Call, Host, refuse};
use cluster_records::layout::{Cluster, EndpointEntry, Selection};
use cluster_records::network::Alias;
use control_api::ErrorCode;
use control_api::clusters::Resource;
use control_api::instances::{AddEndpoint, ChangeEndpoint, EndpointKind, RemoveEndpoint};
use serde_json::{Value, json};

use crate::model::aspect::extend;
use crate::model::db_cluster::DbCluster;
use crate::model::inventory::Inventory;
use crate::model::names::{self, Kind};
use crate::model::tag_sets::{self, TagChange};
use crate::model::tasks::Status;
use crate::networking::addresses::Addresses;

pub(crate) const ACTIONS: &[Action] = &[
    Action::write(
        "CreateDBClusterEndpoint",
        create,
        "DBClusterIdentifier DBClusterEndpointIdentifier EndpointType StaticMembers ExcludedMembers Tags",
    )
    .differs("The endpoint is an IP address, unless `endpoint-domain` is set. Remote clients need `endpoint-range`."),
    Action::read(
        "DescribeDBClusterEndpoints",
        describe,
        "DBClusterIdentifier DBClusterEndpointIdentifier Filters MaxRecords Marker",
    ),
    Action::write(
        "ModifyDBClusterEndpoint",
        modify,
        "DBClusterEndpointIdentifier EndpointType StaticMembers ExcludedMembers",
    ),
    Action::write("DeleteDBClusterEndpoint", delete, "DBClusterEndpointIdentifier"),
];

const IDENTIFIER: &str = "DBClusterEndpointIdentifier";
const ALREADY_EXISTS: &str = "DBClusterEndpointAlreadyExistsFault";
/// The filters, each with the member that it is compared with.
const FILTERS: [(&str, &str); 4] = [
    ("db-cluster-endpoint-type", "EndpointType"),
    ("db-cluster-endpoint-custom-type", "CustomEndpointType"),
    ("db-cluster-endpoint-id", IDENTIFIER),
    ("db-cluster-endpoint-status", "Status"),
];

/// A custom endpoint.
pub(crate) struct Custom<'a> {
    pub(crate) cluster: &'a DbCluster,
    pub(crate) entry: &'a EndpointEntry,
    identifier: String,
    alias: Alias,
}

/// The custom endpoint with this identifier.
pub(crate) fn find<'a>(inventory: &'a Inventory, identifier: &str) -> Result<Custom<'a>> {
    let found = all(inventory)
        .into_iter()
        .find(|one| one.identifier.eq_ignore_ascii_case(identifier));
    found.ok_or_else(|| Kind::Endpoint.not_found(identifier))
}

/// The command line allows one name in several clusters. The oldest endpoint has it as its identifier, and the others append their IDs.
fn all(inventory: &Inventory) -> Vec<Custom<'_>> {
    let mut all = Vec::new();
    for cluster in &inventory.clusters {
        for (entry, alias) in cluster.actual.iter().flat_map(Cluster::aliases) {
            all.push(Custom {
                cluster,
                entry,
                identifier: entry.name.to_ascii_lowercase(),
                alias,
            });
        }
    }
    all.sort_by_key(|one| (one.identifier.clone(), &one.entry.identity.id));
    for namesakes in all.chunk_by_mut(|one, next| one.identifier == next.identifier) {
        for later in &mut namesakes[1..] {
            later.identifier = format!("{}-{}", later.identifier, later.entry.identity.id);
        }
    }
    all
}

fn create(call: &Call<'_>) -> Result<Value> {
    let (name, tags) = (names::identifier(call.input, IDENTIFIER)?, tag_sets::parse(call.input)?);
    let (host, inventory) = (call.host, Inventory::load(call.host)?);
    let cluster = inventory.cluster(host, call.input.required("DBClusterIdentifier")?)?;
    if find(&inventory, &name).is_ok() {
        refuse!(ALREADY_EXISTS, "The endpoint {name} already exists.");
    }
    let request = definition(call, cluster, &name, Selection::Except(Vec::new()), EndpointKind::Any)?;
    let added = host
        .run(Some(&cluster.name), request)
        .recode(ErrorCode::AlreadyExists, ALREADY_EXISTS)
        .recode(ErrorCode::LimitExceeded, "DBClusterEndpointQuotaExceededFault")?;
    if !tags.is_empty() {
        host.run(
            Some(&cluster.name),
            TagChange::setting(tags).operation(Resource::Endpoint(added.name), &added.tags),
        )?;
    }
    describe_one(host, &name)
}

fn modify(call: &Call<'_>) -> Result<Value> {
    let inventory = Inventory::load(call.host)?;
    let Custom {
        cluster,
        entry,
        identifier,
        ..
    } = find(&inventory, call.input.required(IDENTIFIER)?)?;
    let request = definition(call, cluster, &entry.name, entry.members.clone(), entry.kind)?;
    call.host.run(Some(&cluster.name), ChangeEndpoint(request))?;
    describe_one(call.host, &identifier)
}

fn delete(call: &Call<'_>) -> Result<Value> {
    let inventory = Inventory::load(call.host)?;
    let custom = find(&inventory, call.input.required(IDENTIFIER)?)?;
    let mut description = custom.describe(call.host, &Addresses::load(call.host)?);
    call.host.run(
        Some(&custom.cluster.name),
        RemoveEndpoint {
            name: custom.entry.name.clone(),
        },
    )?;
    description["Status"] = "deleting".into();
    Ok(description)
}

/// As in RDS, an unknown cluster or endpoint gives an empty list.
fn describe(call: &Call<'_>) -> Result<Value> {
    let filters = Filters::of(call.input, &FILTERS.map(|(name, _)| name))?;
    let (inventory, addresses) = (Inventory::load(call.host)?, Addresses::load(call.host)?);
    let mut items = Vec::from_iter(all(&inventory).iter().map(|one| one.describe(call.host, &addresses)));
    for cluster in &inventory.clusters {
        items.push(common(cluster, "WRITER", addresses.of_writer(cluster)));
        items.push(common(cluster, "READER", addresses.of_readers(cluster)));
    }
    items.retain(|item| {
        let text = |member: &str| item[member].as_str().unwrap_or_default();
        let is_named = |member| {
            call.input
                .text(member)
                .is_none_or(|name| name.eq_ignore_ascii_case(text(member)))
        };
        let passes = |(name, member)| filters.admit(name, &[text(member), &text(member).to_ascii_lowercase()]);
        call.limits.permits_cluster(text("DBClusterIdentifier"))
            && is_named("DBClusterIdentifier")
            && is_named(IDENTIFIER)
            && FILTERS.into_iter().all(passes)
    });
    let key = |item: &Value| {
        let is_custom = item["EndpointType"] == "CUSTOM";
        format!(
            "{} {is_custom} {} {}",
            item["DBClusterIdentifier"],
            item["EndpointType"] == "READER",
            item[IDENTIFIER]
        )
    };
    let (items, marker) = listing::page(call.input, items, key)?;
    Ok(json!({"DBClusterEndpoints": items, "Marker": marker}))
}

/// The endpoint that a request asks for. `members` and `kind` stand in for absent parameters.
fn definition(
    call: &Call<'_>,
    cluster: &DbCluster,
    name: &str,
    members: Selection,
    kind: EndpointKind,
) -> Result<AddEndpoint> {
    cluster.require_active()?;
    cluster.require_actual()?;
    let kind = match call.input.text("EndpointType").map(str::to_ascii_uppercase).as_deref() {
        None => kind,
        Some("ANY") => EndpointKind::Any,
        Some("READER") => EndpointKind::Reader,
        Some(_) => refuse!("InvalidParameterValue", "EndpointType must be READER or ANY."),
    };
    let names = |parameter| -> Result<Vec<String>> {
        let mut names = Vec::new();
        for identifier in call.input.texts(parameter) {
            let found = cluster
                .record
                .instances
                .iter()
                .find(|one| one.identifier.eq_ignore_ascii_case(identifier));
            names.push(
                cluster
                    .require_entry(found.ok_or_else(|| Kind::Instance.not_found(identifier))?)?
                    .name
                    .clone(),
            );
        }
        names.sort();
        names.dedup();
        Ok(names)
    };
    let (only, except) = (names("StaticMembers")?, names("ExcludedMembers")?);
    let (instances, is_exclusion) = match (only.is_empty(), except.is_empty(), members) {
        (false, false, _) => refuse!(
            "InvalidParameterValue",
            "An endpoint has either static or excluded members."
        ),
        (false, true, _) => (only, false),
        (true, true, Selection::Only(kept)) if !call.input.has("StaticMembers") => (kept, false),
        (true, true, Selection::Except(kept)) if !call.input.has("ExcludedMembers") => (kept, true),
        (true, _, _) => (except, true),
    };
    Ok(AddEndpoint {
        name: name.to_owned(),
        instances,
        is_exclusion,
        kind,
    })
}

fn describe_one(host: &Host, identifier: &str) -> Result<Value> {
    Ok(find(&Inventory::load(host)?, identifier)?.describe(host, &Addresses::load(host)?))
}

/// The members that endpoints of all types have.
fn common(cluster: &DbCluster, endpoint_type: &str, address: Option<String>) -> Value {
    let status = match cluster.status() {
        Status::Creating => "creating",
        Status::Deleting => "deleting",
        Status::Stopped | Status::Failed => "inactive",
        _ => "available",
    };
    json!({"DBClusterIdentifier": cluster.name, "EndpointType": endpoint_type, "Endpoint": address, "Status": status})
}

impl Custom<'_> {
    fn describe(&self, host: &Host, addresses: &Addresses) -> Value {
        let identifiers = |names: &[String]| {
            let instances = self.cluster.record.instances.iter();
            let named =
                instances.filter(|one| self.cluster.entry(one).is_some_and(|entry| names.contains(&entry.name)));
            Vec::from_iter(named.map(|one| &one.identifier))
        };
        let (only, except) = match &self.entry.members {
            Selection::Only(names) => (identifiers(names), Vec::new()),
            Selection::Except(names) => (Vec::new(), identifiers(names)),
        };
        let mut description = json!({
            IDENTIFIER: self.identifier, "DBClusterEndpointArn": Kind::Endpoint.arn(host, &self.identifier),
            "DBClusterEndpointResourceIdentifier": format!("cluster-endpoint-{}", self.entry.identity.id),
            "CustomEndpointType": if self.entry.kind == EndpointKind::Reader { "READER" } else { "ANY" },
            "StaticMembers": only, "ExcludedMembers": except,
        });
        let address = self
            .cluster
            .actual
            .as_ref()
            .map(|actual| addresses.of_custom(actual, self.entry, self.alias));
        extend(&mut description, common(self.cluster, "CUSTOM", address));
        description
    }
}
