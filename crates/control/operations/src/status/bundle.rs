//! The bundle for a bug report.
//!
//! Invariant: free text is copied only from modules that never see a statement or a credential. Of other log lines, only the
//! time, the level, the module and the name of the event remain.

use std::collections::BTreeMap;

use anyhow::Result;
use control_api::hosts::GetVersions;
use control_api::status::{Bundle, CollectBundle, Diagnose, GetTopology};
use control_api::storage::ListStorageNodes;
use serde_json::{Value, json};

use crate::context::{Context, Query};

const LINES_MAX: usize = 5000;
/// The lines of these modules are copied whole.
const SAFE_MODULES: [&str; 18] = [
    "agent::assignment",
    "agent::component",
    "agent::peers",
    "agent::planning",
    "agent::progress",
    "agent::silence",
    "agent::watchdog",
    "agent::write_quorum",
    "compute::holding",
    "compute::lease",
    "compute::process",
    "compute::recovery",
    "compute::shipping",
    "gateway::",
    "node_link::",
    "page_store::",
    "storage_node::group_commit",
    "storage_node::upkeep",
];
/// These fields of the state may quote a user or a database server.
const UNSAFE_FIELDS: [&str; 10] = [
    "activity",
    "endpoints",
    "error",
    "failure",
    "notices",
    "problem",
    "reasons",
    "tables_at_risk",
    "tags",
    "message",
];

impl Query for CollectBundle {
    fn run(self, context: &Context<'_>) -> Result<Bundle> {
        // A bundle is needed most when queries fail.
        let or_code =
            |result: Result<Value>| result.unwrap_or_else(|error| json!(control_api::Error::from(error).code));
        let mut state = json!({
            "versions": or_code(context.query(GetVersions)),
            "diagnosis": or_code(context.query(Diagnose)),
            "topology": or_code(context.query(GetTopology)),
            "storage": or_code(context.query(ListStorageNodes)),
        });
        redact(&mut state);
        context.host()?;
        let mut logs = BTreeMap::new();
        for layout in [context.home.clone()]
            .into_iter()
            .chain(context.layout().ok().filter(|one| !one.is_home()))
        {
            for entry in std::fs::read_dir(layout.log_file("agent").with_file_name(""))? {
                let entry = entry?;
                let name = entry.file_name().to_string_lossy().into_owned();
                // The query logs of MariaDB and MySQL consist of statements.
                if name.ends_with(".log")
                    && !name.starts_with("mariadb")
                    && !name.starts_with("mysql")
                    && entry.file_type()?.is_file()
                {
                    let bytes = std::fs::read(entry.path())?;
                    let mut lines = Vec::from_iter(
                        String::from_utf8_lossy(&bytes)
                            .lines()
                            .rev()
                            .filter_map(safe_part)
                            .take(LINES_MAX),
                    );
                    lines.reverse();
                    logs.insert(format!("{}/{name}", layout.name()), lines);
                }
            }
        }
        Ok(Bundle { state, logs })
    }
}

fn redact(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            fields.retain(|name, _| !UNSAFE_FIELDS.contains(&name.as_str()));
            fields.values_mut().for_each(redact);
        }
        Value::Array(items) => items.iter_mut().for_each(redact),
        Value::String(text) if text.contains("://") => "(it has a URL)".clone_into(text),
        _ => {}
    }
}

/// What may be shared of a line in either format.
fn safe_part(line: &str) -> Option<String> {
    let parsed = serde_json::from_str::<Value>(line).unwrap_or_default();
    let mut words = line.split_whitespace();
    let [time, level, module, message] = ["/timestamp", "/level", "/target", "/fields/message"].map(|field| {
        parsed
            .pointer(field)
            .map_or(words.next(), Value::as_str)
            .unwrap_or_default()
    });
    time.parse::<jiff::Timestamp>()
        .ok()
        .zip(level.parse::<tracing::Level>().ok())?;
    if SAFE_MODULES.iter().any(|safe| module.starts_with(safe)) {
        return Some(line.to_owned());
    }
    // The lines of a database server have no module path.
    let event = message
        .split([' ', ':'])
        .next()
        .filter(|word| module.contains("::") && word.contains('.'));
    Some(format!("{time} {level} {module} {}", event.unwrap_or("(omitted)")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_safe_modules_keep_their_text() {
        let of = |rest: &str| safe_part(&format!("2027-01-02T18:07:59Z WARN {rest}")).map(|line| line[26..].to_owned());
        assert_eq!(
            of("gateway::peer: host.connect host=a").as_deref(),
            Some("gateway::peer: host.connect host=a")
        );
        assert_eq!(
            of("agent::password: password.reset: secret").as_deref(),
            Some("agent::password: password.reset")
        );
        assert_eq!(of("postgres: t.secret = 1").as_deref(), Some("postgres: (omitted)"));
        assert_eq!(safe_part("WHERE name = 'secret'"), None);
        let line = r#"{"timestamp":"2027-01-02T18:07:59Z","level":"INFO","fields":{"message":"a.b: secret"},"target":"proxy::client"}"#;
        assert_eq!(
            safe_part(line).as_deref(),
            Some("2027-01-02T18:07:59Z INFO proxy::client a.b")
        );
    }
}
