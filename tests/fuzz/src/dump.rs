//! Dumps of MySQL and MariaDB.

use std::io::{self, Read};

use sql_dump::{Dump, DumpError, Server};

const STATEMENT_BYTES_MAX: usize = 4096;
/// Changed bytes rarely form keywords, so the input also chooses among these.
const BEGINNINGS: [&str; 6] = [
    "",
    "SET",
    "CREATE",
    "ALTER TABLE t",
    "CREATE TABLE t (",
    "CREATE TABLE t (a varchar(9), UNIQUE",
];
const PHRASES: &str = "(|)|((|))|,|=|:|@|.|a|'é'|ADD|KEY|CHECK|COLLATE|GLOBAL|NAMES|DATABASE|TABLE|TABLESPACE|WITH PARSER ngram|\
    lower(a)|regexp_like(|uuid_to_bin(uuid()|_utf8mb4|utf8mb4_0900_bin|STORED NOT NULL|NOT ENFORCED|/*!80000 INVISIBLE */|sql_mode|sql_log_bin";

/// A stream whose reads return at most so many bytes.
struct Pieces<'a>(&'a [u8], u64);

impl Read for Pieces<'_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        (&mut self.0).take(self.1).read(into)
    }
}

/// The result does not depend on the sizes of the reads, and any bytes survive as a value.
pub(crate) fn read(data: &[u8]) {
    assert_eq!(statements(data, 7), statements(data, u64::MAX));
    let phrases = Vec::from_iter(PHRASES.split('|'));
    for (choices, beginning) in data.chunks(1 + data.len() % 8).zip(BEGINNINGS.iter().cycle()).take(12) {
        let chosen = Vec::from_iter(
            choices
                .iter()
                .map(|byte| phrases[(usize::from(*byte) + data.len()) % phrases.len()]),
        );
        let closing = if beginning.contains('(') { ")" } else { "" };
        statements(
            format!("{beginning} {}{closing};", chosen.join(" ")).as_bytes(),
            u64::MAX,
        );
    }
    let mut insert = b"INSERT INTO t VALUES ('".to_vec();
    for byte in data.iter().take(STATEMENT_BYTES_MAX / 4) {
        insert.extend(b"\\'".contains(byte).then_some(b'\\'));
        insert.push(*byte);
    }
    insert.extend(b"')");
    assert_eq!(statements(&[&insert[..], b";"].concat(), 7), (vec![insert], None));
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let sample = include_bytes!("../../../crates/mariadb/sql-dump/samples/mysql-8.sql");
    let mut seeds = Vec::from_iter(sample.split_inclusive(|byte| *byte == b';').map(<[u8]>::to_vec));
    seeds.push(b"SET NAMES gbk, sql_mode='ANSI'; ALTER TABLE \"a\".b ADD KEY k ((c)), KEY_BLOCK_SIZE=8;".to_vec());
    seeds.sort();
    seeds.dedup();
    seeds
}

fn statements(data: &[u8], piece_bytes: u64) -> (Vec<Vec<u8>>, Option<String>) {
    let mut statements = Vec::new();
    let server = [Server::Mariadb, Server::Mysql][data.len() % 2];
    let outcome = Dump::new(Pieces(data, piece_bytes), server, None, STATEMENT_BYTES_MAX).read(|step, _| {
        assert!(!step.is_data || data.windows(step.sql.len()).any(|original| *original == *step.sql));
        statements.push(step.sql.into_owned());
        Ok::<(), DumpError>(())
    });
    (statements, outcome.err().map(|error| error.to_string()))
}
