//! Decides from a statement's first words whether it can commit. Anything that is not recognized can.

use crate::head::{Head, Outcome, Transaction};

/// What a request can do to a transaction.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum Class {
    /// It runs no statement, so the next server can carry it out instead.
    Repeatable,
    /// The same, and it ends the transaction.
    Rollback,
    /// It writes only through stored functions.
    Read,
    /// It commits in autocommit mode only, because triggers and stored functions cannot.
    Write,
    /// Like a read, but it may commit the open transaction.
    Control,
    Commit,
    #[default]
    Other,
}

impl Class {
    pub(crate) fn of(text: &[u8], may_be_several: bool) -> Class {
        let end = text
            .iter()
            .rposition(|byte| !byte.is_ascii_whitespace() && *byte != b';');
        let mut rest = &text[..end.map_or(0, |end| end + 1)];
        if may_be_several && rest.contains(&b';') {
            return Class::Other;
        }
        let (first, second) = (take_word(&mut rest), take_word(&mut rest));
        let is = |word: &[u8], known: &[&str]| known.iter().any(|known| word.eq_ignore_ascii_case(known.as_bytes()));
        let is_alone = is(second, &["", "work"]) && rest.is_empty();
        let is_assignment = rest.starts_with(b"@") || !is(second, &["", "statement", "password", "default"]);
        if is(
            first,
            &[
                "select",
                "with",
                "values",
                "do",
                "show",
                "explain",
                "describe",
                "desc",
                "use",
                "savepoint",
                "release",
            ],
        ) {
            Class::Read
        } else if is(first, &["insert", "update", "delete", "replace"]) {
            Class::Write
        } else if is(first, &["commit"]) && is_alone {
            Class::Commit
        } else if is(first, &["rollback"]) {
            if is_alone { Class::Rollback } else { Class::Read }
        } else if (is(first, &["begin"]) && is_alone)
            || (is(first, &["start"]) && is(second, &["transaction"]))
            || (is(first, &["set"]) && is_assignment)
        {
            Class::Control
        } else {
            Class::Other
        }
    }

    pub(crate) fn is_repeatable(self) -> bool {
        matches!(self, Class::Repeatable | Class::Rollback)
    }

    /// The outcome if the server exits during such a request.
    pub(crate) fn outcome(self, head: &Head, may_write: bool) -> Outcome {
        let has_transaction = head.transaction != Transaction::None;
        let may_commit = match self {
            Class::Commit if has_transaction => return Outcome::Unknown,
            Class::Repeatable | Class::Rollback | Class::Commit => false,
            Class::Read => may_write && !head.defers_commit(),
            Class::Write => !head.defers_commit(),
            Class::Control => may_write || has_transaction,
            Class::Other => true,
        };
        if may_commit {
            head.doubtful_outcome()
        } else {
            Outcome::RolledBack
        }
    }
}

/// Takes the next word. It is empty if anything else comes first, such as a comment that MariaDB executes.
fn take_word<'a>(text: &mut &'a [u8]) -> &'a [u8] {
    let after = |rest: &'a [u8], end: &[u8]| {
        let at = rest.windows(end.len()).position(|window| window == end);
        at.map_or(&[][..], |at| &rest[at + end.len()..])
    };
    loop {
        *text = match *text {
            [b'/', b'*', b'!', ..] | [b'/', b'*', b'M', b'!', ..] => break,
            [b'/', b'*', rest @ ..] => after(rest, b"*/"),
            [b'#', rest @ ..] | [b'-', b'-', b' ', rest @ ..] => after(rest, b"\n"),
            [b'(' | b' ' | b'\t' | b'\r' | b'\n', rest @ ..] => rest,
            _ => break,
        };
    }
    let is_letter = |byte: &&u8| byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'$' | 0x80..);
    text.split_off(..text.iter().take_while(is_letter).count())
        .unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_statement_that_is_recognized_whole_cannot_commit() {
        for (text, expected) in [
            ("/* a */ -- b\n (Select 1) ;\n", Class::Read),
            ("ROLLBACK TO a", Class::Read),
            ("rollback work;", Class::Rollback),
            ("INSERT/**/INTO t VALUES (1)", Class::Write),
            ("COMMIT", Class::Commit),
            ("SET @@autocommit = 1", Class::Control),
            ("START TRANSACTION READ ONLY", Class::Control),
            ("COMMIT AND CHAIN", Class::Other),
            ("SELECT 1; COMMIT", Class::Other),
            ("/*!CREATE TABLE t */ SELECT 1", Class::Other),
            ("SET /*M! STATEMENT */ a = 1 FOR DROP TABLE t", Class::Other),
            ("SET STATEMENT a = 1 FOR DELETE FROM t", Class::Other),
            ("BEGIN NOT ATOMIC END", Class::Other),
            ("select_all()", Class::Other),
            ("", Class::Other),
        ] {
            assert_eq!(Class::of(text.as_bytes(), true), expected, "{text}");
        }
    }
}
