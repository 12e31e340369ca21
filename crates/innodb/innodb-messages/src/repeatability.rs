//! Which statements and settings are known to give the same result when another server runs the statement's text.
//!
//! Invariant: anything that the lists here do not name counts as unsafe. That costs a restart of the other servers, but no row.

/// These end or divide a transaction. Their text can be long, and they are frequent, so they are recognized by their beginning.
const TRANSACTION_CONTROL: [&str; 5] = ["BEGIN", "COMMIT", "ROLLBACK", "SAVEPOINT ", "XA "];
/// The first words of the clauses of `ALTER TABLE` that keep the rows, or convert them by fixed rules.
const SAFE_CLAUSES: &str = "add algorithm alter auto_increment avg_row_length change character charset checksum coalesce collate \
    comment convert default disable drop enable exchange force lock max_rows min_rows modify optimize analyze page_compressed \
    partition rebuild remove rename reorganize row_format stats_auto_recalc stats_persistent stats_sample_pages truncate with";
/// What a column's default may consist of, besides numbers and strings. The binlog has the statement's time.
const CONSTANT_WORDS: &str = "( ) + - . b x n null true false now curdate curtime current_date current_time current_timestamp \
    localtime localtimestamp utc_timestamp json_array json_object _utf8 _utf8mb3 _utf8mb4 _latin1 _binary";
/// The settings that the binlog has with each statement, and those that do not affect what DDL does. A star stands for any text.
///
/// The binlog also has `explicit_defaults_for_timestamp`, but without it the result of `ALTER TABLE` varies even on one server.
const SAFE_SETTINGS: &str = "auto_increment_* autocommit character_set_* check_constraint_checks collation_* \
    foreign_key_checks lc_* sql_* time_zone timestamp unique_checks \
    *_size *_timeout *_limit analyze_* big_tables binlog_* completion_type default_master_connection default_tmp_storage_engine \
    event_scheduler expire_logs_days general_log* group_concat_max_len gtid_* histogram_* identity in_predicate_* init_* insert_id \
    join_* last_insert_id local_infile log_* long_query_time low_priority_updates max_* net_* note_verbosity optimizer_* profiling \
    progress_report_time pseudo_* query_cache_* rand_seed* read_only replicate_* require_secure_transport rpl_* server_audit_* \
    server_id session_track_* skip_replication slave_* slow_* sync_* table_* tcp_* thread_* transaction_* tx_* \
    use_stat_tables userstat wsrep_* mhnsw_ef_search redirect_url \
    activate_all_roles_on_login cte_max_recursion_depth default_collation_for_utf8mb4 explain_* immediate_server_version \
    information_schema_stats_expiry internal_tmp_* offline_mode original_* replica_* show_* super_read_only temptable_* use_secondary_engine \
    innodb_adaptive_* innodb_buffer_pool_* innodb_deadlock_* innodb_fast_shutdown innodb_flush* innodb_ft_aux_table innodb_io_* \
    innodb_max_* innodb_monitor_* innodb_old_* innodb_print_* innodb_purge_* innodb_snapshot_isolation innodb_stat* innodb_tmpdir";

/// When a statement has the same result on another server that has the same data.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Repeatability {
    /// In any session.
    Always,
    /// If its session has no temporary table, and has changed only [safe settings](is_safe_setting).
    InPlainSession,
    /// It is not known to have.
    Unknown,
}

