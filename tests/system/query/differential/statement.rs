//! Random queries whose answers do not depend on the plan.
//!
//! - Floats are summed only where every order gives the same result.
//! - Grouping keys, minima and maxima are printed in a canonical form if equal values can look different.
//! - An expression may fail only where every plan evaluates it for the same rows.

use chaos::random::Random;

use super::expression::Expressions;
use super::table::{ROWS_COUNT, Table};
use super::types::{Type, pick};
use crate::query::answers::Order;

pub struct Query {
    /// The statement that prepares it, or nothing.
    pub preparation: String,
    /// The query itself, or two executions of one plan with different parameters.
    pub executions: Vec<String>,
    /// Whether all plans process the rows in the same order, and therefore also meet the same error first.
    pub order: Order,
}

impl Query {
    pub fn new(random: &mut Random, tables: &[Table], has_workers: bool) -> Query {
        let [table, other] = [(); 2].map(|()| random.pick(tables).expect("a round has tables"));
        let mut from = Expressions::new(random, table);
        from.may_fail = from.random.percent(80);
        from.parameters = from.random.percent(25).then(Vec::new);
        let scan_order = if has_workers { Order::Any } else { Order::Exact };
        let (sql, order) = match from.random.below(100) {
            0..18 => (rows(&mut from, scan_order), scan_order),
            18..28 => (first_rows(&mut from), scan_order),
            28..38 => (groups(&mut from, 0, None), scan_order),
            38..60 => (groups(&mut from, 1, None), Order::Any),
            60..68 => (groups(&mut from, 3, None), Order::Any),
            68..74 => (largest_groups(&mut from), Order::Any),
            74..80 => (rescans(&mut from), scan_order),
            80..88 => (groups(&mut from, 1, Some(other)), Order::Any),
            _ => (join(&mut from, other), Order::Any),
        };
        let Some(parameters) = from.parameters.filter(|parameters| !parameters.is_empty()) else {
            return Query {
                preparation: String::new(),
                executions: vec![sql],
                order,
            };
        };
        let types: Vec<_> = parameters.iter().map(|of| of.base).collect();
        let execution = |_| {
            let values: Vec<_> = parameters.iter().map(|of| of.constant(random)).collect();
            format!("EXECUTE prepared({})", values.join(", "))
        };
        Query {
            preparation: format!("DEALLOCATE ALL; PREPARE prepared({}) AS {sql};", types.join(", ")),
            executions: (0..2).map(execution).collect(),
            order,
        }
    }
}

/// `FROM` and `WHERE`.
fn source(from: &mut Expressions) -> String {
    joined_source(from, "")
}

fn joined_source(from: &mut Expressions, join: &str) -> String {
    let mut sql = format!("FROM {} {join} WHERE true", from.table.name);
    for _ in 0..pick(from.random, &[0, 1, 1, 1, 2, 3]) {
        sql += &format!(" AND {}", from.condition());
    }
    if from.random.percent(10) {
        sql += &format!(" AND id < {}", from.random.below(ROWS_COUNT));
    }
    sql
}

fn rows(from: &mut Expressions, order: Order) -> String {
    let mut outputs = "id".to_owned();
    for _ in 0..from.random.below(4) {
        outputs += ", ";
        outputs += &match from.random.below(20) {
            0 => pick(from.random, &["*", "ctid", "tableoid", &from.table.name]).to_owned(),
            1..4 => from.key().sql,
            _ => from.table.column(from.random).name.clone(),
        };
    }
    let limit = match order {
        Order::Exact => pick(from.random, &["ALL", "ALL", "ALL", "3", "200"]),
        Order::Any => "ALL",
    };
    format!("SELECT {outputs} {} LIMIT {limit}", source(from))
}

fn first_rows(from: &mut Expressions) -> String {
    let (key, output) = (from.key().sql, &from.table.column(from.random).name);
    format!(
        "SELECT id, {output} {} ORDER BY ({key}) {}",
        source(from),
        direction_and_limit(from, "id")
    )
}

fn largest_groups(from: &mut Expressions) -> String {
    let key = pick(from.random, &["link", "link % 300", "id / 3"]);
    let measure = match from.random.below(4) {
        0 => "count(*)".to_owned(),
        1 => format!("count(DISTINCT {})", from.key().sql),
        2 => format!("sum({})", from.value("int4")),
        _ => format!("sum({})", from.value("numeric")),
    };
    let having = pick(
        from.random,
        &[
            "",
            "",
            "HAVING count(*) > 1",
            "HAVING sum(id) <= 2000.5",
            "HAVING max(id) > 9",
        ],
    );
    let (source, order) = (source(from), direction_and_limit(from, "1"));
    format!("SELECT {key}, {measure} {source} GROUP BY 1 {having} ORDER BY 2 {order}")
}

fn direction_and_limit(from: &mut Expressions, unique_key: &str) -> String {
    let direction = pick(from.random, &["", "DESC", "NULLS FIRST", "DESC NULLS LAST"]);
    format!(
        "{direction}, {unique_key} LIMIT {}",
        pick(from.random, &["1", "10", "5 OFFSET 40"])
    )
}

