//! Filters and paging for the actions that list resources.

use anyhow::Result;
use aws_protocol::{ApiError, Input};
use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;

use crate::refuse;

/// The parameter `Filters`. A resource must match every filter, in at least one of its values.
pub struct Filters<'a>(Vec<(&'a str, Vec<&'a str>)>);

impl<'a> Filters<'a> {
    /// Refuses a filter that is not among the `known` ones, or that has no values.
    pub fn of(input: Input<'a>, known: &[&str]) -> Result<Filters<'a>> {
        let mut filters = Vec::new();
        for filter in input.list("Filters") {
            let (name, values) = (filter.required("Name")?, filter.texts("Values"));
            if !known.contains(&name) {
                refuse!("InvalidParameterValue", "Unrecognized filter name: {name}");
            }
            if values.is_empty() {
                refuse!(
                    "InvalidParameterCombination",
                    "The list of filter values must not be empty."
                );
            }
            filters.push((name, values));
        }
        Ok(Filters(filters))
    }

    /// Whether the filters of this name admit a resource that is known by any of these values, such as its identifier and its ARN.
    pub fn admit(&self, name: &str, known_as: &[&str]) -> bool {
        let mut named = self.0.iter().filter(|(own, _)| *own == name);
        let is_known = |value: &&str| {
            known_as
                .iter()
                .any(|known| without_region(known).eq(without_region(value)))
        };
        named.all(|(_, values)| values.iter().any(is_known))
    }
}

/// The parts of a name or an ARN. A resource has an ARN in every region.
fn without_region(text: &str) -> impl Iterator<Item = &str> {
    let parts = text.split(':').enumerate();
    parts
        .filter(|(index, _)| *index != 3 || !text.starts_with("arn:"))
        .map(|(_, part)| part)
}

/// One page by RDS's `Marker` and `MaxRecords`, and the marker of the next. See [`page_after`].
pub fn page<T>(input: Input<'_>, items: Vec<T>, key: impl Fn(&T) -> String) -> Result<(Vec<T>, Option<String>)> {
    let count = input.integer_within("MaxRecords", 20, 100)?.unwrap_or(100);
    page_after(input.text("Marker"), count, items, key)
}

/// Up to `count` items in the order of their keys, which are unique, and the marker of the next page if there is one.
///
/// A marker holds the last key, so resources that are created or deleted between two pages do not shift the others.
pub fn page_after<T>(
    marker: Option<&str>,
    count: usize,
    mut items: Vec<T>,
    key: impl Fn(&T) -> String,
) -> Result<(Vec<T>, Option<String>)> {
    if let Some(marker) = marker.filter(|marker| !marker.is_empty()) {
        let bytes = BASE64_URL_SAFE_NO_PAD.decode(marker).unwrap_or_default();
        let last: String = serde_json::from_slice(&bytes).map_err(|_| ApiError::invalid("The marker is invalid."))?;
        items.retain(|item| last < key(item));
    }
    items.sort_by_cached_key(&key);
    let has_more = count < items.len();
    items.truncate(count);
    let last = items
        .last()
        .filter(|_| has_more)
        .map(|item| serde_json::to_vec(&key(item)))
        .transpose()?;
    Ok((items, last.map(|last| BASE64_URL_SAFE_NO_PAD.encode(last))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_deletion_between_two_pages_skips_nothing() -> Result<()> {
        let (first, marker) = page_after(None, 2, vec!['d', 'a', 'c', 'b'], char::to_string)?;
        assert_eq!(first, ['a', 'b']);
        assert_eq!(
            page_after(marker.as_deref(), 2, vec!['d', 'c', 'b'], char::to_string)?,
            (vec!['c', 'd'], None)
        );
        assert!(page_after(Some("invented"), 2, vec!['a'], char::to_string).is_err());
        Ok(())
    }
}
