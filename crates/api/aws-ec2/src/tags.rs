//! The tags of security groups and of their rules.

use anyhow::Result;
use api_service::{Action, Call, Input, refuse, tagging};
use serde_json::{Value, json};

use crate::listing::Listing;
use crate::state::{State, Tags};

/// The resource type of a group.
pub(crate) const GROUP: &str = "security-group";
/// The resource type of a rule.
pub(crate) const RULE: &str = "security-group-rule";
/// The resources of one request, which is one transaction.
const RESOURCES_MAX: usize = 20;

pub(crate) const ACTIONS: &[Action] = &[
    Action::write("CreateTags", |call| change(call, tagging::change), "Resources Tags")
        .differs("Only security groups and their rules have tags."),
    Action::write("DeleteTags", |call| change(call, remove), "Resources Tags"),
    Action::read("DescribeTags", describe, "Filters MaxResults NextToken"),
];

/// The tags that `TagSpecifications` gives a new resource of this type.
pub(crate) fn specified(input: Input<'_>, resource_type: &str) -> Result<Tags> {
    let mut tags = Tags::new();
    for specification in input.list("TagSpecifications") {
        if specification.required("ResourceType")? != resource_type {
            refuse!("InvalidParameterValue", "ResourceType must be {resource_type}.");
        }
        tagging::change(&mut tags, specification)?;
    }
    Ok(tags)
}

fn change(call: &Call<'_>, edit: fn(&mut Tags, Input<'_>) -> Result<()>) -> Result<Value> {
    let ids = call.input.texts("Resources");
    if RESOURCES_MAX < ids.len() {
        refuse!(
            "InvalidParameterValue",
            "A request changes the tags of at most {RESOURCES_MAX} resources."
        );
    }
    State::update(call.host, |state| {
        for id in &ids {
            let Some((_, _, tags)) = resources(state).find(|(_, own, _)| own == id) else {
                refuse!("InvalidID", "'{id}' is neither a security group nor a rule.");
            };
            edit(tags, call.input)?;
        }
        Ok(json!({}))
    })
}

/// Without the parameter, all tags are removed. A tag with a value is removed only if it has that value.
fn remove(tags: &mut Tags, input: Input<'_>) -> Result<()> {
    if !input.has("Tags") {
        tags.clear();
    }
    for tag in input.list("Tags") {
        let (key, value) = (tag.required("Key")?, tag.text("Value"));
        tags.retain(|own_key, own_value| own_key != key || value.is_some_and(|value| value != own_value));
    }
    Ok(())
}

fn describe(call: &Call<'_>) -> Result<Value> {
    let listing = Listing {
        result: "Tags",
        key: &["ResourceId", "Key"],
        selectors: &[],
        not_found: "InvalidID",
        filters: &[
            ("resource-id", "ResourceId"),
            ("resource-type", "ResourceType"),
            ("key", "Key"),
            ("value", "Value"),
        ],
    };
    let mut items = Vec::new();
    for (kind, id, tags) in resources(&mut State::load(call.host)?) {
        let item = |(key, value)| json!({"ResourceType": kind, "ResourceId": id, "Key": key, "Value": value});
        items.extend(tags.iter().map(item));
    }
    listing.answer(call.input, items)
}

/// The type, the ID and the tags of every resource.
fn resources(state: &mut State) -> impl Iterator<Item = (&'static str, &str, &mut Tags)> {
    state.groups.values_mut().flat_map(|group| {
        let rules = group
            .rules
            .iter_mut()
            .map(|rule| (RULE, rule.id.as_str(), &mut rule.tags));
        rules.chain([(GROUP, group.id.as_str(), &mut group.tags)])
    })
}
