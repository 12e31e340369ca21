//! Maps the collations and functions of MySQL 8 wherever they occur in a definition.

use crate::collations;
use crate::report::Report;
use crate::statement::Statement;

const BINARY_UUID: &str = "unhex(replace(uuid(),'-',''))";
/// The replacement is `\3\2\1\4`, written so that it does not depend on `NO_BACKSLASH_ESCAPES`.
const SWAPPED_UUID: &str = "unhex(regexp_replace(concat(uuid()),'^(.{8})-(.{4})-(.{4})-(.{4})-',x'5c335c325c315c34'))";

pub(crate) fn adapt(statement: &mut Statement<'_>, report: &mut Report) {
    for at in 1..statement.all().end {
        if statement.is(at - 1, ".|@|FUNCTION") {
            continue;
        }
        if statement.is(at, "COLLATE") {
            collations::map(statement, statement.after(at + 1, "="), report);
        } else if statement.is(at, "uuid_to_bin ( uuid ( )") {
            map_new_uuid(statement, at, report);
        } else if statement.is(at, "regexp_like")
            && let Some(arguments) = statement.enclosed(at + 1)
            && let [text, pattern] = &statement.items(arguments)[..]
        {
            statement.replace(at, "(");
            statement.replace(text.end, ") REGEXP (");
            statement.replace(pattern.end, "))");
            report.map("REGEXP_LIKE()", "the operator REGEXP, which uses PCRE instead of ICU");
        }
    }
}

fn map_new_uuid(statement: &mut Statement<'_>, at: usize, report: &mut Report) {
    let endings = [
        (")", BINARY_UUID),
        (", 0|false )", BINARY_UUID),
        (", 1|true )", SWAPPED_UUID),
    ];
    if let Some((ending, replacement)) = endings.into_iter().find(|(ending, _)| statement.is(at + 5, ending)) {
        statement.remove(at..statement.after(at + 5, ending));
        statement.replace(at, replacement);
        report.map("UUID_TO_BIN(UUID())", "UNHEX() of the same digits");
    }
}
