//! The column types of random tables, and their ordinary and edge values.

use chaos::random::Random;

/// The collation under which different strings are equal.
pub const NONDETERMINISTIC: &str = "caseless";
pub const BYTEWISE_COLLATIONS: [&str; 2] = ["\"default\"", "\"C\""];
pub const COLLATIONS: [&str; 6] = [
    "\"default\"",
    "\"default\"",
    "\"C\"",
    "libc_swapped",
    "icu_english",
    NONDETERMINISTIC,
];

/// Creates the collations and functions that types and values refer to.
pub const DEFINITIONS: &str = r"
    CREATE COLLATION libc_swapped (provider = libc, lc_collate = 'swapped', lc_ctype = 'C.UTF-8');
    CREATE COLLATION icu_english (provider = icu, locale = 'en');
    CREATE COLLATION caseless (provider = icu, locale = 'und-u-ks-level2', deterministic = false);
    CREATE DOMAIN quantity AS int4;
    CREATE TYPE pair AS (a int, b int);
    CREATE TYPE mood AS ENUM ('sad', 'glad');
    ALTER TYPE mood ADD VALUE 'calm' BEFORE 'glad';
    ALTER TYPE mood ADD VALUE 'éperdu' BEFORE 'sad';
    CREATE FUNCTION word(n int) RETURNS text IMMUTABLE PARALLEL SAFE RETURN
      (ARRAY['a', 'A', 'ab', 'B', 'é', 'a ', 'Éa', '日本', 'a_b', 'abababab', 'z%', '😀b'])[n % 12 + 1]
      || (ARRAY['', 'b', 'ß', ' a'])[n / 12 % 4 + 1];
    CREATE FUNCTION incompressible() RETURNS text IMMUTABLE PARALLEL SAFE RETURN
      (SELECT string_agg(md5(n::text), '') FROM generate_series(1, 100) n)";

/// A type with its modifier.
pub struct Type {
    pub declared: &'static str,
    /// The type of expressions over it, or `other` if the evaluator only steps over its values.
    pub base: &'static str,
    /// An expression that makes an ordinary value of the natural number `#`.
    ordinary: &'static str,
    /// Expressions for its edge values, with semicolons between them.
    edges: &'static str,
}

const INT4_EDGES: &str = "0;-1;2147483647;-2147483648;46341;32768;16777217";
const TIMESTAMP_EDGES: &str = "'infinity';'-infinity';'4714-11-25 BC';'294276-12-30';'1999-12-31 23:59:59.999999'";
const TEXT_EDGES: &str =
    r"'';' ';'\';E'a\t';U&'e\0301';repeat('a', 126);repeat('é', 64);repeat('ab', 2000);incompressible()";
const SUMMAND_EDGES: &str = "'NaN';'Infinity';'-Infinity';'-0'";