/// With a dimension, the table is joined with that one's rows, and they add a key.
fn groups(from: &mut Expressions, mut keys_count: usize, dimension: Option<&Table>) -> String {
    let mut outputs = Vec::new();
    for _ in 0..keys_count {
        // With a group for each row, the answer shows every value that the evaluator has computed.
        outputs.push(if from.random.percent(15) {
            ("id".to_owned(), "#")
        } else {
            let key = from.key();
            (key.sql, key.canonical)
        });
    }
    let join = dimension.map_or_else(String::new, |dimension| {
        outputs.push(("kind".to_owned(), "#"));
        keys_count += 1;
        let (kind, on) = (
            pick(from.random, &["", "LEFT"]),
            pick(from.random, &["link", "link % 7", "id / 100"]),
        );
        format!(
            "{kind} JOIN (SELECT id / 2, id % 3 FROM {} WHERE id < 300) d (number, kind) ON number = {on}",
            dimension.name
        )
    });
    outputs.extend((0..=from.random.below(3)).map(|_| aggregate(from)));
    let named = |(index, (sql, canonical)): (usize, &(String, &str))| {
        (
            format!("{sql} AS o{index}"),
            canonical.replace('#', &format!("o{index}")),
        )
    };
    let (inner, outer): (Vec<_>, Vec<_>) = outputs.iter().enumerate().map(named).unzip();
    let mut sql = format!("SELECT {} {}", inner.join(", "), joined_source(from, &join));
    if 0 < keys_count {
        let positions: Vec<_> = (1..=keys_count).map(|position| position.to_string()).collect();
        sql += &format!(" GROUP BY {}", positions.join(", "));
    }
    if from.random.percent(10) {
        sql += " HAVING count(*) % 3 <> 0";
    }
    format!("SELECT {} FROM ({sql}) groups", outer.join(", "))
}

/// A call, and the canonical form of its result.
fn aggregate(from: &mut Expressions) -> (String, &'static str) {
    let sum = pick(from.random, &["sum", "sum", "avg"]);
    let (mut call, canonical) = match from.random.below(30) {
        0..3 => ("count(*)".to_owned(), "#"),
        3..5 => (format!("count({})", from.table.column(from.random).name), "#"),
        5 | 20..23 => (format!("count(DISTINCT {})", from.key().sql), "#"),
        6..9 => (format!("{sum}(summand_float{})", pick(from.random, &[4, 8])), "#"),
        9..20 => {
            let base = pick(from.random, &["int2", "int4", "int8", "numeric", "numeric"]);
            (format!("{sum}({})", from.value(base)), "#")
        }
        _ => match from.key() {
            key if key.base == "bool" => (
                format!("{}({})", pick(from.random, &["bool_and", "bool_or"]), key.sql),
                "#",
            ),
            key if key.base == "uuid" => (format!("count({})", key.sql), "#"),
            key => (
                format!("{}({})", pick(from.random, &["min", "max"]), key.sql),
                key.canonical,
            ),
        },
    };
    if from.random.percent(15) {
        call += &format!(" FILTER (WHERE {})", from.condition());
    }
    (call, canonical)
}

/// A subquery that runs several times, to its end or not.
fn rescans(from: &mut Expressions) -> String {
    let (call, canonical) = aggregate(from);
    let output = if from.random.percent(50) {
        canonical.replace('#', &call)
    } else {
        "id".to_owned()
    };
    format!(
        "SELECT n, ARRAY(SELECT {output} {} AND link % 4 = n LIMIT 30) FROM (VALUES (1), (NULL), (3)) numbers (n)",
        source(from)
    )
}

/// A hash join with a few rows of another table.
fn join<'a>(from: &mut Expressions<'a>, other: &'a Table) -> String {
    let table = from.table;
    let mut keys = Vec::new();
    for _ in 0..pick(from.random, &[0, 1, 1, 2]) {
        let left = from.comparable_column();
        from.table = other;
        let right = from.column_where(|of| family(of) == family(left.of));
        from.table = table;
        keys.extend(right.map(|right| {
            let collate = if left.of.is_text() {
                format!(" COLLATE {}", left.collation)
            } else {
                String::new()
            };
            format!("a.{} = b.{}{collate}", left.name, right.name)
        }));
    }
    // A join skips one side if the other has no keys. Only `id` is certain to have some.
    from.may_fail &= keys.is_empty();
    let keys = if keys.is_empty() {
        "a.link = b.id".to_owned()
    } else {
        keys.join(" AND ")
    };
    let many = format!("(SELECT * {}) a", source(from));
    let few = format!(
        "(SELECT * FROM {} WHERE id % {} = 0) b",
        other.name,
        pick(from.random, &[97, 211, 601])
    );
    let output = &table.column(from.random).name;
    match pick(
        from.random,
        &["JOIN", "JOIN", "LEFT JOIN", "RIGHT JOIN", "EXISTS", "NOT EXISTS"],
    ) {
        kind if kind.ends_with("JOIN") => {
            format!("SELECT b.id, count(*), sum(a.id), count(a.{output}) FROM {many} {kind} {few} ON {keys} GROUP BY 1")
        }
        kind => format!("SELECT a.id, a.{output} FROM {many} WHERE {kind} (SELECT FROM {few} WHERE {keys})"),
    }
}

/// Types of one family can be the two sides of a hash join's key.
fn family(of: &Type) -> &'static str {
    if of.is_text() {
        "text"
    } else {
        of.base.trim_end_matches(['2', '4', '8'])
    }
}
