//! A session that times queries and checks their answers.

use std::cell::OnceCell;
use std::collections::HashSet;
use std::fmt;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use harness::Session;
use harness::tpch::Query;

use crate::cpu;
use crate::system::System;

/// The database with the tables.
pub const DATABASE: &str = "postgres";

/// A cached query is repeated for this long, because the kernel reports CPU time in steps of 10 ms.
const MEASUREMENT_MIN: Duration = Duration::from_millis(700);

/// The pages and the answers to scans that the server has received from the storage nodes.
const STORAGE_BYTES: &str = "
    SELECT (counters->>'pages_read_from_volume')::bigint * 8192 + (counters->>'parallel_query_storage_bytes')::bigint
    FROM (SELECT borealis_counters()::json) AS server (counters)";

/// What one execution took.
#[derive(Clone, Copy, Default)]
pub struct Cost {
    pub wall_ms: f64,
    pub cpu_ms: f64,
    pub storage_mb: f64,
}

/// A query with its first answer, which every later one must equal.
pub struct Reference {
    pub query: Query,
    rows: OnceCell<Vec<String>>,
    /// If `LIMIT` may choose among ties, a later answer only has to have as many rows, and none but these.
    candidates: Option<HashSet<String>>,
}

/// One session with one system.
pub struct Analyst<'a> {
    name: &'static str,
    system: &'a System,
    session: Session,
}

impl Cost {
    /// Applies a statistic to each figure of each column.
    pub fn summarize<const N: usize>(rows: &[[Cost; N]], statistic: fn(&[f64]) -> f64) -> [Cost; N] {
        std::array::from_fn(|column| {
            let of = |figure: fn(Cost) -> f64| statistic(&Vec::from_iter(rows.iter().map(|row| figure(row[column]))));
            Cost {
                wall_ms: of(|cost| cost.wall_ms),
                cpu_ms: of(|cost| cost.cpu_ms),
                storage_mb: of(|cost| cost.storage_mb),
            }
        })
    }
}

impl fmt::Display for Cost {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Cost {
            wall_ms,
            cpu_ms,
            storage_mb,
        } = self;
        write!(
            formatter,
            "{wall_ms:>7.0} ms wall {cpu_ms:>7.0} ms CPU {storage_mb:>7.1} MB from storage"
        )
    }
}

impl Reference {
    pub fn new(query: Query) -> Reference {
        Reference {
            query,
            rows: OnceCell::new(),
            candidates: None,
        }
    }

    /// For a query that may end with `LIMIT n` or `LIMIT n OFFSET m`, and whose order has ties.
    pub fn with_ties(query: Query, stock: &System) -> Result<Reference> {
        let Some((unlimited, limit)) = query.sql.rsplit_once(" LIMIT ") else {
            return Ok(Reference::new(query));
        };
        let all = match unlimited.contains(" ORDER BY ") {
            true => format!(
                "{unlimited} FETCH FIRST ({}) ROWS WITH TIES",
                limit.replace("OFFSET", "+")
            ),
            false => unlimited.to_owned(),
        };
        Ok(Reference {
            candidates: Some(HashSet::from_iter(stock.session(DATABASE)?.rows(&all, "\\N")?)),
            ..Reference::new(query)
        })
    }

    /// The order is ignored, because `ORDER BY` leaves ties in some queries.
    fn check(&self, mut rows: Vec<String>) -> Result<()> {
        rows.sort();
        let expected = self.rows.get_or_init(|| rows.clone());
        ensure!(
            rows.len() == expected.len(),
            "the answer has {} rows, and stock's has {}",
            rows.len(),
            expected.len()
        );
        for (row, expected) in rows.iter().zip(expected) {
            ensure!(
                self.candidates
                    .as_ref()
                    .map_or(row == expected, |all| all.contains(row)),
                "the answer has the row\n{row}\nwhere stock's has\n{expected}"
            );
        }
        Ok(())
    }
}

impl<'a> Analyst<'a> {
    pub fn stock(system: &'a System) -> Result<Analyst<'a>> {
        Ok(Analyst {
            name: "stock",
            system,
            session: system.session(DATABASE)?,
        })
    }

    /// `setting` is the value of `aurora_parallel_query`.
    pub fn borealis(system: &'a System, setting: &'static str) -> Result<Analyst<'a>> {
        let session = system.session(DATABASE)?;
        session.sql(&format!("SET aurora_parallel_query = {setting}"))?;
        Ok(Analyst {
            name: setting,
            system,
            session,
        })
    }

    /// The output of `EXPLAIN ANALYZE`.
    pub fn plan(&self, reference: &Reference) -> Result<String> {
        self.session
            .sql(&format!("EXPLAIN (ANALYZE, TIMING OFF) {}", reference.query.sql))
    }

    pub fn run_cached(&self, reference: &Reference) -> Result<Cost> {
        self.run(reference, "cached", MEASUREMENT_MIN)
    }

    pub fn run_uncached(&self, reference: &Reference) -> Result<Cost> {
        self.system.evict(DATABASE)?;
        self.run(reference, "uncached", Duration::ZERO)
    }

    /// Runs a query on evicted tables, without measuring it.
    pub fn scan_uncached(&self, sql: &str) -> Result<()> {
        self.system.evict(DATABASE)?;
        self.session.sql(sql).map(drop)
    }

    fn run(&self, reference: &Reference, caches: &str, duration_min: Duration) -> Result<Cost> {
        let label = format!("Q{} {caches}, {}", reference.query.number, self.name);
        let (bytes_before, cpu_before) = (self.storage_bytes()?, cpu::used(self.system.directory()));
        let (began, mut answers) = (Instant::now(), Vec::new());
        while answers.is_empty() || began.elapsed() < duration_min {
            answers.push(self.session.rows(&reference.query.sql, "\\N").context(label.clone())?);
        }
        let (wall, count) = (began.elapsed(), answers.len() as f64);
        let used = cpu::difference(&cpu_before, &cpu::used(self.system.directory()));
        let cost = Cost {
            wall_ms: 1e3 * wall.as_secs_f64() / count,
            cpu_ms: 1e3 * used.values().sum::<f64>() / count,
            storage_mb: (self.storage_bytes()? - bytes_before) / 1e6 / count,
        };
        println!("  {label:<20} {cost}");
        answers
            .into_iter()
            .try_for_each(|rows| reference.check(rows))
            .context(label)?;
        Ok(cost)
    }

    fn storage_bytes(&self) -> Result<f64> {
        match self.system.cluster() {
            Some(_) => Ok(self.session.sql(STORAGE_BYTES)?.parse()?),
            None => Ok(0.0),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Query, Reference};

    #[test]
    fn an_answer_must_have_the_rows_of_the_first() {
        let reference = Reference::new(Query {
            number: 1,
            sql: String::new(),
        });
        let accepts = |rows: &str| reference.check(rows.split(' ').map(str::to_owned).collect()).is_ok();
        assert!(accepts("a|1.0 b|2"));
        assert!(accepts("b|2 a|1.0"));
        assert!(!accepts("a|1.00 b|2"));
        assert!(!accepts("a|1.0"));
    }
}
