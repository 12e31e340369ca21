//! What was mapped or skipped, with equal findings counted together.

use std::collections::BTreeMap;

use crate::config::{EXCERPT_BYTES_MAX, FINDINGS_MAX};

/// What happened to a clause or a statement.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Action {
    /// Another one has taken its place.
    Mapped,
    /// It has no effect.
    Skipped,
    /// The server has run it with a warning.
    Warned,
}

/// One kind of finding.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Finding {
    /// What happened.
    pub action: Action,
    /// The clause, the statement or the warning.
    pub subject: String,
    /// The replacement, the consequence or the first message.
    pub detail: String,
    /// How often it occurs.
    pub count: u64,
    /// The line of the first statement that has it.
    pub first_line: u64,
}

/// The findings of one dump.
#[derive(Default)]
pub struct Report {
    /// The line of the current statement.
    pub(crate) line: u64,
    findings: Vec<Finding>,
    indexes: BTreeMap<(Action, String), usize>,
}

impl Report {
    /// The findings in the order of the dump.
    pub fn findings(&self) -> &[Finding] {
        &self.findings
    }

    /// Records a finding about the current statement.
    pub fn add(&mut self, action: Action, subject: &str, detail: &str) {
        let (mut key, mut detail) = ((action, excerpt(subject.as_bytes())), detail);
        if FINDINGS_MAX <= self.findings.len() && !self.indexes.contains_key(&key) {
            (key.1, detail) = ("others".to_owned(), "the report is full");
        }
        let index = *self.indexes.entry(key).or_insert_with_key(|(_, subject)| {
            self.findings.push(Finding {
                action,
                subject: subject.clone(),
                detail: excerpt(detail.as_bytes()),
                count: 0,
                first_line: self.line,
            });
            self.findings.len() - 1
        });
        self.findings[index].count += 1;
    }

    pub(crate) fn map(&mut self, subject: &str, replacement: &str) {
        self.add(Action::Mapped, subject, replacement);
    }

    pub(crate) fn skip(&mut self, subject: &str, consequence: &str) {
        self.add(Action::Skipped, subject, consequence);
    }
}

/// The beginning of a text, as one line that is safe for a terminal.
pub(crate) fn excerpt(text: &[u8]) -> String {
    String::from_utf8_lossy(&text[..text.len().min(EXCERPT_BYTES_MAX)]).replace(char::is_control, " ")
}
