//! What clients print: their output, and the numbers in it.

use std::process::Command;

use anyhow::{Context, Result, bail};

/// The output of a client that must succeed.
pub fn output_of(command: &mut Command) -> Result<String> {
    let program = command.get_program().display().to_string();
    let output = command.output().with_context(|| format!("start {program}"))?;
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    if !output.status.success() {
        bail!("{program} failed:\n{text}{}", String::from_utf8_lossy(&output.stderr));
    }
    Ok(text)
}

/// The number after `label` in what `pgbench` prints.
pub fn number(text: &str, label: &str) -> Result<f64> {
    let line = text
        .lines()
        .find_map(|line| line.trim_start().strip_prefix(label))
        .with_context(|| format!("no {label} in:\n{text}"))?;
    let value = line.trim_start_matches([' ', '=', ':']).split([' ', '/']).next();
    value
        .and_then(|value| value.parse().ok())
        .with_context(|| format!("{label}{line} holds no number"))
}

/// The transactions a second in what sysbench prints: `transactions: 1234 (616.98 per sec.)`.
pub fn rate(text: &str) -> Result<f64> {
    let line = text.lines().find(|line| line.trim_start().starts_with("transactions:"));
    let value = line.and_then(|line| line.split_once('(')?.1.split_once(' ')?.0.parse().ok());
    value.with_context(|| format!("sysbench tells no rate:\n{text}"))
}

#[cfg(test)]
mod tests {
    use super::{number, rate};

    #[test]
    fn numbers_are_found_in_what_programs_print() {
        let text =
            "number of transactions actually processed: 16/16\nlatency average = 0.250 ms\ntps = 3999.5 (without)\n";
        assert_eq!(number(text, "tps").unwrap(), 3999.5);
        assert_eq!(number(text, "latency average").unwrap(), 0.25);
        assert_eq!(number(text, "number of transactions actually processed").unwrap(), 16.0);
        assert!(number(text, "number of failed transactions").is_err());
        assert!(number("tps = fast", "tps").is_err());
        assert_eq!(
            number("SET\nTime: 1625.839 ms (00:01.626)\n", "Time").unwrap(),
            1625.839
        );
        let text = "SQL statistics:\n    transactions:                        1234   (616.98 per sec.)\n";
        assert_eq!(rate(text).unwrap(), 616.98);
        assert!(rate("FATAL: no table").is_err());
    }
}
