//! Carries a source's `pg_hba.conf` over to the imported cluster.
//!
//! Invariant: a login over TCP that the source refuses because of its role or its database is refused afterwards too, except the
//! administrator's on loopback.

use std::path::Path;

use anyhow::{Context, Result};
use control_api::{Error, error, require};

const HINT: &str = "name a readable file with all of the source's rules in --import-hba";
/// Borealis's commands log in by these.
const OWN_RULES: &str = "\
# Who may connect to PostgreSQL. Only the server's own user can reach the Unix socket.
local all         all                   trust
local replication all                   trust
host  all         postgres 127.0.0.1/32 scram-sha-256
host  all         postgres ::1/128      scram-sha-256

# From the imported server.
";
const REJECTION: &str = "
# The imported server admitted nobody else. These lines also override the networks of `borealis up --allow`.
host all all all reject
";

/// The source's rules for TCP.
#[derive(Clone)]
pub(super) struct LoginRules(Vec<Vec<String>>);

/// The error for a server whose file is neither in its base backup nor readable through SQL.
pub(super) fn unavailable() -> Error {
    error!(InvalidState, "the source's pg_hba.conf is outside its data directory, and the role cannot read it"; "{HINT}")
}

impl LoginRules {
    pub(super) fn read(path: &Path) -> Result<LoginRules> {
        let text = std::fs::read(path);
        let text = text.with_context(
            || error!(InvalidState, "the source's login rules in {} cannot be read", path.display(); "{HINT}"),
        )?;
        LoginRules::parse(&String::from_utf8_lossy(&text))
    }

    pub(super) fn parse(text: &str) -> Result<LoginRules> {
        let text = text
            .trim_start_matches('\u{feff}')
            .replace("\\\r\n", "")
            .replace("\\\n", "");
        let mut rules = Vec::from_iter(text.lines().map(fields));
        rules.retain(|rule| rule.first().is_some_and(|kind| kind != "local"));
        for rule in &mut rules {
            let line = rule.join(" ");
            let names_file = |field: &String| field.split(',').any(|name| name.starts_with('@'));
            require!(!rule[0].starts_with("include") && !rule.iter().take(3).any(names_file), Unsupported,
                "the source's pg_hba.conf refers to another file: {}", rule.iter().take(3).cloned().collect::<Vec<_>>().join(" "); "{HINT}");
            let method = method_at(rule).filter(|_| rule[0].starts_with("host"));
            let method = method.with_context(
                || error!(InvalidState, "the source's pg_hba.conf has an invalid line: {line}"; "{HINT}"),
            )?;
            if rule[method] == "trust" {
                "scram-sha-256".clone_into(&mut rule[method]);
            }
        }
        Ok(LoginRules(rules))
    }

    /// The cluster's file. In a directory that `admits_others` than the source did, the source's networks are a restriction too.
    pub(super) fn file(&self, admits_others: bool) -> String {
        let rules = String::from_iter(self.0.iter().map(|rule| rule.join(" ") + "\n"));
        [
            OWN_RULES,
            &rules,
            if admits_others || self.is_selective() {
                REJECTION
            } else {
                ""
            },
        ]
        .concat()
    }

    /// What the operator has to know.
    pub(super) fn warnings(&self) -> Vec<String> {
        let mut warnings =
            vec!["pg_hba.conf has the source's rules for TCP, with passwords in place of `trust`".to_owned()];
        if self
            .0
            .iter()
            .any(|rule| !asks_only_for_password(rule) && rule.last().is_some_and(|method| method != "reject"))
        {
            warnings.push(
                "some of those rules need what is left out, such as certificates, a keytab or pg_ident.conf".to_owned(),
            );
        }
        warnings
    }

    /// Whether a rule distinguishes clients by more than their address.
    fn is_selective(&self) -> bool {
        let mut rules = self.0.iter().filter(|rule| rule[1] != "replication");
        rules.any(|rule| rule[1] != "all" || rule[2] != "all" || !asks_only_for_password(rule))
    }
}

fn asks_only_for_password(rule: &[String]) -> bool {
    method_at(rule) == Some(rule.len() - 1)
        && ["md5", "password", "scram-sha-256"].contains(&rule[rule.len() - 1].as_str())
}

/// An address without a prefix length is followed by its mask.
fn method_at(rule: &[String]) -> Option<usize> {
    let has_mask = rule.get(3)?.parse::<std::net::IpAddr>().is_ok();
    Some(4 + usize::from(has_mask)).filter(|at| *at < rule.len())
}

/// The fields of a line as they are written. A list may have blanks after its commas.
fn fields(line: &str) -> Vec<String> {
    let (mut fields, mut is_quoted) = (vec![String::new()], false);
    for letter in line.chars() {
        is_quoted ^= letter == '"';
        let last = fields.last_mut().expect("it begins with one");
        match letter {
            '#' if !is_quoted => break,
            ' ' | '\t' | '\r' if !is_quoted => {
                if !last.is_empty() && !last.ends_with(',') {
                    fields.push(String::new());
                }
            }
            _ => last.push(letter),
        }
    }
    fields.pop_if(|last| last.is_empty());
    fields
}

#[cfg(test)]
mod tests {
    use super::*;

    fn imported(text: &str) -> String {
        LoginRules::parse(text).unwrap().file(false).replace(OWN_RULES, "")
    }

    #[test]
    fn narrow_rules_are_kept_and_nothing_follows_them() {
        let source = "local all all peer\r\nhost \"a # b\", c  +staff \\\n 10.0.0.0 255.0.0.0 trust # office\r\n";
        assert_eq!(
            imported(source),
            format!("host \"a # b\",c +staff 10.0.0.0 255.0.0.0 scram-sha-256\n{REJECTION}")
        );
        assert!(imported("hostssl all all all md5 clientcert=verify-full").ends_with(REJECTION));
    }

    #[test]
    fn the_rules_of_initdb_leave_room_for_the_allowed_networks() {
        let source = "host all all ::1/128 trust\nhost replication all ::1/128 trust\n";
        assert_eq!(imported(source), source.replace("trust", "scram-sha-256"));
        assert!(LoginRules::parse(source).unwrap().file(true).ends_with(REJECTION));
    }

    #[test]
    fn rules_that_cannot_be_kept_are_refused() {
        for source in [
            "include other.conf",
            "host all a,@admins all md5",
            "host all all",
            "all all all all md5",
        ] {
            assert!(LoginRules::parse(source).is_err(), "{source}");
        }
    }
}
