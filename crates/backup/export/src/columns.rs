//! What a column of PostgreSQL is in Parquet, and how it is selected for a binary `COPY`.
//!
//! Invariant: no value becomes another one. A column with a value that Parquet's type lacks is text as a whole.

/// Digits that a decimal of 16 bytes has.
const DECIMAL_DIGITS_MAX: i32 = 38;

/// A column of a file.
pub(crate) struct Column {
    pub(crate) name: String,
    pub(crate) kind: Kind,
}

/// A type of Parquet.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Kind {
    Boolean,
    Integer16,
    Integer32,
    Integer64,
    Float32,
    Float64,
    Date,
    Timestamp { is_utc: bool },
    Decimal { precision: i32, scale: i32 },
    Binary,
    Uuid,
    Text,
}

impl Kind {
    /// For a type as `format_type` names it.
    pub(crate) fn of(name: &str) -> Kind {
        match name {
            "boolean" => Kind::Boolean,
            "smallint" => Kind::Integer16,
            "integer" => Kind::Integer32,
            "bigint" => Kind::Integer64,
            "real" => Kind::Float32,
            "double precision" => Kind::Float64,
            "date" => Kind::Date,
            "bytea" => Kind::Binary,
            "uuid" => Kind::Uuid,
            _ => timestamp(name).or_else(|| decimal(name)).unwrap_or(Kind::Text),
        }
    }

    /// The condition under which a value of this column has none in Parquet's type, if there are such values.
    pub(crate) fn misfit(self, column: &str) -> Option<String> {
        match self {
            Kind::Date => Some(format!("NOT isfinite({column})")),
            // Microseconds since 1970 end thirty years before those since 2000.
            Kind::Timestamp { .. } => Some(format!("{column} = '-infinity' OR '294247-01-01' <= {column}")),
            Kind::Decimal { .. } => Some(format!("{column} = 'NaN'")),
            _ => None,
        }
    }

    /// What is selected for this column.
    pub(crate) fn expression(self, column: &str) -> String {
        match self {
            Kind::Decimal { scale, .. } => format!("round({column} * 1e{scale})::text"),
            // As CSV has it: a cast changes some types, and IS NULL is true of a row of NULLs.
            Kind::Text => format!("CASE num_nulls({column}) WHEN 0 THEN concat({column}) END"),
            _ => column.to_owned(),
        }
    }
}

fn timestamp(name: &str) -> Option<Kind> {
    let is_precision = |letter: char| letter.is_ascii_digit() || "()".contains(letter);
    match name.strip_prefix("timestamp")?.trim_start_matches(is_precision) {
        " with time zone" => Some(Kind::Timestamp { is_utc: true }),
        " without time zone" => Some(Kind::Timestamp { is_utc: false }),
        _ => None,
    }
}

fn decimal(name: &str) -> Option<Kind> {
    let (precision, scale) = name.strip_prefix("numeric(")?.strip_suffix(')')?.split_once(',')?;
    let (precision, scale) = (precision.parse().ok()?, scale.parse().ok()?);
    let fits = precision <= DECIMAL_DIGITS_MAX && (0..=precision).contains(&scale);
    fits.then_some(Kind::Decimal { precision, scale })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_parquet_has_no_type_for_is_text() {
        let (precision, scale) = (38, 38);
        assert_eq!(Kind::of("numeric(38,38)"), Kind::Decimal { precision, scale });
        assert_eq!(
            Kind::of("timestamp(3) with time zone"),
            Kind::Timestamp { is_utc: true }
        );
        let numbers = [
            "numeric",
            "numeric(39,0)",
            "numeric(3,5)",
            "numeric(3,-1)",
            "numeric(3,1)[]",
        ];
        for name in numbers.into_iter().chain(["timestamp with time zone[]", "timestamps"]) {
            assert_eq!(Kind::of(name), Kind::Text, "{name}");
        }
    }
}
