//! Why a dump cannot be loaded.

/// A problem, and where it is.
#[derive(Debug, thiserror::Error)]
#[error("line {line}: {problem}")]
pub struct DumpError {
    /// The line on which the statement begins, counted from 1.
    pub line: u64,
    /// What is wrong.
    pub problem: Problem,
}

/// What is wrong with a dump.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "the messages describe the variants")]
pub enum Problem {
    #[error("the dump cannot be read: {0}")]
    Unreadable(#[from] std::io::Error),
    #[error("this is {0}, not a dump of MySQL or MariaDB as plain text")]
    Format(&'static str),
    #[error("the dump has no statements")]
    Empty,
    #[error("the dump is truncated: {0}")]
    Truncated(&'static str),
    #[error("the statement is longer than max_allowed_packet, which is {0} bytes")]
    TooLong(usize),
    #[error("the statement has too many tokens")]
    TooComplex,
    #[error("{0} is a command of the client, which an import never runs")]
    ClientCommand(String),
    #[error("DELIMITER needs 1 to 15 characters, without a backslash")]
    Delimiter,
    #[error("the dump names the database {0}, which is not the target")]
    OtherDatabase(String),
    #[error("{0} is a system database")]
    SystemDatabase(String),
    #[error("MariaDB cannot enforce the unique index {0}, which is on an expression")]
    UniqueExpression(String),
    #[error("MariaDB would change a string in an expression of the table {0}")]
    Literal(String),
    #[error("MariaDB has no full-text parser {0}, so searches would find other rows")]
    Parser(String),
    #[error("the dump asks for encryption, but the cluster is not encrypted")]
    Encryption,
}

impl Problem {
    /// What the user can do.
    pub fn hint(&self) -> &'static str {
        match self {
            Problem::Unreadable(_) | Problem::Empty | Problem::Truncated(_) => {
                "check that the dump was written and copied completely"
            }
            Problem::Format(_) => "import what `mysqldump --result-file=FILE` writes, as it is or compressed with gzip",
            Problem::TooLong(_) => {
                "run `borealis parameter set max_allowed_packet=1073741824`, or look for an unclosed quote"
            }
            Problem::TooComplex => "run this statement with `borealis sql`",
            Problem::ClientCommand(_) | Problem::Delimiter => "correct or remove this line",
            Problem::OtherDatabase(_) => "leave out --database, or make the dump without --databases",
            Problem::SystemDatabase(_) => "name another database",
            Problem::Literal(_) => "in the dump, write strings such as _utf8mb4'é' as CONVERT(x'C3A9' USING utf8mb4)",
            Problem::Parser(_) => "import into a MySQL cluster, or remove WITH PARSER from the dump",
            Problem::Encryption => "run `borealis encryption on` first, or remove that clause from the dump",
            Problem::UniqueExpression(_) => {
                "in the dump, add a column `AS (expression) VIRTUAL INVISIBLE`, and make the index on that column"
            }
        }
    }
}
