//! Replaces the literals of a statement with `?`, and removes its comments.
//!
//! Invariant: where the end of a string depends on a session's settings or encoding, the rest of the statement is dropped.

/// How much of a statement is read. PostgreSQL shows as much of a running statement by default.
pub const STATEMENT_BYTES_MAX: usize = 1023;
/// Ends a text that is incomplete.
const ELLIPSIS: &[u8] = b" ...";
/// The length of a normalized statement.
pub(crate) const TEXT_BYTES_MAX: usize = STATEMENT_BYTES_MAX + ELLIPSIS.len();

/// The lexical rules of an engine.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Dialect {
    /// Dollar quotes, nested comments, and identifiers in double quotes.
    Postgresql,
    /// Strings in double quotes, `#` comments, and identifiers in backticks.
    Mariadb,
}

enum Token {
    Space,
    Literal,
    Verbatim,
}

/// The text that all executions of a statement have in common. A list of literals, or of equal rows, becomes its first element.
pub fn normalize(statement: &[u8], dialect: Dialect) -> String {
    let mut text = Vec::new();
    normalize_into(statement, dialect, &mut text);
    String::from_utf8_lossy(&text).into_owned()
}

pub(crate) fn normalize_into(statement: &[u8], dialect: Dialect, text: &mut Vec<u8>) {
    text.clear();
    let mut rest = &statement[..statement.len().min(STATEMENT_BYTES_MAX)];
    while let Some((token, length)) = next_token(rest, dialect) {
        match token {
            Token::Space if matches!(text.last(), None | Some(b' ')) => {}
            Token::Space => text.push(b' '),
            Token::Literal => push_literal(text),
            Token::Verbatim if rest[0] == b')' => close_row(text),
            Token::Verbatim => text.extend_from_slice(&rest[..length]),
        }
        rest = &rest[length..];
    }
    let is_cut = !rest.is_empty() || STATEMENT_BYTES_MAX <= statement.len();
    // The place at which a list is cut depends on the lengths of its literals.
    let trailing: &[u8] = if is_cut { b" ?,()-$" } else { b" ;" };
    while text.pop_if(|byte| trailing.contains(byte)).is_some() {}
    if is_cut {
        text.extend_from_slice(ELLIPSIS);
    }
}

/// The first token and its length, or `None` if there is none or its end is unknown.
fn next_token(rest: &[u8], dialect: Dialect) -> Option<(Token, usize)> {
    use Dialect::{Mariadb, Postgresql};
    Some(match (rest, dialect) {
        ([], _) => return None,
        ([..=b' ', ..], _) => (Token::Space, 1),
        ([b'\'', ..], _) | ([b'"', ..], Mariadb) => (Token::Literal, quoted_length(rest)?),
        ([b'"', ..], Postgresql) | ([b'`', ..], Mariadb) => (Token::Verbatim, quoted_length(rest)?),
        ([b'-', b'-', ..], Postgresql) => (Token::Space, span(rest, |byte| byte != b'\n' && byte != b'\r')),
        ([b'-', b'-', ..=b' ', ..] | [b'#', ..], Mariadb) => (Token::Space, span(rest, |byte| byte != b'\n')),
        // MariaDB executes the contents of these comments.
        ([b'/', b'*', b'!', ..] | [b'/', b'*', b'M', b'!', ..], Mariadb) => (Token::Verbatim, 2),
        ([b'/', b'*', ..], _) => (Token::Space, comment_length(rest, dialect)?),
        ([b'0'..=b'9', ..] | [b'.', b'0'..=b'9', ..], _) | ([b'$', b'0'..=b'9', ..], Postgresql) => (
            Token::Literal,
            1 + span(&rest[1..], |byte| byte.is_ascii_alphanumeric() || byte == b'.'),
        ),
        ([b'?', ..], Mariadb) => (Token::Literal, 1),
        ([b'$', ..], Postgresql) => (Token::Literal, dollar_quoted_length(rest)?),
        _ => (Token::Verbatim, span(rest, is_word).max(1)),
    })
}

fn is_word(byte: u8) -> bool {
    matches!(byte, b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'_' | b'$' | 0x80..)
}

fn span(bytes: &[u8], belongs: impl Fn(u8) -> bool) -> usize {
    bytes.iter().position(|byte| !belongs(*byte)).unwrap_or(bytes.len())
}

fn quoted_length(rest: &[u8]) -> Option<usize> {
    let (quote, mut at) = (rest[0], 1);
    loop {
        at += rest[at..].iter().position(|byte| *byte == quote)?;
        if rest[at - 1] == b'\\' {
            return None;
        }
        if rest.get(at + 1) != Some(&quote) {
            return Some(at + 1);
        }
        at += 2;
    }
}

