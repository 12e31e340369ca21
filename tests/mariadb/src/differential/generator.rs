//! Statements from templates, in which `{a|b}` is a choice, `#` a small number, `$` a string and `%` a table. Many of them fail.
//!
//! `~` stands for the usual columns, `^` for a semicolon within a statement, and `§` for a dollar sign.

use chaos::random::Random;

/// This statement runs on a new connection.
pub(super) const CONNECT: &str = "USE d";
const STATEMENTS_COUNT: usize = 80;
const COLUMNS: &str = "(id INT PRIMARY KEY, a TINYINT DEFAULT 3 CHECK (a <> 13), x VARCHAR({20|20|1000}), \
    at TIMESTAMP(6) NULL {|DEFAULT NOW(6) ON UPDATE NOW(6)})";
const STRINGS: &str = "{'a'|'a '|'É'|'The Who'|'Will Smith'|'acme #'|'😀#'|''|NULL|'#'|'#x#'|REPEAT('y', #)}";

/// The templates for one server.
pub struct Dialect {
    /// Replaces the database `d`, with the tables `t`, `u` and `v`.
    pub schema: &'static str,
    /// What applications do,
    pub dml: &'static [&'static str],
    /// and their migrations.
    pub ddl: &'static [&'static str],
}

/// Each hazard begins with the tables `h`, which has rows, and `e`, which is empty.
const BEFORE_HAZARD: &str =
    "SET autocommit = 1, foreign_key_checks = 1, sql_mode = DEFAULT; CREATE TABLE h ~; CREATE TABLE e ~;
    INSERT h (id, x) VALUES (1, 'The Who'), (2, 'Will Smith'), (3, 'acme')";

/// A new database, and what applications and their migrations do in it.
pub(super) fn ordinary(dialect: &Dialect, random: &mut Random) -> Vec<String> {
    let templates = (0..STATEMENTS_COUNT).map(|_| {
        if random.percent(15) {
            pick(random, dialect.ddl)
        } else {
            pick(random, dialect.dml)
        }
    });
    let body = Vec::from_iter(templates).join(";");
    statements(&format!("{}; {body}; COMMIT", dialect.schema), random)
}

/// A hazard, and a few changes that build on its result.
pub(super) fn after(dialect: &Dialect, hazard: &str, random: &mut Random) -> Vec<String> {
    let rest = Vec::from_iter((0..5).map(|_| pick(random, dialect.dml))).join(";");
    statements(&format!("{BEFORE_HAZARD}; {hazard}; {rest}; COMMIT"), random)
}

fn statements(template: &str, random: &mut Random) -> Vec<String> {
    let mut text = template
        .replace('~', COLUMNS)
        .replace('$', STRINGS)
        .replace('%', "{t|u|v}");
    while let Some(start) = text.rfind('{') {
        let end = start + text[start..].find('}').expect("each choice is closed");
        let choice = pick(random, &Vec::from_iter(text[start + 1..end].split('|'))).to_owned();
        text.replace_range(start..=end, &choice);
    }
    while text.contains('#') {
        text = text.replacen('#', &(1 + random.below(15)).to_string(), 1);
    }
    text.split(';')
        .map(|statement| statement.trim().replace('^', ";").replace('§', "$"))
        .collect()
}

fn pick<'a>(random: &mut Random, choices: &[&'a str]) -> &'a str {
    random.pick(choices).expect("there is a choice")
}
