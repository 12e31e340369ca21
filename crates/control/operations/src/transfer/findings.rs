//! The rows that the queries of an import or an export return, each as a kind and a text.

use std::collections::{BTreeMap, BTreeSet};

/// The names that one message lists.
const NAMES_MAX: usize = 30;

/// The texts by their kinds, in the encoding of their database.
#[derive(Default)]
pub(super) struct Findings(BTreeMap<Vec<u8>, Vec<Vec<u8>>>);

impl Findings {
    /// Each row is a kind, a space and a text.
    pub(super) fn add(&mut self, rows: Vec<Vec<u8>>) {
        for row in rows {
            let mut parts = row.splitn(2, |byte| *byte == b' ').map(<[u8]>::to_vec);
            self.0
                .entry(parts.next().unwrap_or_default())
                .or_default()
                .extend(parts);
        }
    }

    /// Removes the texts of a kind, and joins them as statements for a single-user server.
    pub(super) fn take_statements(&mut self, kind: &str) -> Vec<u8> {
        let statements = self.0.remove(kind.as_bytes()).into_iter().flatten();
        statements
            .flat_map(|statement| [&statement[..], b";\n\n"].concat())
            .collect()
    }

    /// Removes the texts of a kind.
    pub(super) fn take(&mut self, kind: &str) -> Vec<String> {
        let texts = self.0.remove(kind.as_bytes()).into_iter().flatten();
        texts.map(|text| String::from_utf8_lossy(&text).into_owned()).collect()
    }

    /// A warning for each of these kinds that has occurred.
    pub(super) fn warnings(&mut self, kinds: &[(&str, &str)]) -> Vec<String> {
        kinds
            .iter()
            .filter_map(|(kind, statement)| {
                // Each database reports the defaults of roles.
                let (mut names, mut seen) = (self.take(kind), BTreeSet::new());
                names.retain(|name| seen.insert(name.clone()));
                listed(statement, &names)
            })
            .collect()
    }
}

/// A statement and the names that it concerns, unless there are none.
pub(super) fn listed(statement: &str, names: &[String]) -> Option<String> {
    let (shown, rest) = names.split_at(names.len().min(NAMES_MAX));
    let rest = if rest.is_empty() {
        String::new()
    } else {
        format!(" and {} more", rest.len())
    };
    (!names.is_empty()).then(|| format!("{statement}: {}{rest}", shown.join(", ")))
}

/// The query for the kinds `unlogged`, `own-setting`, `asynchronous`, `library-path`, [`PREPARED`] and [`SUBSCRIPTIONS`].
pub(super) const COMMON: &str = include_str!("common.sql");
pub(super) const PREPARED: (&str, &str) = (
    "prepared",
    "these transactions are still prepared, and must be committed or rolled back",
);
pub(super) const SUBSCRIPTIONS: (&str, &str) = (
    "subscription",
    "these subscriptions are disabled; enable one only if the original has received nothing since, and stays off",
);
/// A publisher sends each change once, so the copy must not compete with its original.
pub(super) const DISABLE_SUBSCRIPTIONS: &str = "UPDATE pg_subscription SET subenabled = false
    WHERE subenabled AND subdbid = (SELECT oid FROM pg_database WHERE datname = current_database());\n\n";
