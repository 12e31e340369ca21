//! Random tables whose columns are added and dropped instantly while their rows change.

use anyhow::Result;
use chaos::random::Random;

use crate::oracle::{BUILDS_INDEXES, Oracle};

const FORMATS: [&str; 3] = ["REDUNDANT", "COMPACT", "DYNAMIC"];
const STEPS_COUNT: u32 = 120;
const KEYS_COUNT: u64 = 3000;
const COLUMNS_MAX: usize = 14;
const ROW_TOO_LARGE: u16 = 1118;
/// The row would be too large with its dropped columns, or the table has too many row versions.
const NOT_INSTANT: [u16; 3] = [ROW_TOO_LARGE, 4092, 4159];

/// The type of a column, its default, and an expression that makes a value of a random number `@`.
const TYPES: [(&str, &str, &str); 8] = [
    ("INT", "7", "@ % 100000"),
    ("BIGINT", "8", "@"),
    ("CHAR(9) CHARACTER SET latin1", "'fixed'", "LEFT(@, 9)"),
    ("CHAR(12)", "'wide'", "REPEAT('ü', @ % 13)"),
    ("VARCHAR(40)", "'short'", "LEFT(MD5(@), @ % 33)"),
    (
        "VARCHAR(300) CHARACTER SET latin1",
        "'long'",
        "REPEAT(CHAR(65 + @ % 26), @ % 4 * 90)",
    ),
    ("DECIMAL(20, 3)", "1.5", "@ / 7"),
    (
        "TEXT CHARACTER SET latin1",
        "",
        "REPEAT(CHAR(65 + @ % 26), IF(@ % 50 = 0, 20000, @ % 60))",
    ),
];

/// The primary key, and its value for the number `n`. Long keys make trees of several levels.
const KEYS: [(&str, &str); 3] = [
    ("k INT NOT NULL, PRIMARY KEY (n, k)", "n"),
    (
        "k VARCHAR(700) CHARACTER SET latin1 NOT NULL, PRIMARY KEY (n, k)",
        "REPEAT('k', 100 + n * 37 % 600)",
    ),
    (
        "k VARCHAR(700) CHARACTER SET latin1 NOT NULL, PRIMARY KEY (k(200), n)",
        "REPEAT(MD5(n), 1 + n % 9)",
    ),
];

struct Column {
    name: String,
    kind: usize,
    is_nullable: bool,
    has_default: bool,
    is_indexed: bool,
}

struct Table<'a> {
    oracle: &'a mut Oracle,
    random: &'a mut Random,
    is_redundant: bool,
    key_value: &'static str,
    columns: Vec<Column>,
    created_count: u32,
}

/// Creates a table, changes it and drops it. Consecutive rounds have all combinations of row formats and keys.
pub fn exercise(oracle: &mut Oracle, random: &mut Random, round: usize) -> Result<()> {
    let (format, (key, key_value)) = (FORMATS[round % 3], KEYS[(round + round / 3) % 3]);
    let mut table = Table {
        oracle,
        random,
        is_redundant: format == FORMATS[0],
        key_value,
        columns: Vec::new(),
        created_count: 0,
    };
    let columns = Vec::from_iter((0..4).map(|_| table.new_column()));
    let definitions = String::from_iter(columns.iter().map(|column| column.definition() + ", "));
    table.oracle.execute(&format!(
        "CREATE TABLE t ({definitions}n INT NOT NULL, {key}) ROW_FORMAT = {format}"
    ))?;
    table.columns = columns;
    (0..STEPS_COUNT).try_for_each(|_| table.step())?;
    table.oracle.flush("t")?;
    table.oracle.execute("DROP TABLE t")
}

impl Column {
    fn definition(&self) -> String {
        let (sql_type, default, _) = TYPES[self.kind];
        let default = if self.has_default {
            format!(" DEFAULT {default}")
        } else {
            String::new()
        };
        format!(
            "{} {sql_type}{}{default}",
            self.name,
            if self.is_nullable { "" } else { " NOT NULL" }
        )
    }

    fn value(&self, salt: u64) -> String {
        let number = format!("CRC32(CONCAT(n, '{}', {salt}))", self.name);
        let value = TYPES[self.kind].2.replace('@', &number);
        if self.is_nullable {
            format!("IF({number} % 5 = 1, NULL, {value})")
        } else {
            value
        }
    }
}

