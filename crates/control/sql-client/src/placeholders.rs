//! Replaces `:name` with the engine's own placeholders, except in literals, quoted identifiers and comments.
//!
//! It assumes the engines' default rules for backslashes. Other rules can make a statement fail, but cannot turn a value into SQL.

use std::collections::BTreeMap;

use control_api::engine::{Dialect, EngineName};

use crate::driver::{Result, SqlError};
use crate::values::{Parameter, Value};

/// The size of all bound values. A parameter is sent once for each of its placeholders.
const BOUND_BYTES_MAX: usize = 4 << 20;

/// Returns the statement, and the parameter of each placeholder.
pub(crate) fn replace<'a>(
    engine: EngineName,
    sql: &str,
    parameters: &'a [Parameter],
) -> Result<(String, Vec<&'a Parameter>)> {
    let named = BTreeMap::from_iter(parameters.iter().map(|parameter| (parameter.name.as_str(), parameter)));
    if named.len() < parameters.len() {
        return Err(SqlError::Invalid("Two parameters have the same name.".to_owned()));
    }
    let (mut replaced, mut bound, mut bound_bytes, mut rest) = (String::new(), Vec::new(), 0, sql);
    while !rest.is_empty() {
        let token;
        (token, rest) = rest.split_at(token_length(engine, rest));
        let name = token.strip_prefix(':').filter(|name| name.starts_with(is_name));
        // An array slice or a label also has a colon.
        let follows_operand = replaced.ends_with(|last| is_name(last) || "[])".contains(last));
        match (name.and_then(|name| named.get(name)), name) {
            (Some(&parameter), _) => {
                bound.push(parameter);
                bound_bytes += Value::bytes(&parameter.value);
                replaced.extend(replaced.ends_with(is_name).then_some(' '));
                replaced += &if engine.dialect() == Dialect::Postgresql {
                    format!("${}", bound.len())
                } else {
                    "?".to_owned()
                };
            }
            (None, Some(name)) if !follows_operand => {
                return Err(SqlError::Invalid(format!("Cannot find parameter: {name}")));
            }
            // MariaDB's driver would take `label:loop` for a placeholder.
            (None, Some(name)) => replaced += &format!(": {name}"),
            (None, None) => replaced += token,
        }
        if BOUND_BYTES_MAX < bound_bytes {
            return Err(SqlError::Invalid(format!(
                "The parameters exceed {BOUND_BYTES_MAX} bytes."
            )));
        }
    }
    Ok((replaced, bound))
}

/// The length of the first token, which is positive and ends at a character boundary.
pub(crate) fn token_length(engine: EngineName, text: &str) -> usize {
    let through = |from: usize, end: &str| text[from..].find(end).map_or(text.len(), |at| from + at + end.len());
    let name_end = |from: usize| {
        text[from..]
            .find(|letter| !is_name(letter))
            .map_or(text.len(), |at| from + at)
    };
    match (engine.dialect(), text.as_bytes()) {
        (_, [b':', b':', ..]) => 2,
        (_, [b':', ..]) => name_end(1),
        (Dialect::Postgresql, [b'e' | b'E', b'\'', ..]) => 1 + escaped_string_length(&text.as_bytes()[1..]),
        (Dialect::Mysql, [b'\'' | b'"', ..]) => escaped_string_length(text.as_bytes()),
        (Dialect::Postgresql, [b'\'' | b'"', ..]) | (Dialect::Mysql, [b'`', ..]) => through(1, &text[..1]),
        (Dialect::Postgresql, [b'-', b'-', ..]) | (Dialect::Mysql, [b'#', ..] | [b'-', b'-', 0..=b' ', ..]) => {
            through(1, "\n")
        }
        (Dialect::Postgresql, [b'/', b'*', ..]) => nested_comment_length(text.as_bytes()),
        (Dialect::Mysql, [b'/', b'*', ..]) => through(2, "*/"),
        (Dialect::Postgresql, [b'$', ..]) if text[name_end(1)..].starts_with('$') => {
            let tag = &text[..=name_end(1)];
            through(tag.len(), tag)
        }
        _ => text
            .find(|letter| !is_name(letter) && letter != '$')
            .unwrap_or(text.len())
            .max(1),
    }
}

fn escaped_string_length(text: &[u8]) -> usize {
    let (quote, mut index) = (text[0], 1);
    while let Some(&byte) = text.get(index) {
        if byte == quote && text.get(index + 1) != Some(&quote) {
            return index + 1;
        }
        index += if byte == quote || byte == b'\\' { 2 } else { 1 };
    }
    text.len()
}

fn nested_comment_length(text: &[u8]) -> usize {
    let (mut depth, mut index) = (1, 2);
    while 0 < depth && index < text.len() {
        (depth, index) = match text[index..] {
            [b'/', b'*', ..] => (depth + 1, index + 2),
            [b'*', b'/', ..] => (depth - 1, index + 2),
            _ => (depth, index + 1),
        };
    }
    index
}

fn is_name(letter: char) -> bool {
    letter.is_ascii_alphanumeric() || letter == '_' || !letter.is_ascii()
}

#[cfg(test)]
mod tests {
    use control_api::engine::EngineName::{Mariadb, Mysql, Postgresql};

    use super::*;
    use crate::values::SqlType;

    fn replaced(engine: EngineName, sql: &str) -> Option<String> {
        let parameters = [Parameter {
            name: "a".to_owned(),
            sql_type: SqlType::Other,
            value: Value::Null,
        }];
        replace(engine, sql, &parameters).ok().map(|(sql, _)| sql)
    }

    #[test]
    fn literals_identifiers_and_comments_have_no_placeholders() {
        for text in [
            r"':a\'",
            r"E'''\' :a'",
            "\":a\"",
            "$$ :a $$",
            "$é$ $$ :a $é$",
            "/* /* */ :a */",
            "--:a\n",
            "b::a",
            "b$$",
        ] {
            assert_eq!(
                replaced(Postgresql, &format!("{text} :a, :a")),
                Some(format!("{text} $1, $2"))
            );
        }
        for text in [r"'\' :a'", "`:a`", "/* /* :a */", "# :a\n", "-- :a\n", "1--1", "@b:=1"] {
            for engine in [Mariadb, Mysql] {
                assert_eq!(replaced(engine, &format!("{text} :a")), Some(format!("{text} ?")));
            }
        }
    }

    #[test]
    fn a_missing_parameter_is_refused_but_a_slice_is_not() {
        assert_eq!(replaced(Postgresql, "SELECT :ab"), None);
        assert_eq!(
            replaced(Postgresql, "b[1:n] LIMIT:a").as_deref(),
            Some("b[1: n] LIMIT $1")
        );
    }

    #[test]
    fn no_short_text_causes_a_panic() {
        let letters = Vec::from_iter(":a'\\é$/*-E".chars());
        for number in 0..10_000 {
            let sql = String::from_iter([1, 10, 100, 1000].map(|unit| letters[number / unit % 10]));
            EngineName::ALL.iter().for_each(|engine| drop(replaced(*engine, &sql)));
        }
    }
}
