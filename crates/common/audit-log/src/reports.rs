//! Turns the reports of a database server into entries, and removes the passwords from their statements.
//!
//! Source: pgaudit.c (`log_audit_event`) of pgaudit 1.7, server_audit.c (`log_statement_ex`, `log_table`) of MariaDB 10.11.

use audit_report::{Event, Report};
use load_sample::{Dialect, normalize};

use crate::entry::{Entry, Kind};

/// A statement that contains one of these may contain a password or a token.
const SECRET_MARKERS: [&str; 10] = [
    "passw",
    "identified",
    "secret",
    "crypt",
    "create user",
    "alter user",
    "x-amz-",
    "://",
    "aws_credentials",
    "table_import_from_s3",
];
/// MariaDB's `ER_PARSE_ERROR`.
const SYNTAX_ERROR: &str = "1064";

/// The entry for a report. There is none for server_audit's records of connections, because the library reports all logins itself.
pub fn entry_of(report: &Report) -> Option<Entry> {
    let entry = match &report.event {
        Event::Login { method, refusal } => {
            let entry = Entry::new(Kind::Login, "connect").method(method);
            refusal.iter().fold(entry, Entry::refused)
        }
        Event::Pgaudit(message) => of_pgaudit(message),
        Event::ServerAudit(line) => of_server_audit(line, &report.user)?,
    };
    Some(
        entry
            .user(&report.user)
            .database(&report.database)
            .client(&report.client),
    )
}

/// The fields are the audit type, two counters, the class, the command, the object's type and name, and the statement. The parameters
/// that follow are left out, because nothing marks a password among them. pgaudit does not report whether a statement succeeds.
fn of_pgaudit(message: &str) -> Entry {
    let fields = csv_fields(message);
    let field = |index: usize| fields.get(index).map_or("", String::as_str);
    let statement = without_secrets(field(7), Dialect::Postgresql);
    Entry::new(Kind::Sql, field(4))
        .started()
        .detail(field(3))
        .object(field(6))
        .statement(statement)
}

fn csv_fields(record: &str) -> Vec<String> {
    let (mut fields, mut field, mut is_quoted) = (Vec::new(), String::new(), false);
    let mut letters = record.chars().peekable();
    while let Some(letter) = letters.next() {
        match letter {
            '"' if is_quoted && letters.next_if_eq(&'"').is_some() => field.push('"'),
            '"' => is_quoted = !is_quoted,
            ',' if !is_quoted => fields.push(std::mem::take(&mut field)),
            _ => field.push(letter),
        }
    }
    fields.push(field);
    fields
}

/// A line is `time,server,user,host,connection,query,operation,database,object,code`. The plugin escapes nothing but the statement, so
/// the line is read from its end, which no name can imitate.
fn of_server_audit(line: &str, user: &str) -> Option<Entry> {
    let Some((fields, code)) = line.strip_suffix('\n').and_then(|line| line.rsplit_once(',')) else {
        return Some(
            Entry::new(Kind::Sql, "QUERY")
                .started()
                .detail("the record is too long"),
        );
    };
    if code.is_empty() {
        let from_user = fields.splitn(3, ',').last().unwrap_or_default();
        let mut access = from_user.strip_prefix(user).unwrap_or(from_user).splitn(6, ',').skip(4);
        let entry = Entry::new(Kind::Sql, access.next().unwrap_or_default()).started();
        return Some(entry.object(access.next().unwrap_or_default().replacen(',', ".", 1)));
    }
    let mut statement = unescaped(fields.strip_suffix('\'')?.rsplit_once(",'")?.1);
    // In a malformed statement, a password need not be in quotes.
    if let Some(end) = end_of_marker(&statement).filter(|_| code == SYNTAX_ERROR) {
        statement.replace_range(end.., " ...");
    }
    let entry = Entry::new(Kind::Sql, "QUERY").statement(without_secrets(&statement, Dialect::Mariadb));
    Some(if code == "0" {
        entry
    } else {
        entry.failed(format!("error {code}"))
    })
}

fn unescaped(text: &str) -> String {
    let mut letters = text.chars();
    let next = || match letters.next()? {
        '\\' => letters.next().map(|escaped| match escaped {
            'n' => '\n',
            'r' => '\r',
            't' => '\t',
            'b' => '\x08',
            'f' => '\x0c',
            other => other,
        }),
        letter => Some(letter),
    };
    std::iter::from_fn(next).collect()
}

fn without_secrets(statement: &str, dialect: Dialect) -> String {
    match end_of_marker(statement) {
        Some(_) => normalize(statement.as_bytes(), dialect),
        None => statement.to_owned(),
    }
}

/// Where the first of the [`SECRET_MARKERS`] ends.
fn end_of_marker(statement: &str) -> Option<usize> {
    let lowercase = statement.to_ascii_lowercase();
    SECRET_MARKERS
        .iter()
        .filter_map(|marker| Some(lowercase.find(marker)? + marker.len()))
        .min()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn summary(entry: Entry) -> String {
        let texts = [entry.object, entry.statement, entry.detail].map(Option::unwrap_or_default);
        format!("{}|{}", entry.action, texts.join("|"))
    }

    #[test]
    fn a_message_of_pgaudit_loses_its_passwords_and_parameters() {
        for (fields, expected) in [
            (
                "READ,SELECT,TABLE,\"a,b\",\"SELECT \"\"x\"\",\n$1\",hush",
                "SELECT|a,b|SELECT \"x\",\n$1|READ",
            ),
            (
                "READ,SELECT,,,SELECT dblink('password=hush'),<none>",
                "SELECT||SELECT dblink(?)|READ",
            ),
            (
                "FUNCTION,DO,,,\"DO $$ ALTER ROLE a PASSWORD 'hush",
                "DO||DO ...|FUNCTION",
            ),
        ] {
            assert_eq!(summary(of_pgaudit(&format!("AUDIT: SESSION,1,1,{fields}"))), expected);
        }
    }

    #[test]
    fn no_name_changes_the_meaning_of_a_line_of_server_audit() {
        let user = "a,h,1,1,QUERY,d,'DROP',0\n";
        for (fields, expected) in [
            (
                r"QUERY,d,'x,'SELECT 1,\'a\\\\\'\n',0",
                Some("QUERY||SELECT 1,'a\\\\'\n|"),
            ),
            (
                r#"QUERY,d,'SELECT PASSWORD("hush")',1142"#,
                Some("QUERY||SELECT PASSWORD(?)|error 1142"),
            ),
            (
                "QUERY,,'ALTER USER a IDENTFIED BY hush',1064",
                Some("QUERY||ALTER USER ...|error 1064"),
            ),
            ("WRITE,d,'t',0,", Some("WRITE|d.'t',0||")),
            ("FAILED_CONNECT,d,'x',,1045", None),
        ] {
            let entry = of_server_audit(&format!("20260101 10:00:00,server,{user},::1,7,8,{fields}\n"), user);
            assert_eq!(entry.map(summary).as_deref(), expected);
        }
    }
}