impl Repeatability {
    /// Classifies a statement as the server writes it to the binlog.
    pub fn of(statement: &[u8]) -> Repeatability {
        if TRANSACTION_CONTROL
            .iter()
            .any(|start| statement.starts_with(start.as_bytes()))
        {
            return Repeatability::Always;
        }
        let text = String::from_utf8_lossy(statement).to_ascii_lowercase();
        let all = Vec::from_iter(tokens(&text));
        let words = without_settings(&all);
        let has = |list| words.iter().any(|word| is_in(list, word.trim_matches(['`', '"'])));
        // The end of a string depends on the character set and on `sql_mode`.
        let is_ambiguous = text.contains("\\'") || text.contains("\\\"") || text.contains(char::REPLACEMENT_CHARACTER);
        let is_safe = match words {
            _ if words.contains(&"?") => false,
            ["create", ..] => true,
            _ if has("current_user current_role") && !has("definer") => false,
            // MySQL skips it without an error while `read_only` is on.
            ["analyze", ..] if words.contains(&"histogram") => false,
            ["drop" | "truncate" | "revoke" | "flush" | "analyze", ..] => return Repeatability::Always,
            // Readers follow every table of the system databases, but have not followed one that moves there.
            _ if has("rename") && has("mysql sys") => false,
            ["alter", "table", rest @ ..] | ["alter", "online", "table", rest @ ..] => {
                !is_ambiguous && is_safe_alteration(rest)
            }
            ["alter", kind, ..] => is_in(
                "algorithm database definer event function procedure schema sequence sql user view",
                kind,
            ),
            ["grant" | "rename" | "optimize" | "repair", ..] | ["set", "password" | "default", ..] => true,
            _ => false,
        };
        if is_safe {
            Repeatability::InPlainSession
        } else {
            Repeatability::Unknown
        }
    }
}

/// Whether DDL can be repeated whatever value this system variable has.
pub fn is_safe_setting(name: &str) -> bool {
    SAFE_SETTINGS.split(' ').any(|pattern| match pattern.split_once('*') {
        Some((start, end)) => name.starts_with(start) && name.ends_with(end),
        None => name == pattern,
    })
}

/// Whether an `INSERT`, `LOAD` or `CREATE TABLE` statement might go on after a duplicate key.
pub fn may_ignore_duplicates(statement: &str) -> bool {
    let text = statement.to_ascii_lowercase();
    // The modifiers come before `INTO`, so the rows of a dump are not parsed.
    let head = Vec::from_iter(tokens(&text).take_while(|word| *word != "into"));
    head.contains(&"ignore") || (head.contains(&"load") && head.contains(&"local"))
}

/// Whether an `ALTER TABLE`, `ANALYZE` or `FLUSH` statement stays out of the binlog, although it changes what a reader shows.
pub fn bypasses_binlog(statement: &str) -> bool {
    let text = statement.to_ascii_lowercase();
    let all = Vec::from_iter(tokens(&text));
    let words = without_settings(&all);
    words.windows(2).any(|pair| {
        is_in("local no_write_to_binlog", pair[1])
            && match pair[0] {
                "partition" => true,
                "analyze" => words.contains(&"histogram"),
                "flush" => words.contains(&"privileges"),
                _ => false,
            }
    })
}

fn is_in(list: &str, word: &str) -> bool {
    list.split(' ').any(|known| known == word)
}

