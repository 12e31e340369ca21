//! Random expressions over the columns of one table.

use chaos::random::Random;

use super::grammar::{COMPARISONS, GENERIC, PATTERN_PARTS, UNITS, rules};
use super::table::{Column, Table};
use super::types::{BYTEWISE_COLLATIONS, COLLATIONS, NONDETERMINISTIC, Type, pick};

/// Writes the expressions of one statement.
pub struct Expressions<'a> {
    pub random: &'a mut Random,
    pub table: &'a Table,
    /// Whether an expression may raise an error.
    pub may_fail: bool,
    /// The types of the parameters so far, if the statement is prepared.
    pub parameters: Option<Vec<&'static Type>>,
    /// Whether to keep to what the evaluator supports. One other expression would leave a whole aggregation to PostgreSQL.
    is_supported: bool,
    /// All text in one expression has this collation, because PostgreSQL refuses to mix them.
    collation: &'static str,
}

/// An expression of which `GROUP BY`, `min` and `max` may return any of several equal values, such as 1.0 and 1.00.
pub struct Key {
    pub sql: String,
    pub base: &'static str,
    /// An expression that prints equal values of `#` in the same way.
    pub canonical: &'static str,
}

impl<'a> Expressions<'a> {
    pub fn new(random: &'a mut Random, table: &'a Table) -> Expressions<'a> {
        Expressions {
            is_supported: random.percent(65),
            random,
            table,
            may_fail: false,
            parameters: None,
            collation: COLLATIONS[0],
        }
    }

    pub fn condition(&mut self) -> String {
        self.choose_collation();
        let depth = pick(self.random, &[0, 0, 1, 1, 2]);
        self.operation("bool", depth)
    }

    pub fn value(&mut self, base: &'static str) -> String {
        self.choose_collation();
        let depth = pick(self.random, &[0, 1, 1, 2, 3]);
        self.expression(base, depth)
    }

    pub fn key(&mut self) -> Key {
        let column = self.comparable_column();
        let base = column.of.base;
        let (sql, declared, collation) = match self.random.below(10) {
            0..4 => (column.name.clone(), column.of.declared, column.collation),
            4..8 => (self.value(base), base, self.collation),
            _ => {
                return Key {
                    sql: self.condition(),
                    base: "bool",
                    canonical: "#",
                };
            }
        };
        let canonical = match declared {
            _ if column.of.is_text() && collation == NONDETERMINISTIC => "hashtext(#::text)",
            "bpchar" => "#::text",
            "numeric" => "trim_scale(#)",
            "float4" | "float8" => "# + 0",
            _ => "#",
        };
        Key { sql, base, canonical }
    }

    pub fn comparable_column(&mut self) -> &'a Column {
        self.column_where(|of| !matches!(of.base, "other" | "jsonb"))
            .expect("a table has summands")
    }

    pub fn column_where(&mut self, fits: impl Fn(&Type) -> bool) -> Option<&'a Column> {
        let columns: Vec<_> = self.table.columns.iter().filter(|column| fits(column.of)).collect();
        self.random.pick(&columns).copied()
    }

    fn choose_collation(&mut self) {
        self.collation = match self.column_where(Type::is_text) {
            _ if self.is_supported => pick(self.random, &BYTEWISE_COLLATIONS),
            Some(column) if self.random.percent(70) => column.collation,
            _ => pick(self.random, &COLLATIONS),
        };
    }

    fn expression(&mut self, base: &'static str, depth: u32) -> String {
        if 0 < depth && self.random.percent(75) {
            return self.operation(base, depth - 1);
        }
        match self.column_where(|of| of.base == base) {
            Some(column) if column.of.is_text() && column.collation != self.collation => {
                format!("({}::{base} COLLATE {})", column.name, self.collation)
            }
            // Next to `char(n)`, a `varchar` would be converted to that type.
            Some(column) if base == "text" => format!("{}::text", column.name),
            Some(column) => column.name.clone(),
            None if base == "bool" => "(id % 3 = 1)".to_owned(),
            None if base.starts_with("int") => format!("(id % 50)::{base}"),
            None => self.constant(base),
        }
    }

    /// Applies one rule, with operands of this depth.
    fn operation(&mut self, base: &'static str, depth: u32) -> String {
        let allowed = |rules: &[&'static str]| -> Vec<_> {
            let fits =
                |rule: &&str| (self.may_fail || !rule.starts_with('!')) && !(self.is_supported && rule.ends_with('?'));
            rules.iter().copied().filter(fits).collect()
        };
        let (specific, general) = (allowed(rules(base)), allowed(GENERIC));
        let (rule, generic) = match self.random.pick(&specific) {
            Some(&rule) if base == "bool" && self.random.percent(95) => (rule, self.comparable_column().of.base),
            Some(&rule) if base != "bool" && self.random.percent(75) => (rule, base),
            _ => (pick(self.random, &general), base),
        };
        let mut sql = String::new();
        for (index, part) in rule.trim_matches(['!', '?']).split(['{', '}']).enumerate() {
            sql += &match part {
                _ if index % 2 == 0 => part.to_owned(),
                _ if part.contains('|') => pick(self.random, &part.split('|').collect::<Vec<_>>()).to_owned(),
                "compare" => pick(self.random, &COMPARISONS).to_owned(),
                "column" => self.table.column(self.random).name.clone(),
                "pattern" => self.pattern(),
                "T" => self.expression(generic, depth),
                "=T" => self.constant(generic),
                "unit" => format!("'{}'", pick(self.random, &UNITS[..8])),
                "field" => pick(self.random, &UNITS).to_owned(),
                "jsonb" => self.expression(part, 0),
                _ if part.starts_with('=') => self.constant(&part[1..]),
                _ => self.expression(part, depth),
            };
        }
        format!("({sql})")
    }

    fn constant(&mut self, base: &str) -> String {
        let of = Type::with_base(self.random, base);
        if let Some(parameters) = &mut self.parameters
            && self.random.percent(50)
        {
            parameters.push(of);
            return format!("${}", parameters.len());
        }
        let constant = of.constant(self.random);
        if self.random.percent(3) {
            format!("(SELECT {constant})")
        } else {
            constant
        }
    }

    fn pattern(&mut self) -> String {
        let parts: String = (0..self.random.below(5))
            .map(|_| pick(self.random, &PATTERN_PARTS))
            .collect();
        format!("'{parts}{}'", pick(self.random, &["", "%"]))
    }
}
