//! Validates destinations, which are URLs or the ARNs of topics.

use anyhow::Result;
use control_api::require;
use metadata_store::Store;
use reqwest::Url;

use crate::config::{NAME_BYTES_MAX, URL_BYTES_MAX};
use crate::topics;

/// Refuses anything but an HTTP or HTTPS URL and the ARN of an existing topic.
pub fn check_destination(store: &dyn Store, destination: &str) -> Result<()> {
    if !topics::is_arn(destination) {
        return check_url(destination);
    }
    require!(topics::find(store, destination)?.is_some(), NotFound, "there is no topic {destination:?}";
        "create it with `aws sns create-topic`, or give a URL");
    Ok(())
}

/// Refuses anything but an HTTP or HTTPS URL.
pub fn check_url(url: &str) -> Result<()> {
    let is_valid = (url.starts_with("http://") || url.starts_with("https://"))
        && url.len() <= URL_BYTES_MAX
        && !url.contains(|letter: char| letter.is_control() || letter.is_whitespace())
        && Url::parse(url).is_ok();
    require!(
        is_valid,
        InvalidArgument,
        "the destination is not an HTTP or HTTPS URL of up to {URL_BYTES_MAX} bytes"
    );
    Ok(())
}

/// Refuses an invalid name of a subscription or a topic.
pub fn check_name(what: &str, name: &str) -> Result<()> {
    let is_valid = (1..=NAME_BYTES_MAX).contains(&name.len())
        && name
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte));
    require!(
        is_valid,
        InvalidArgument,
        "a {what}'s name has 1 to {NAME_BYTES_MAX} letters, digits, hyphens and underscores"
    );
    Ok(())
}