/// Removes `SET STATEMENT ... FOR` if its values are constants.
fn without_settings<'a>(words: &'a [&'a str]) -> &'a [&'a str] {
    match words.iter().position(|word| is_in("for @ (", word)) {
        Some(end) if words.starts_with(&["set", "statement"]) && words[end] == "for" => &words[end + 1..],
        _ => words,
    }
}

/// Takes what follows `ALTER TABLE`.
fn is_safe_alteration(words: &[&str]) -> bool {
    let ([_, ".", _, words @ ..] | [_, words @ ..] | words) = words.strip_prefix(&["if", "exists"]).unwrap_or(words);
    let (["wait", _, words @ ..] | ["nowait", words @ ..] | words) = words;
    let mut depth = 0;
    let mut clauses = words.split(|word| {
        depth += nesting(word);
        depth == 0 && *word == ","
    });
    clauses.all(|clause| match clause {
        // A single word continues a list of partitions.
        [] | [_] => true,
        [first, ..] => is_in(SAFE_CLAUSES, first) && fills_rows_alike(clause),
    })
}

fn fills_rows_alike(mut clause: &[&str]) -> bool {
    loop {
        clause = match clause {
            [] => return true,
            ["auto_increment", "=", rest @ ..]
            | ["set" | "drop" | "=", "default", rest @ ..]
            | ["default", "character" | "charset" | "collate", rest @ ..]
            | [
                "add" | "column" | "drop" | "modify" | "after" | "(" | ",",
                "serial" | "engine",
                rest @ ..,
            ] => rest,
            // Rows without a key are numbered in another order, readers lack the rows of other engines, and transaction IDs differ.
            ["auto_increment" | "serial" | "engine" | "directory", ..] | ["row", "start", ..] => return false,
            ["default", rest @ ..] if !begins_with_constant(rest) => return false,
            [_, rest @ ..] => rest,
        };
    }
}

fn begins_with_constant(words: &[&str]) -> bool {
    let mut depth = 0;
    for (index, word) in words.iter().enumerate() {
        let is_literal =
            word.starts_with('\'') || word.starts_with("0x") || word.bytes().all(|byte| byte.is_ascii_digit());
        if !is_literal && !is_in(CONSTANT_WORDS, word) {
            return false;
        }
        depth += nesting(word);
        let continues = is_in("+ - .", word) || words.get(index + 1).is_some_and(|next| is_in("( .", next));
        if depth <= 0 && !continues {
            break;
        }
    }
    true
}

fn nesting(word: &str) -> i32 {
    i32::from(word == "(") - i32::from(word == ")")
}

/// The words, quoted texts and signs of a statement, without the comments that the server ignores.
fn tokens(mut rest: &str) -> impl Iterator<Item = &str> {
    let is_in_word = |letter: char| letter.is_alphanumeric() || letter == '_';
    let pieces = std::iter::from_fn(move || {
        let first = rest.chars().next()?;
        let end_of = |end: &str, from: usize| rest[from..].find(end).map(|at| from + at + end.len());
        let (length, is_kept) = match rest.as_bytes() {
            [b'/', b'*', b'!', ..] | [b'/', b'*', b'm', b'!', ..] => {
                (rest.find(|letter| !"/*m!0123456789".contains(letter)), false)
            }
            [b'*', b'/', ..] => (Some(2), false),
            [b'/', b'*', ..] => (end_of("*/", 2), false),
            [b'#', ..] | [b'-', b'-', 0..=b' ', ..] => (end_of("\n", 1), false),
            [b'`', ..] => (end_of("`", 1), true),
            [quote @ (b'\'' | b'"'), text @ ..] => {
                let mut is_escaped = false;
                let end = text.iter().position(|byte| {
                    let is_end = !is_escaped && byte == quote;
                    is_escaped = !is_escaped && *byte == b'\\';
                    is_end
                });
                (end.map(|end| end + 2), true)
            }
            _ if is_in_word(first) => (rest.find(|letter| !is_in_word(letter)), true),
            _ => (Some(first.len_utf8()), !first.is_whitespace()),
        };
        let token;
        (token, rest) = rest.split_at(length.unwrap_or(rest.len()));
        Some(is_kept.then_some(token))
    });
    pieces.flatten()
}

#[cfg(test)]
mod tests {
    use super::Repeatability::{Always, InPlainSession, Unknown};
    use super::*;

    #[track_caller]
    fn check(expected: Repeatability, start: &str, ends: &[&str]) {
        for end in ends {
            assert_eq!(Repeatability::of(format!("{start}{end}").as_bytes()), expected, "{end}");
        }
    }

    #[test]
    fn the_usual_migrations_are_repeated() {
        check(Always, "", &["SAVEPOINT `a`", "/* app */ DROP TABLE t", "truncate t"]);
        check(
            InPlainSession,
            "",
            &[
                "CREATE TABLE t (u UUID DEFAULT UUID()) ENGINE = InnoDB",
                "/*!40000 ALTER TABLE `t` DISABLE KEYS */",
                "SET STATEMENT lock_wait_timeout = 5 FOR ALTER ONLINE TABLE IF EXISTS d.t WAIT 3 DROP a",
                "GRANT SELECT ON mysql.* TO app",
            ],
        );
        check(
            InPlainSession,
            "ALTER TABLE t ",
            &[
                "ADD a INT DEFAULT -0.5 NOT NULL, ADD is_default TEXT DEFAULT 'x'",
                "ADD COLUMN serial INT, ADD KEY user (serial), ADD FOREIGN KEY (u) REFERENCES user (id), AUTO_INCREMENT = 5",
                "ADD é TEXT DEFAULT 'a@b",
                "ADD uuid UUID DEFAULT NULL COMMENT 'uuid()' AFTER user, ADD user INT",
                "ADD at DATETIME(6) DEFAULT (CURRENT_TIMESTAMP(6)), ALTER id SET DEFAULT UUID(), ALTER a DROP DEFAULT",
                "DEFAULT CHARSET latin1, ALGORITHM = DEFAULT",
                "DROP PARTITION a, b",
            ],
        );
    }

    #[test]
    fn anything_else_is_not() {
        check(
            Unknown,
            "",
            &[
                "",
                "UPDATE mysql.db SET user = UUID()",
                "ALTER IGNORE TABLE t ADD UNIQUE (a)",
                "RENAME TABLE t TO `mysql`.t",
                "DROP USER CURRENT_USER",
                "ANALYZE TABLE t UPDATE HISTOGRAM ON a",
                "SET STATEMENT time_zone = @zone FOR ALTER TABLE t DROP a",
                "CREATE TABLE t (a INT DEFAULT ?)",
            ],
        );
        check(
            Unknown,
            "ALTER TABLE t ",
            &[
                "ADD a INT /* it's */ -- it's\n DEFAULT /*!50000 RAND() */",
                "ADD a INT DEFAULT (@@server_id)",
                "ADD a INT DEFAULT x.nextval",
                "ADD a INT DEFAULT (1 + a_future_function())",
                "ADD id INT AUTO_INCREMENT PRIMARY KEY",
                "ADD COLUMN id SERIAL",
                "ADD a TEXT DEFAULT '\\', ADD b FLOAT DEFAULT RAND()",
                "COMMENT 'x' ENGINE InnoDB",
                "ORDER BY a",
                "IMPORT TABLESPACE",
            ],
        );
    }

    #[test]
    fn only_a_modifier_ignores_duplicates() {
        for (statement, expected) in [
            ("INSERT /* (into) */ LOW_PRIORITY /*! IGNORE */ t VALUES (1)", true),
            ("LOAD DATA LOCAL INFILE 'f' INTO TABLE t", true),
            ("CREATE TABLE t (a INT KEY) IGNORE SELECT 1", true),
            ("INSERT ignored (local) VALUES ('insert ignore')", false),
            ("LOAD DATA INFILE '/usr/local/f' INTO TABLE t IGNORE 1 LINES", false),
        ] {
            assert_eq!(may_ignore_duplicates(statement), expected, "{statement}");
        }
    }

    #[test]
    fn only_a_change_that_readers_would_show_bypasses_the_binlog() {
        for (statement, expected) in [
            ("ALTER TABLE t COALESCE PARTITION NO_WRITE_TO_BINLOG 1", true),
            ("ANALYZE LOCAL TABLE t DROP HISTOGRAM ON a", true),
            ("FLUSH /*!40101 LOCAL */ PRIVILEGES", true),
            ("FLUSH /*!40101 LOCAL */ TABLES", false),
            ("ANALYZE LOCAL TABLE t", false),
            ("ALTER TABLE t ADD local INT", false),
        ] {
            assert_eq!(bypasses_binlog(statement), expected, "{statement}");
        }
    }

    #[test]
    fn an_unknown_setting_is_unsafe() {
        assert_eq!(
            ["sql_mode", "lock_wait_timeout", "time_zone"].map(is_safe_setting),
            [true; 3]
        );
        assert_eq!(
            ["old_mode", "innodb_ft_enable_stopword", "of_a_plugin"].map(is_safe_setting),
            [false; 3]
        );
    }
}
