//! What the evaluator returns.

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
    /// A function has an argument for which only PostgreSQL knows the result.
    Function,
}

impl HandBack {
    /// Every reason, in the order of its number.
    pub const ALL: [HandBack; 8] = [
        HandBack::Visibility,
        HandBack::Toast,
        HandBack::Numeric,
        HandBack::Arithmetic,
        HandBack::Memory,
        HandBack::Layout,
        HandBack::Skipped,
        HandBack::Function,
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
            HandBack::Function => "function",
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
    /// The rows that the bound of a sort has removed.
    pub removed_by_bound: u64,
}
