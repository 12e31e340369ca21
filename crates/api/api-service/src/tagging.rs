//! The parameters `Tags` and `TagKeys`, for resources that keep their tags in their own records.

use std::collections::BTreeMap;

use anyhow::Result;
use aws_protocol::Input;
use cluster_records::identity::Identity;
use control_api::ErrorCode;
use control_api::clusters::{ChangeTags, Resource};
use serde_json::{Value, json};

use crate::errors::Recode;
use crate::refuse;

/// Sets the request's `Tags`, and removes those of its `TagKeys` that are present.
pub fn change(tags: &mut BTreeMap<String, String>, input: Input<'_>) -> Result<()> {
    let text = |tag: Input<'_>, member| tag.text(member).unwrap_or_default().to_owned();
    let set = BTreeMap::from_iter(
        input
            .list("Tags")
            .into_iter()
            .map(|tag| (text(tag, "Key"), text(tag, "Value"))),
    );
    let keys = input.texts("TagKeys");
    let remove = Vec::from_iter(tags.keys().filter(|key| keys.contains(&key.as_str())).cloned());
    if set.keys().chain(&remove).any(|key| key.starts_with("aws:")) {
        refuse!("InvalidParameterValue", "A tag's key cannot begin with aws:.");
    }
    let mut identity = Identity {
        tags: tags.clone(),
        ..Identity::default()
    };
    let change = ChangeTags {
        resource: Resource::Cluster,
        set,
        remove,
    };
    identity
        .change_tags(&change)
        .recode(ErrorCode::LimitExceeded, "InvalidParameterValue")?;
    *tags = identity.tags;
    Ok(())
}

/// The list of tags in a response.
pub fn list(tags: &BTreeMap<String, String>) -> Value {
    tags.iter()
        .map(|(key, value)| json!({"Key": key, "Value": value}))
        .collect()
}
