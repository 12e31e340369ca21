//! EC2's selection by ID, filters and paging, applied to finished descriptions.

use anyhow::Result;
use api_service::listing::page_after;
use api_service::{Input, refuse};
use serde_json::{Value, json};

const RESULTS_MAX: usize = 1000;

/// How one kind of resource is listed.
pub(crate) struct Listing {
    /// The member of the result that holds the descriptions.
    pub(crate) result: &'static str,
    /// The members that identify a description.
    pub(crate) key: &'static [&'static str],
    /// The parameters that list resources, each with the member that it is compared with.
    pub(crate) selectors: &'static [(&'static str, &'static str)],
    /// The error code for a listed resource that does not exist.
    pub(crate) not_found: &'static str,
    /// The filters beside those for tags, each with the path of its member, such as `IpPermissions.FromPort`.
    pub(crate) filters: &'static [(&'static str, &'static str)],
}

impl Listing {
    /// The result of a request, given the descriptions of all resources.
    pub(crate) fn answer(&self, input: Input<'_>, mut items: Vec<Value>) -> Result<Value> {
        for (parameter, member) in self.selectors {
            let wanted = input.texts(parameter);
            if let Some(absent) = wanted.iter().find(|one| items.iter().all(|item| item[member] != **one)) {
                refuse!(self.not_found, "The {member} '{absent}' does not exist.");
            }
            items.retain(|item| wanted.is_empty() || wanted.iter().any(|one| item[member] == *one));
        }
        for filter in input.list("Filters") {
            self.filter(filter, &mut items)?;
        }
        let count = input
            .integer_within("MaxResults", 5, RESULTS_MAX)?
            .unwrap_or(RESULTS_MAX);
        let key = |item: &Value| self.key.iter().map(|member| item[member].to_string()).collect();
        let (items, token) = page_after(input.text("NextToken"), count, items, key)?;
        Ok(json!({self.result: items, "NextToken": token}))
    }

    fn filter(&self, filter: Input<'_>, items: &mut Vec<Value>) -> Result<()> {
        let (name, patterns) = (filter.required("Name")?, filter.texts("Values"));
        if let Some(key) = name.strip_prefix("tag:") {
            let is_wanted = |tag: &Input<'_>| tag.0["Key"] == key && has(tag.0, "Value", &patterns);
            items.retain(|item| Input(item).list("Tags").iter().any(is_wanted));
            return Ok(());
        }
        let mut known = self.filters.iter().chain(&[("tag-key", "Tags.Key")]);
        let Some((_, path)) = known.find(|(known, _)| *known == name) else {
            refuse!("InvalidParameterValue", "The filter '{name}' is invalid.");
        };
        items.retain(|item| has(item, path, &patterns));
        Ok(())
    }
}

/// Whether any value at this path matches any pattern.
fn has(value: &Value, path: &str, patterns: &[&str]) -> bool {
    let (member, rest) = path.split_once('.').unwrap_or((path, ""));
    match value {
        Value::Null => false,
        Value::Array(items) => items.iter().any(|item| has(item, path, patterns)),
        Value::Object(_) => has(&value[member], rest, patterns),
        Value::String(text) => patterns.iter().any(|pattern| matches(pattern, text)),
        scalar => patterns.contains(&scalar.to_string().as_str()),
    }
}

/// In a pattern, `*` stands for any text.
fn matches(pattern: &str, text: &str) -> bool {
    let mut parts = pattern.split('*');
    let (Some(first), Some(last)) = (parts.next(), parts.next_back()) else {
        return pattern == text;
    };
    let middle = text.strip_prefix(first).and_then(|rest| rest.strip_suffix(last));
    middle
        .and_then(|middle| parts.try_fold(middle, |rest, part| Some(rest.split_once(part)?.1)))
        .is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_asterisk_stands_for_any_text() {
        assert!(
            ["shop", "*", "s*", "*p", "s*o*p", "shop*"]
                .iter()
                .all(|pattern| matches(pattern, "shop"))
        );
        assert!(
            !["", "sho", "sho*op", "*o*h*"]
                .iter()
                .any(|pattern| matches(pattern, "shop"))
        );
    }
}