fn dollar_quoted_length(rest: &[u8]) -> Option<usize> {
    let (tag, body) = rest.split_at_checked(2 + span(&rest[1..], |byte| byte != b'$'))?;
    Some(2 * tag.len() + body.windows(tag.len()).position(|window| window == tag)?)
}

fn comment_length(rest: &[u8], dialect: Dialect) -> Option<usize> {
    let (mut depth, mut at) = (1, 2);
    while 0 < depth {
        (depth, at) = match rest.get(at..at + 2)? {
            b"*/" => (depth - 1, at + 2),
            b"/*" if dialect == Dialect::Postgresql => (depth + 1, at + 2),
            _ => (depth, at + 1),
        };
    }
    Some(at)
}

fn push_literal(text: &mut Vec<u8>) {
    // A minus that follows an operator or a delimiter is the literal's sign.
    let before_minus = text.strip_suffix(b"-").and_then(|text| text.trim_ascii_end().last());
    if before_minus.is_some_and(|byte| b"(,=<>+-*/[".contains(byte)) {
        text.pop();
    }
    match before_comma(text).filter(|list| list.ends_with(b"?")) {
        Some(list) => text.truncate(list.len()),
        None => text.push(b'?'),
    }
}

fn close_row(text: &mut Vec<u8>) {
    text.push(b')');
    if let Some(start) = text.iter().rposition(|byte| *byte == b'(')
        && let Some(list) = before_comma(&text[..start]).filter(|list| list.ends_with(&text[start..]))
    {
        text.truncate(list.len());
    }
}

fn before_comma(text: &[u8]) -> Option<&[u8]> {
    Some(text.trim_ascii_end().strip_suffix(b",")?.trim_ascii_end())
}

#[cfg(test)]
mod tests {
    use super::Dialect::{Mariadb, Postgresql};
    use super::*;

    const CASES: &[(Dialect, &str, &str)] = &[
        (
            Postgresql,
            " SELECT a1,\n\t\"b'\" FROM t WHERE c = 'se''cret';",
            "SELECT a1, \"b'\" FROM t WHERE c = ?",
        ),
        (Postgresql, "SET a = a + -1.5, b = b - $2", "SET a = a + ?, b = b - ?"),
        (
            Postgresql,
            "DO $x$ $$ 'secret $x$; SELECT $$secret$$, a$b",
            "DO ?; SELECT ?, a$b",
        ),
        (
            Postgresql,
            "a /* /* ' */ secret */ b -- secret'\r'secret\nsecret'",
            "a b ?",
        ),
        (Postgresql, "VALUES (1, 'a'), (-2, 'b'),(3,'c')", "VALUES (?)"),
        (Postgresql, r"SELECT 'a\', 'secret'", "SELECT ..."),
        (Mariadb, r"SELECT 'a\' secret'", "SELECT ..."),
        (Mariadb, "SELECT `a'`, \"secret\", 0xAB # secret", "SELECT `a'`, ?"),
        (Mariadb, "SELECT 1--'\nsecret' /* /* */ a", "SELECT ?-? a"),
        (Mariadb, "/*! SET a = '*/ secret' */", "/*! SET a = ? */"),
    ];

    #[test]
    fn literals_and_comments_are_removed_wherever_a_statement_is_cut() {
        for (dialect, statement, expected) in CASES {
            assert_eq!(normalize(statement.as_bytes(), *dialect), *expected);
            for length in 0..statement.len() {
                assert!(!normalize(&statement.as_bytes()[..length], *dialect).contains("cre"));
            }
        }
    }

    #[test]
    fn long_lists_have_one_text() {
        for width in 0..40 {
            let rows = format!("(-1, '{}'), ", "x".repeat(width)).repeat(200);
            let text = normalize(format!("INSERT INTO t VALUES {rows}").as_bytes(), Postgresql);
            assert_eq!(text, "INSERT INTO t VALUES ...");
        }
    }

    #[test]
    fn any_sequence_of_delimiters_is_accepted() {
        const ALPHABET: &[u8; 16] = b"'\"`$\\/*-(),?1a \xff";
        for number in (0..1 << 20).step_by(17) {
            let statement = [0, 4, 8, 12, 16].map(|shift| ALPHABET[(number >> shift) & 15]);
            normalize(&statement, Postgresql);
            normalize(&statement, Mariadb);
        }
    }
}
