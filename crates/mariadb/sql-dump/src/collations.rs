//! MariaDB's counterparts of MySQL 8's collations. They are `NO PAD` too, and distinguish accents and case in the same way.

use crate::report::Report;
use crate::statement::Statement;

/// What `utf8mb4` implies in MySQL 8.
pub(crate) const MYSQL_DEFAULT: &str = "utf8mb4_0900_ai_ci";
const LANGUAGES: &[(&str, &str)] = &[
    ("bs", "croatian"),
    ("cs", "czech"),
    ("da", "danish"),
    ("de_pb", "german2"),
    ("eo", "esperanto"),
    ("es", "spanish"),
    ("es_trad", "spanish2"),
    ("et", "estonian"),
    ("gl", "spanish"),
    ("hr", "croatian"),
    ("hu", "hungarian"),
    ("is", "icelandic"),
    ("la", "roman"),
    ("lt", "lithuanian"),
    ("lv", "latvian"),
    ("nb", "danish"),
    ("nn", "danish"),
    ("pl", "polish"),
    ("ro", "romanian"),
    ("sk", "slovak"),
    ("sl", "slovenian"),
    ("sr_latn", "croatian"),
    ("sv", "swedish"),
    ("tr", "turkish"),
    ("vi", "vietnamese"),
];

/// Reports and returns the counterpart of a collation that only MySQL 8 has.
pub(crate) fn counterpart(name: &str, report: &mut Report) -> Option<String> {
    let name = name.to_ascii_lowercase();
    let (language, levels) = name.strip_prefix("utf8mb4")?.split_once("_0900_")?;
    let tailoring = LANGUAGES
        .iter()
        .find(|(code, _)| language.strip_prefix('_') == Some(code));
    let counterpart = match (levels.trim_end_matches("_ks"), tailoring) {
        ("bin", _) => "utf8mb4_nopad_bin".to_owned(),
        (levels @ ("ai_ci" | "as_ci" | "as_cs"), Some((_, language))) => {
            format!("utf8mb4_uca1400_{language}_nopad_{levels}")
        }
        (levels @ ("ai_ci" | "as_ci" | "as_cs"), None) => format!("utf8mb4_uca1400_nopad_{levels}"),
        _ => return None,
    };
    let caveat = match tailoring.is_none() && !language.is_empty() {
        true => ", without the rules of the language",
        false => "",
    };
    report.map(&format!("collation {name}"), &format!("{counterpart}{caveat}"));
    Some(counterpart)
}

/// Maps the collation that this token names.
pub(crate) fn map(statement: &mut Statement<'_>, at: usize, report: &mut Report) {
    if let Some(counterpart) = counterpart(&statement.value(at), report) {
        statement.replace(at, format!(" {counterpart} "));
    }
}

/// MySQL 8 omits its default collation from the results of functions and conversions. MariaDB's default could not be compared with
/// the mapped columns.
pub(crate) fn complete_defaults(statement: &mut Statement<'_>, report: &mut Report) {
    // MariaDB does not store the collation of a conversion, and an explicit `COLLATE` would override that of a column.
    for _ in statement
        .all()
        .filter(|at| statement.is(*at, "CHARSET|USING utf8mb4 )"))
    {
        report.map(
            "default collation of CAST or CONVERT",
            "utf8mb4_general_ci; to compare the result with a column, add COLLATE",
        );
    }
    let Some(returns) = statement.find(statement.all(), "RETURNS") else {
        return;
    };
    let at = statement
        .enclosed(returns + 2)
        .map_or(returns + 2, |length| length.end + 1);
    if statement.is(at, "CHARSET utf8mb4")
        && !statement.is(at + 2, "COLLATE")
        && let Some(counterpart) = counterpart(MYSQL_DEFAULT, report)
    {
        statement.replace(at + 1, format!("utf8mb4 COLLATE {counterpart}"));
    }
}