pub static TYPES: [Type; 31] = [
    Type::new("bool", "bool", "# % 2 = 0", "NULL"),
    Type::new("int2", "int2", "# % 150 + 1", "0;-1;32767;-32768;182"),
    Type::new("int4", "int4", "# - 3", INT4_EDGES),
    Type::new("quantity", "int4", "# + 1", INT4_EDGES),
    Type::new(
        "int8",
        "int8",
        "# * 2 - 7",
        "0;9223372036854775807;-9223372036854775808;4294967297;9007199254740993",
    ),
    Type::new(
        "float4",
        "float4",
        "# * 0.3 - 1",
        "'NaN';'Infinity';'-Infinity';'-0';0;3e38;1e-45;16777216",
    ),
    Type::new(
        "float8",
        "float8",
        "# * 0.3 - 1",
        "'NaN';'-NaN';'Infinity';'-Infinity';'-0';0;-1e308;5e-324;2 ^ 53",
    ),
    Type::new(
        "numeric(12, 2)",
        "numeric",
        "# * 0.25 - 1",
        "'NaN';9999999999.99;-0.01;10000",
    ),
    Type::new(
        "numeric(38, 9)",
        "numeric",
        "# * 1.000300007 - 2",
        "'NaN';1e28;9223372036.854775807;-1e-9",
    ),
    Type::new("numeric(6, -2)", "numeric", "# * 100", "'NaN';-99999900"),
    Type::new(
        "numeric",
        "numeric",
        "round(# * 0.5 - 1, # % 6)",
        "'NaN';'Infinity';'-Infinity';0.000;1e-18;1e-38;1e-70;1e18;1e38;1e300;9223372036854775807;-9223372036854775808",
    ),
    Type::new(
        "date",
        "date",
        "date '1999-12-29' + #",
        "'infinity';'-infinity';'4714-11-24 BC';'5874897-12-31';'294277-01-01'",
    ),
    Type::new(
        "timestamp",
        "timestamp",
        "timestamp '1999-12-30' + # * interval '12 h'",
        TIMESTAMP_EDGES,
    ),
    Type::new(
        "timestamptz",
        "timestamptz",
        "to_timestamp(946512000 + # * 43200)",
        TIMESTAMP_EDGES,
    ),
    Type::new(
        "uuid",
        "uuid",
        "md5(#::text)",
        "repeat('0', 32);repeat('f', 32);repeat('0', 31) || '1'",
    ),
    Type::new("text", "text", "word(#)", TEXT_EDGES),
    Type::new("text", "text", "word(#) || repeat(word(#), # % 9)", TEXT_EDGES),
    Type::new("varchar(5000)", "text", "word(#)", TEXT_EDGES),
    Type::new("char(1)", "bpchar", "word(#)", "''"),
    Type::new("char(9)", "bpchar", "word(#)", r"'';E'a\t';' a'"),
    Type::new("bpchar", "bpchar", "word(#)", TEXT_EDGES),
    // New Zealand ends its daylight saving time at the 28th of these.
    Type::new(
        "timestamptz",
        "timestamptz",
        "to_timestamp(1712361600 + # * 1807.25)",
        TIMESTAMP_EDGES,
    ),
    // It begins it at the 8th.
    Type::new(
        "timestamp",
        "timestamp",
        "timestamp '2024-09-28 22:00' + # * interval '1807.25 s'",
        TIMESTAMP_EDGES,
    ),
    Type::new(
        "mood",
        "mood",
        "(ARRAY['sad', 'glad', 'calm', 'éperdu'])[# % 4 + 1]",
        "NULL",
    ),
    Type::new(
        "jsonb",
        "jsonb",
        "jsonb_build_object('word', word(#), 'n', nullif(# % 9, 0), 'in', jsonb_build_object('x', # * -0.25, 'b', # % 2 = 0))",
        r#"'null';'7';'["n"]';'{}';'{"n": 1e40, "in": [], "word": {}}';jsonb_build_object('word', incompressible())"#,
    ),
    Type::new("interval", "other", "# * interval '1 h'", "'0'"),
    Type::new(
        "timetz",
        "other",
        "timetz '00:00+01' + # * interval '1 s'",
        "'24:00+00'",
    ),
    Type::new("macaddr", "other", "left(md5(#::text), 12)", "NULL"),
    Type::new("pair", "other", "ROW(nullif(# % 2, 0), nullif(# % 3, 0))", "NULL"),
    Type::new("name", "other", "word(#)", "''"),
    Type::new(
        "int8[]",
        "other",
        "array_fill(7, ARRAY[# % 16])",
        "array_fill(7, ARRAY[900])",
    ),
];

/// Floats whose sums are exact, and therefore the same in any order.
pub static SUMMANDS: [Type; 2] = [
    Type::new("float4", "float4", "# % 64 * 0.125 - 2", SUMMAND_EDGES),
    Type::new("float8", "float8", "# * 0.125 - 2", SUMMAND_EDGES),
];

/// One element of a list that is not empty.
pub fn pick<T: Copy>(random: &mut Random, choices: &[T]) -> T {
    *random.pick(choices).expect("there is a choice")
}

impl Type {
    const fn new(declared: &'static str, base: &'static str, ordinary: &'static str, edges: &'static str) -> Type {
        Type {
            declared,
            base,
            ordinary,
            edges,
        }
    }

    /// One of the types with this base.
    pub fn with_base(random: &mut Random, base: &str) -> &'static Type {
        let types: Vec<_> = TYPES.iter().filter(|candidate| candidate.base == base).collect();
        pick(random, &types)
    }

    pub fn is_text(&self) -> bool {
        matches!(self.base, "text" | "bpchar")
    }

    /// A constant, which is likely to occur in a column of this type.
    pub fn constant(&self, random: &mut Random) -> String {
        let value = match random.below(100) {
            0..3 => "NULL".to_owned(),
            3..15 => pick(random, &self.edges.split(';').collect::<Vec<_>>()).to_owned(),
            15..60 => self.ordinary.replace('#', &random.below(6).to_string()),
            _ => self.ordinary.replace('#', &random.below(50).to_string()),
        };
        self.cast(&value)
    }

    /// NULL, one ordinary value, and all edge values.
    pub fn samples(&self) -> Vec<String> {
        let ordinary = self.ordinary.replace('#', "5");
        let values = ["NULL", &ordinary].into_iter().chain(self.edges.split(';'));
        values.map(|value| self.cast(value)).collect()
    }

    /// An expression that draws a new value for each row.
    pub fn generator(&self, distinct_count: u32, null_share: f64, edge_share: f64) -> String {
        let edges: Vec<_> = self.edges.split(';').collect();
        let arm = |(index, edge): (usize, &&str)| format!("WHEN {index} THEN {}", self.cast(edge));
        let arms: Vec<_> = edges.iter().enumerate().map(arm).collect();
        let ordinary = self
            .ordinary
            .replace('#', &format!("(random() * {distinct_count})::int"));
        format!(
            "CASE WHEN random() < {null_share} THEN NULL WHEN random() >= {edge_share} THEN {} \
             ELSE CASE floor(random() * {}) {} END END",
            self.cast(&ordinary),
            edges.len(),
            arms.join(" ")
        )
    }

    fn cast(&self, value: &str) -> String {
        format!("({value})::{}", self.declared)
    }
}
