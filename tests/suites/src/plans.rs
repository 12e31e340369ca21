//! Removes from a test's output what another plan may change: the plan itself, and the order of unordered rows.

/// The names of the suites' functions that return the output of `EXPLAIN` begin with one of these.
const EXPLAIN_WRAPPERS: [&str; 6] = [
    "explain_analyze_",
    "explain_filter",
    "explain_memoize",
    "explain_merge",
    "explain_parallel_",
    "explain_sq_limit",
];
/// The BRIN tests search the output of `EXPLAIN`, and warn like this.
const PLAN_WARNING: &[u8] = b"WARNING:  did not get seqscan plan for ";
/// A statement with one of these words orders its result, or runs another that might.
const ORDERING_WORDS: [&str; 3] = ["order", "fetch", "execute"];

/// The output with a placeholder for each plan, and with the rows of each unordered result sorted.
pub(crate) fn without_plans(output: &[u8]) -> Vec<u8> {
    let (mut normalized, mut lines) = (Vec::new(), Vec::new());
    for line in output.split_inclusive(|byte| *byte == b'\n') {
        // With `\t`, a plan has neither a header nor a footer.
        if let Some(table) = line.strip_prefix(b" Custom Scan (Parallel Query) on ") {
            lines.extend([b" Seq Scan on ", table]);
        } else if !line.starts_with(PLAN_WARNING) {
            lines.push(line);
        }
        if let Some(rows_count) = footer(line) {
            normalize_result(&mut lines, rows_count);
            normalized.extend(lines.drain(..).flatten());
        }
    }
    normalized.extend(lines.concat());
    normalized
}

/// The number in a line such as `(3 rows)`.
fn footer(line: &[u8]) -> Option<usize> {
    let (count, rest) = str::from_utf8(line).ok()?.strip_prefix('(')?.split_once(' ')?;
    count.parse().ok().filter(|_| ["row)\n", "rows)\n"].contains(&rest))
}

/// The lines end with a statement and its table: a header, a rule, the rows and a footer. Any other format stays as it is.
fn normalize_result(lines: &mut Vec<&[u8]>, rows_count: usize) {
    let is_rule = |line: &[u8]| line.starts_with(b"-") && line.iter().all(|byte| b"-+\n".contains(byte));
    let Some(header) = lines.windows(2).rposition(|pair| is_rule(pair[1])) else {
        return;
    };
    let statement = last_statement(&lines[..header]);
    let mut words = statement.split(|letter: char| !letter.is_alphanumeric() && letter != '_');
    let rows = header + 2..lines.len() - 1;
    if lines[header].trim_ascii() == b"QUERY PLAN" || EXPLAIN_WRAPPERS.iter().any(|name| statement.contains(name)) {
        lines.truncate(header);
        lines.push(b"(a plan)\n");
    } else if rows.len() == rows_count && !statement.is_empty() && !words.any(|word| ORDERING_WORDS.contains(&word)) {
        lines[rows].sort_unstable();
    }
}

/// The text between the last two lines that end with a semicolon, in lowercase and without comments. It includes what follows them.
fn last_statement(lines: &[&[u8]]) -> String {
    let text = String::from_utf8_lossy(&lines.concat()).to_lowercase();
    let code = text
        .lines()
        .map(|line| line.split_once("--").map_or(line, |(code, _)| code).trim_end());
    let code = Vec::from_iter(code);
    let mut ends = (0..code.len()).rev().filter(|index| code[*index].ends_with(';'));
    match ends.next() {
        Some(_) => code[ends.next().map_or(0, |previous| previous + 1)..].join(" "),
        None => String::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn are_same(statement: &str, header: &str, results: [&[&str]; 2]) -> bool {
        let [one, other] = results.map(|rows| {
            let output = format!(
                "{statement}\n {header} \n---\n {}\n({} rows)\n\n",
                rows.join("\n "),
                rows.len()
            );
            without_plans(output.as_bytes())
        });
        one == other
    }

    #[test]
    fn only_plans_are_ignored() {
        let results: [&[&str]; 2] = [&["Seq Scan"], &["Custom Scan", "Filter"]];
        let bare = b"WARNING:  did not get seqscan plan for x\n Custom Scan (Parallel Query) on t\n";
        assert_eq!(without_plans(bare), b" Seq Scan on t\n");
        assert!(are_same("EXPLAIN TABLE t;", "QUERY PLAN", results));
        assert!(are_same("SELECT explain_memoize('\nTABLE t;', false);", "a", results));
        assert!(!are_same(
            "DROP FUNCTION explain_merge;\nTABLE t; -- explain_filter",
            "a",
            results
        ));
        assert_eq!(
            without_plans(b"EXPLAIN x;\nERROR: \xff\n"),
            b"EXPLAIN x;\nERROR: \xff\n"
        );
    }

    #[test]
    fn only_unordered_rows_may_change_places() {
        let swapped: [&[&str]; 2] = [&["1", "2"], &["2", "1"]];
        assert!(are_same("-- in any order\nTABLE t;", "a", swapped));
        for statement in ["TABLE t ORDER\nBY a;\nNOTICE: x", "FETCH ALL c;", "EXECUTE p;", "\\dt"] {
            assert!(!are_same(statement, "a", swapped), "{statement}");
        }
        assert!(!are_same("TABLE t;", "a", [&["1", "1", "2"], &["1", "2", "2"]]));
        assert!(!are_same(
            "TABLE t;",
            "a",
            [&["1+\n a", "2+\n b"], &["1+\n b", "2+\n a"]]
        ));
    }
}
