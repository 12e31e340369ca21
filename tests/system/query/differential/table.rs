//! Random tables, whose rows were written under several versions of their columns.

use chaos::random::Random;

use super::types::{COLLATIONS, SUMMANDS, TYPES, Type, pick};
use crate::query::server::HAS_LZ4;

/// The rows that are loaded before the first change of the columns, and after each of the two.
const BATCH_ROWS: u64 = 500;
/// A table starts with the IDs below this number.
pub const ROWS_COUNT: u64 = 3 * BATCH_ROWS;

/// What distinguishes the tables of one round.
#[derive(Clone, Copy, PartialEq, Debug)]
pub enum Profile {
    /// It has no edge values, so that deep expressions succeed.
    Ordinary,
    /// Most pages have edge values.
    Extreme,
    /// Its partitions number their columns differently. Edge values are rare.
    Partitioned,
    /// It has few rows on each page, so that a scan takes many requests to storage nodes. Edge values are rare.
    Sparse,
}

pub struct Column {
    pub name: String,
    pub of: &'static Type,
    /// It applies only to text.
    pub collation: &'static str,
    generator: String,
}

/// Besides its random columns, a table has the key `id`, and `link`, which refers to the `id` of any table.
pub struct Table {
    pub name: String,
    /// The default of each column draws a random value. `summand_float4` and `summand_float8` are always among them.
    pub columns: Vec<Column>,
    /// The statements that create and fill it.
    pub statements: Vec<String>,
}

impl Profile {
    pub const ALL: [Profile; 4] = [
        Profile::Ordinary,
        Profile::Extreme,
        Profile::Partitioned,
        Profile::Sparse,
    ];

    fn edge_share(self) -> f64 {
        match self {
            Profile::Ordinary => 0.0,
            Profile::Extreme => 0.15,
            Profile::Partitioned => 0.002,
            Profile::Sparse => 0.01,
        }
    }
}

impl Column {
    fn new(random: &mut Random, name: String, of: &'static Type, profile: Profile, has_nulls: bool) -> Column {
        let null_share = if has_nulls {
            pick(random, &[0.0, 0.0, 0.02, 0.3])
        } else {
            0.0
        };
        Column {
            name,
            of,
            collation: pick(random, &COLLATIONS),
            generator: of.generator(pick(random, &[5, 50, 50, 5000]), null_share, profile.edge_share()),
        }
    }

    fn definition(&self, random: &mut Random, default: &str) -> String {
        let mut definition = format!("{} {}", self.name, self.of.declared);
        if self.of.is_text() {
            definition += &format!(
                " COMPRESSION {} COLLATE {}",
                pick(random, &["pglz", if *HAS_LZ4 { "lz4" } else { "pglz" }]),
                self.collation
            );
        }
        format!("{definition} DEFAULT {default}")
    }
}

impl Table {
    pub fn new(random: &mut Random, profile: Profile) -> Table {
        let name = format!("{profile:?}").to_lowercase();
        let has_nulls = random.percent(70);
        let mut types: Vec<_> = TYPES.iter().collect();
        random.shuffle(&mut types);
        types.truncate(12 + random.below(14) as usize);
        let summands = SUMMANDS.iter().map(|of| (format!("summand_{}", of.base), of));
        let others = types
            .iter()
            .enumerate()
            .map(|(index, of)| (format!("{}_{index}", of.base), *of));
        let column = |(name, of)| Column::new(random, name, of, profile, has_nulls);
        let mut columns: Vec<_> = summands.chain(others).map(column).collect();
        let later = [(); 2].map(|()| columns.split_off(columns.len() - 2));
        let mut table = Table {
            name,
            columns,
            statements: Vec::new(),
        };
        table.create(random, profile);
        table.load(random, profile, 0);
        for (batch, added) in (1..).zip(later) {
            table.alter(random, added);
            table.load(random, profile, batch);
        }
        let maintenance = pick(random, &["ANALYZE", "VACUUM ANALYZE", "VACUUM FREEZE"]);
        table.statements.push(format!("{maintenance} {}", table.name));
        table
    }

    pub fn column(&self, random: &mut Random) -> &Column {
        random.pick(&self.columns).expect("a table has columns")
    }

    fn create(&mut self, random: &mut Random, profile: Profile) {
        let mut definitions = vec![
            "id int PRIMARY KEY".to_owned(),
            format!("link int8 DEFAULT random() * {ROWS_COUNT}"),
        ];
        definitions.extend(
            self.columns
                .iter()
                .map(|column| column.definition(random, &column.generator)),
        );
        random.shuffle(&mut definitions);
        let options = match profile {
            Profile::Ordinary | Profile::Extreme => "WITH (fillfactor = 90)",
            Profile::Partitioned => "PARTITION BY RANGE (id)",
            Profile::Sparse => "WITH (fillfactor = 15)",
        };
        self.statements.push(format!(
            "CREATE TABLE {} (\n  {}\n) {options}",
            self.name,
            definitions.join(",\n  ")
        ));
    }

    fn load(&mut self, random: &mut Random, profile: Profile, batch: u64) {
        let (name, first, end) = (&self.name, batch * BATCH_ROWS, (batch + 1) * BATCH_ROWS);
        if profile == Profile::Partitioned {
            let bounds = match end {
                ROWS_COUNT => "DEFAULT".to_owned(),
                _ => format!("FOR VALUES FROM ({first}) TO ({end})"),
            };
            self.statements
                .push(format!("CREATE TABLE {name}_{batch} PARTITION OF {name} {bounds}"));
        }
        self.statements.push(format!(
            "SELECT setseed(0.{}); INSERT INTO {name} (id) SELECT generate_series({first}, {end} - 1)",
            random.number()
        ));
    }

    /// Adds columns with constant defaults, which PostgreSQL does not store in the existing rows, and drops another.
    fn alter(&mut self, random: &mut Random, added: Vec<Column>) {
        let alter = format!("ALTER TABLE {}", self.name);
        let dropped = SUMMANDS.len() + random.below((self.columns.len() - SUMMANDS.len()) as u64) as usize;
        self.statements
            .push(format!("{alter} DROP {}", self.columns.remove(dropped).name));
        for column in added {
            let missing = if random.percent(70) {
                column.of.constant(random)
            } else {
                "NULL".to_owned()
            };
            self.statements.push(format!(
                "{alter} ADD {}; {alter} ALTER {} SET DEFAULT {}",
                column.definition(random, &missing),
                column.name,
                column.generator
            ));
            self.columns.push(column);
        }
    }
}
