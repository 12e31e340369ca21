//! The tables of reports, in Markdown.

use std::fmt::Write;

use anyhow::Result;

use crate::spread::spread;

fn figure(value: f64) -> String {
    match value {
        value if value < 10.0 => format!("{value:.2}"),
        value if value < 1000.0 => format!("{value:.1}"),
        value => format!("{value:.0}"),
    }
}

/// The median, with the least and the most.
pub fn cell(values: &[f64]) -> String {
    match spread(values) {
        None => "–".to_owned(),
        Some(only) if values.len() == 1 => figure(only.median),
        Some(all) => format!("{} ({} to {})", figure(all.median), figure(all.least), figure(all.most)),
    }
}

/// Appends a table.
pub fn table(text: &mut String, head: &[String], rows: &[Vec<String>]) -> Result<()> {
    writeln!(text, "| {} |\n|{}", head.join(" | "), "---|".repeat(head.len()))?;
    for row in rows {
        writeln!(text, "| {} |", row.join(" | "))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::cell;

    #[test]
    fn a_cell_is_the_median_with_its_spread() {
        assert_eq!(cell(&[4.0, 1.0, 2.0, 3.0]), "2.50 (1.00 to 4.00)");
        assert_eq!(cell(&[12345.6]), "12346");
        assert_eq!(cell(&[]), "–");
    }
}
