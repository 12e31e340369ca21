//! Whole dumps, and the statements that they give.

use crate::{Dump, DumpError, Problem};

const SAMPLE: &[u8] = include_bytes!("../samples/mysql-8.sql");

fn read(dump: &[u8], target: Option<&str>) -> Result<Vec<Vec<u8>>, DumpError> {
    let mut statements = Vec::new();
    Dump::new(dump, crate::Server::Mariadb, target.map(str::to_owned), 4096).read(|step, _| {
        statements.push(step.sql.into_owned());
        Ok::<(), DumpError>(())
    })?;
    Ok(statements)
}

/// Compares without spaces.
fn check(dump: &str, expected: &str) {
    let statements = String::from_utf8(read(dump.as_bytes(), None).unwrap().join(&b'|')).unwrap();
    assert_eq!(statements.replace(' ', ""), expected.replace(' ', ""));
}

#[test]
fn data_is_passed_on_byte_for_byte_in_every_syntax() {
    let cases: [(&str, &[u8]); 6] = [
        (
            "DO 1",
            b"'COLLATE utf8mb4_0900_ai_ci;\r\nsystem x', _binary '\xff\0\\';', \\N, 1--1",
        ),
        ("DO 1", b"'a''; -- ', \"\\\";\" /* ' */ # '\n"),
        (
            "SET sql_mode = CONCAT(@@sql_mode, ',NO_BACKSLASH_ESCAPES')",
            b"'a\\', ';'",
        ),
        (
            "SET @m = @@sql_mode, sql_mode = 'NO_BACKSLASH_ESCAPES'; SET @@session.sql_mode := @m",
            b"'\\';'",
        ),
        ("/*!40101 SET SQL_MODE='ANSI' */", b"\"a\\\", ';'"),
        ("SET NAMES sjis", b"'\x95\x5c', ';'"),
    ];
    for (setting, values) in cases {
        let insert = [b"INSERT INTO t VALUES (", values, b")"].concat();
        let dump = [setting.as_bytes(), b";", &insert, b";"].concat();
        assert_eq!(read(&dump, None).unwrap().last(), Some(&insert), "{setting}");
    }
}

#[test]
fn delimiters_and_comments_follow_the_client() {
    check(
        "\u{feff}delimiter $$\r\nBEGIN a; END$$\r\nDELIMITER ;\r\nDO 1;;",
        "BEGIN a; END|DO 1",
    );
    check(
        "/*M!999999\\- sandbox */\n/*!80000 a' /* b */ */; /*!50003 DO '*/;' */;",
        "/*!50003 DO '*/;' */",
    );
}

#[test]
fn only_clauses_are_mapped() {
    check(
        "CREATE TABLE t (compression int CHECK (compression = 1), a text COMMENT 'ROW_FORMAT=COMPRESSED', KEY k ((a + 1))) \
         COLLATE=utf8mb4_sv_0900_as_cs ROW_FORMAT=COMPRESSED KEY_BLOCK_SIZE=8;",
        "CREATE TABLE t (compression int CHECK (compression = 1), a text COMMENT 'ROW_FORMAT=COMPRESSED') \
         COLLATE=utf8mb4_uca1400_swedish_nopad_as_cs ROW_FORMAT=DYNAMIC",
    );
    check(
        "ALTER TABLE t ADD KEY k ((a + 1)), ADD KEY (a), KEY_BLOCK_SIZE=8;",
        "ALTER TABLE t ADD KEY (a)",
    );
    check(
        "SET sql_log_bin = 0, @a = 1, GLOBAL b = 2, c = 3, SESSION d = 4;",
        "SET @a = 1, SESSION d = 4",
    );
}

#[test]
fn no_statement_reaches_a_system_database_or_misses_the_target() {
    check(
        "DROP DATABASE IF EXISTS `mysql`; USE mysql; DROP TABLE user; INSERT INTO db VALUES (1); CREATE USER u; \
         USE a; REPLACE INTO `mysql`.`db` VALUES (1); DROP TABLE user;",
        "USE mysql|CREATE USER u|USE a|DROP TABLE user",
    );
    for dump in ["USE b;", "DROP DATABASE b;", "INSERT INTO b.t VALUES (1);"] {
        assert!(matches!(
            read(dump.as_bytes(), Some("a")).unwrap_err().problem,
            Problem::OtherDatabase(_)
        ));
    }
}

#[test]
fn a_refusal_names_its_line() {
    let long = format!("DO '{}';", "x".repeat(5000));
    for (statement, reason) in [
        ("system true", "command of the client"),
        ("DO 1 \\! true\n;", "command of the client"),
        ("DELIMITER", "DELIMITER needs"),
        ("INSERT INTO t VALUES (1)", "truncated"),
        ("CREATE TABLE t (a int, UNIQUE KEY k ((a + 1)));", "t.k"),
        (
            "CREATE TABLE t (a text DEFAULT (_utf8mb4'ő')) CHARSET=latin1;",
            "would change a string",
        ),
        (&long, "max_allowed_packet"),
    ] {
        let error = read(format!("DO '\n';\n{statement}").as_bytes(), None).unwrap_err();
        assert!(error.line == 3 && error.to_string().contains(reason), "{error}");
    }
}

#[test]
fn a_dump_that_is_cut_after_any_line_is_refused() {
    read(SAMPLE, None).unwrap();
    for end in (0..SAMPLE.len() - 1).filter(|end| SAMPLE[*end] == b'\n') {
        assert!(
            matches!(read(&SAMPLE[..end], None).unwrap_err().problem, Problem::Truncated(_)),
            "{end}"
        );
    }
}

#[test]
fn a_clause_that_changes_results_or_protection_is_never_dropped() {
    let problem = |dump: &str| read(dump.as_bytes(), Some("d")).unwrap_err().problem;
    let ngram = "CREATE TABLE t (a text, FULLTEXT KEY k (a) /*!50100 WITH PARSER `ngram` */ );";
    assert!(matches!(problem(ngram), Problem::Parser(name) if name == "ngram"));
    for dump in [
        "CREATE TABLE t (a int) ENCRYPTION='Y';",
        "CREATE TABLE t (a int) ENGINE=InnoDB /*!80016 ENCRYPTION='Y' */;",
        "CREATE TABLE t (a int) `ENCRYPTED`=YES;",
        "ALTER TABLE t ENCRYPTION = 'y';",
        "CREATE DATABASE d /*!80016 DEFAULT ENCRYPTION='Y' */;",
    ] {
        assert!(matches!(problem(dump), Problem::Encryption), "{dump}");
        let into_encrypted = Dump::new(dump.as_bytes(), crate::Server::Mysql, None, 4096).for_encrypted_cluster(true);
        let report = into_encrypted.read(|_, _| Ok::<(), DumpError>(())).unwrap();
        assert_eq!(report.findings().len(), 1, "{dump}");
    }
}