impl Table<'_> {
    fn step(&mut self) -> Result<()> {
        match self.random.below(40) {
            0..=3 => self.change_columns(),
            4 => self.add_index(),
            5 if self.random.below(3) == 0 => self.rebuild(),
            5..=10 => self.oracle.flush("t"),
            11..=14 => {
                self.oracle.attempt_only("BEGIN", &[])?;
                (0..3).try_for_each(|_| self.change_rows())?;
                self.oracle.attempt_only("ROLLBACK", &[]).map(drop)
            }
            _ => self.change_rows(),
        }
    }

    fn change_rows(&mut self) -> Result<()> {
        let (first, salt) = (self.random.below(KEYS_COUNT), self.random.below(1000));
        let rows = format!(
            "n BETWEEN {first} AND {} AND n % {} = 0",
            first + self.random.below(500),
            1 + self.random.below(3)
        );
        let statement = match self.random.below(8) {
            0..=3 => {
                let names = String::from_iter(self.columns.iter().map(|column| format!(", {}", column.name)));
                let values = String::from_iter(self.columns.iter().map(|column| format!(", {}", column.value(salt))));
                let order = ["n", "n DESC", "MD5(n)"][self.random.below(3) as usize];
                format!(
                    "INSERT IGNORE INTO t (n, k{names}) SELECT n, {}{values} FROM numbers WHERE {rows} ORDER BY {order}",
                    self.key_value
                )
            }
            4..=6 => {
                let column = &self.columns[self.random.below(self.columns.len() as u64) as usize];
                format!("UPDATE t SET {} = {} WHERE {rows}", column.name, column.value(salt))
            }
            _ => format!("DELETE FROM t WHERE {rows}"),
        };
        self.oracle.attempt_only(&statement, &[ROW_TOO_LARGE]).map(drop)
    }

    /// Drops a column, adds one anywhere, or does both in one row version.
    fn change_columns(&mut self) -> Result<()> {
        let (mut clauses, choice, mut may_be_instant) = (Vec::new(), self.random.below(4), true);
        let dropped = self.random.below(self.columns.len() as u64) as usize;
        if choice < 2 && 2 < self.columns.len() && !self.columns[dropped].is_indexed {
            clauses.push(format!("DROP COLUMN {}", self.columns.remove(dropped).name));
        }
        if 0 < choice && self.columns.len() < COLUMNS_MAX {
            let position = match self.random.below(self.columns.len() as u64 + 2).checked_sub(2) {
                Some(after) => format!("AFTER {}", self.columns[after as usize].name),
                None => ["FIRST", ""][self.random.below(2) as usize].to_owned(),
            };
            let column = self.new_column();
            // The server itself loses updates of such a column, and damages its page (`docs/internals/formats/mysql-log.md`).
            may_be_instant = !self.is_redundant || column.has_default || !column.is_nullable;
            clauses.push(format!("ADD COLUMN {} {position}", column.definition()));
            self.columns.push(column);
        }
        let statement = format!(
            "ALTER TABLE t {}",
            String::from_iter(clauses.iter().map(|clause| format!("{clause}, ")))
        );
        if !may_be_instant
            || !self
                .oracle
                .attempt(&format!("{statement}ALGORITHM = INSTANT"), &NOT_INSTANT)?
        {
            self.oracle.execute(&format!("{statement}{BUILDS_INDEXES}"))?;
        }
        Ok(())
    }

    fn add_index(&mut self) -> Result<()> {
        let at = self.random.below(self.columns.len() as u64) as usize;
        let column = &mut self.columns[at];
        column.is_indexed = true;
        let prefix = if TYPES[column.kind].0.starts_with("TEXT") {
            "(50)"
        } else {
            ""
        };
        let statement = format!("ALTER TABLE t ADD INDEX ({}{prefix}), {BUILDS_INDEXES}", column.name);
        self.oracle.flush("t")?;
        self.oracle.execute(&statement)
    }

    fn rebuild(&mut self) -> Result<()> {
        self.oracle.flush("t")?;
        self.oracle.execute(&format!("ALTER TABLE t FORCE, {BUILDS_INDEXES}"))
    }

    fn new_column(&mut self) -> Column {
        self.created_count += 1;
        // More long values would not fit a row of the older formats.
        let has_text = self.columns.iter().any(|column| column.kind == TYPES.len() - 1);
        let kind = self.random.below((TYPES.len() - usize::from(has_text)) as u64) as usize;
        Column {
            name: format!("c{}", self.created_count),
            kind,
            has_default: !TYPES[kind].1.is_empty() && self.random.below(3) != 0,
            is_nullable: self.random.below(4) != 0,
            is_indexed: false,
        }
    }
}
