//! Splits a script into its statements.

use control_api::engine::{Dialect, EngineName};

use crate::placeholders::token_length;

/// The statements without their semicolons. The body of a routine has semicolons of its own, so a `CREATE` statement that has an
/// unquoted `BEGIN` extends to the end of the script.
pub fn split_statements(engine: EngineName, script: &str) -> Vec<&str> {
    let (mut statements, mut offset) = (Vec::new(), 0);
    // The statement's beginning, and the end of its last word.
    let (mut range, mut is_creation, mut has_body) = (None, false, false);
    while offset < script.len() {
        let (start, token) = (
            offset,
            &script[offset..offset + token_length(engine, &script[offset..])],
        );
        offset += token.len();
        // MariaDB executes some comments.
        let is_comment = token.starts_with("--")
            || (token.starts_with("/*") && !(engine.dialect() == Dialect::Mysql && token[2..].starts_with(['!', 'M'])))
            || (engine.dialect() == Dialect::Mysql && token.starts_with('#'));
        if token == ";" && !has_body {
            statements.extend(range.take().map(|(from, to)| &script[from..to]));
        } else if !is_comment && !token.trim_ascii().is_empty() {
            is_creation = range.map_or(token.eq_ignore_ascii_case("create"), |_| is_creation);
            has_body |= is_creation && token.eq_ignore_ascii_case("begin");
            range = Some((range.map_or(start, |(from, _)| from), offset));
        }
    }
    statements.extend(range.map(|(from, to)| &script[from..to]));
    statements
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_semicolon_outside_of_quotes_comments_and_bodies_ends_a_statement() {
        let split = |script| split_statements(EngineName::Postgresql, script);
        assert_eq!(split(" ; -- a; b\n"), [""; 0]);
        assert_eq!(
            split("BEGIN; SELECT ';', $$;$$ /* ; */, \"é;\"; END -- ;"),
            ["BEGIN", "SELECT ';', $$;$$ /* ; */, \"é;\"", "END"]
        );
        let routine = "CREATE PROCEDURE p() BEGIN SELECT 1; END";
        assert_eq!(
            split_statements(EngineName::Mariadb, &format!("DO `;` # ;\n; {routine}")),
            ["DO `;`", routine]
        );
    }
}
