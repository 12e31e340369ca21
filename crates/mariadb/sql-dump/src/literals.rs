//! Protects the strings in a table's defaults, generated columns and checks.
//!
//! MySQL 8 writes each of them with an introducer, as in `_utf8mb4'Köln'`. MariaDB stores such a string without escaping it, so that
//! anything but short, plain ASCII would silently change. It stores a string without an introducer correctly, in the table's character set.
//!
//! Source: item.cc (`Item_string::print`), table.cc (`parse_vcol_defs`) of MariaDB 10.11.

use std::ops::Range;

use crate::error::Problem;
use crate::lexer::Kind;
use crate::report::{Report, excerpt};
use crate::statement::Statement;

/// MariaDB cuts a string with an introducer a little beyond this length.
const INTACT_BYTES_MAX: usize = 500;

/// Removes the harmful introducers from the expressions of a column or a constraint. `table` is the token with the table's name.
pub(crate) fn adapt(
    statement: &mut Statement<'_>,
    item: Range<usize>,
    table: usize,
    report: &mut Report,
) -> Result<(), Problem> {
    let expressions = Vec::from_iter(statement.outer(item).filter_map(|at| statement.enclosed(at)));
    for at in expressions.into_iter().flatten() {
        let (Some(Kind::Text), [b'_', ..], [_, text @ .., _]) =
            (statement.kind(at + 1), statement.current(at), statement.raw(at + 1))
        else {
            continue;
        };
        let is_plain = |byte: &u8| matches!(byte, b' '..=b'~') && !b"\\'".contains(byte);
        if text.len() <= INTACT_BYTES_MAX && text.iter().all(is_plain) {
            continue;
        }
        let keeps_meaning = match text.is_ascii() {
            true => !statement.is(at, "_binary|_ucs2|_utf16|_utf16le|_utf32"),
            false => statement.is(at, "_utf8mb4|_utf8mb3|_utf8") && fits_table(statement, text),
        };
        if !keeps_meaning {
            return Err(Problem::Literal(excerpt(statement.value(table).as_bytes())));
        }
        report.map(
            &format!("introducer {} in an expression", statement.value(at)),
            "none, because MariaDB would change the string",
        );
        statement.remove(at..at + 1);
    }
    Ok(())
}

fn fits_table(statement: &Statement<'_>, utf8: &[u8]) -> bool {
    statement.find(statement.all(), "CHARSET =").is_none_or(|at| {
        statement.is(at + 2, "utf8mb4") || statement.is(at + 2, "utf8mb3|utf8") && utf8.iter().all(|byte| *byte < 0xf0)
    })
}
