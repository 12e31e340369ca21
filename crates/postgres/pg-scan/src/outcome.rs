//! What the evaluator returns.

use crate::value::Value;

/// Why a page is left to PostgreSQL's executor.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum HandBack {
    /// Only the backend can decide a row's visibility: its own transaction wrote the row, or a multixact updated it.
    Visibility,
    /// An expression needs a value that is compressed or stored out of line.
    Toast,
    /// A `numeric` is NaN or infinite, or has too many digits.
    Numeric,
    /// An operation overflows or divides by zero.
    Arithmetic,
    /// The result would exceed a memory limit.
    Memory,
    /// The page or a row has a layout that the evaluator does not know.
    Layout,
    /// The evaluator was not tried, because it cannot represent a parameter or has handed back most recent pages.
    Skipped,
}

impl HandBack {
    /// Every reason, in the order of its number.
    pub const ALL: [HandBack; 7] = [
        HandBack::Visibility,
        HandBack::Toast,
        HandBack::Numeric,
        HandBack::Arithmetic,
        HandBack::Memory,
        HandBack::Layout,
        HandBack::Skipped,
    ];

    /// Its name in `EXPLAIN ANALYZE` and in metrics.
    pub const fn name(self) -> &'static str {
        match self {
            HandBack::Visibility => "visibility",
            HandBack::Toast => "toast",
            HandBack::Numeric => "numeric",
            HandBack::Arithmetic => "arithmetic",
            HandBack::Memory => "memory",
            HandBack::Layout => "layout",
            HandBack::Skipped => "skipped",
        }
    }
}

/// How many rows of the evaluated pages reached each stage.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct RowCounts {
    /// The rows that the snapshot sees.
    pub visible: u64,
    /// The rows that failed a condition.
    pub removed_by_conditions: u64,
    /// The rows that failed a Bloom filter.
    pub removed_by_bloom_filters: u64,
}

/// The partial aggregates of one key, over at least one row.
#[derive(Clone, PartialEq, Debug)]
pub struct Group {
    /// One value for each key of the program.
    pub keys: Vec<Value>,
    /// One state for each aggregate of the program.
    pub states: Vec<State>,
}

/// The partial result of one aggregate.
#[derive(Clone, PartialEq, Debug)]
pub struct State {
    /// The number of inputs that were not NULL.
    pub count: u64,
    /// NULL for `count`, and without inputs. A sum of integers or `numeric` is a `numeric` with the largest scale of its inputs.
    pub value: Value,
}
