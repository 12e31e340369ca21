//! The HTTP proxies through which outside services are reached.

use std::fmt;

use hyper_util::client::proxy::matcher::Matcher;
use serde::{Deserialize, Serialize};

/// HTTP proxies. Their URLs may contain passwords.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Proxy {
    /// The proxy for `http://` servers.
    pub http: Option<String>,
    /// The proxy for `https://` servers.
    pub https: Option<String>,
    /// Hosts that are reached directly, in the syntax of `NO_PROXY`.
    pub exclusions: Option<String>,
}

impl Proxy {
    /// One proxy for all servers.
    pub fn all(url: &str) -> Proxy {
        Proxy {
            http: Some(url.to_owned()),
            https: Some(url.to_owned()),
            exclusions: None,
        }
    }

    /// The proxies that the usual variables name, in lower or upper case.
    pub fn of_variables(variable: &dyn Fn(&str) -> Option<String>) -> Option<Proxy> {
        let get = |name: &str| variable(name).or_else(|| variable(&name.to_uppercase()));
        let [http, https] = ["http_proxy", "https_proxy"].map(|name| get(name).or_else(|| get("all_proxy")));
        (http.is_some() || https.is_some()).then(|| Proxy {
            http,
            https,
            exclusions: get("no_proxy"),
        })
    }

    /// The proxy for this URL, unless its server is reached directly.
    pub fn for_server(&self, url: &str) -> Option<&str> {
        let (url, exclusions) = (
            url.parse::<http::Uri>().ok()?,
            self.exclusions.as_deref().unwrap_or_default(),
        );
        // The matcher ignores an invalid proxy, which must be reported instead. It applies `*` to names only, not to addresses.
        let matcher = Matcher::builder()
            .all("http://proxy.invalid")
            .no(exclusions)
            .build_lossy();
        matcher.intercept(&url).filter(|_| exclusions != "*")?;
        match url.scheme_str() {
            Some("https") => self.https.as_deref(),
            _ => self.http.as_deref(),
        }
    }
}

impl fmt::Debug for Proxy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Proxy")
    }
}
