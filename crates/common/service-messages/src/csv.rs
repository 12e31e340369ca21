//! The `text/csv` rows that SageMaker endpoints take and return, following RFC 4180.
//!
//! Invariant: NULL is an empty field and the empty string is `""`, in both directions.

/// One row without its line ending. The caller passes the elements of an array as separate fields.
pub fn encode_row<Text: AsRef<str>>(fields: impl IntoIterator<Item = Option<Text>>) -> String {
    let encode = |field: Option<Text>| match field.as_ref().map(AsRef::as_ref) {
        None => String::new(),
        Some(text) if text.is_empty() || text.contains([',', '"', '\r', '\n']) => quote(text),
        Some(text) => text.to_owned(),
    };
    Vec::from_iter(fields.into_iter().map(encode)).join(",")
}

/// The rows of a body without their line endings, or `None` if a quoted field does not end.
pub fn split_rows(body: &str) -> Option<Vec<&str>> {
    let (mut rows, mut start) = (Vec::new(), 0);
    // A quote opens a field only at its start. Directly after a closing quote it continues the field.
    let (mut is_quoted, mut may_open) = (false, true);
    for (index, byte) in body.bytes().enumerate() {
        match byte {
            b'"' if may_open => is_quoted = !is_quoted,
            _ if is_quoted => {}
            b'\n' => {
                let row = &body[start..index];
                rows.push(row.strip_suffix('\r').unwrap_or(row));
                (start, may_open) = (index + 1, true);
            }
            _ => may_open = byte == b',',
        }
    }
    rows.extend(Some(&body[start..]).filter(|last| !last.is_empty()));
    (!is_quoted).then_some(rows)
}

/// The SQL value of a response's row. A single field is decoded. Several fields stay CSV.
pub fn value_of(row: &str) -> Option<String> {
    let inner = row.strip_prefix('"').and_then(|rest| rest.strip_suffix('"'));
    match inner.map(|inner| inner.replace("\"\"", "\"")) {
        Some(text) if quote(&text) == row => Some(text),
        _ => (!row.is_empty()).then(|| row.to_owned()),
    }
}

/// A row of several fields as PostgreSQL's literal of a composite value. A row that begins with a bracket, as JSON does, is not CSV.
pub fn record_of(row: &str) -> Option<String> {
    let (mut record, mut has_several) = (String::from("("), false);
    let (mut is_quoted, mut may_open) = (false, true);
    for character in row.chars() {
        match character {
            '"' if may_open => is_quoted = !is_quoted,
            '\\' if is_quoted => record.push('\\'),
            _ if is_quoted => {}
            _ => {
                record.extend(matches!(character, '"' | '\\' | '(' | ')').then_some('\\'));
                may_open = character == ',';
                has_several |= may_open;
            }
        }
        record.push(character);
    }
    (has_several && !row.starts_with(['(', '[', '{'])).then(|| record + ")")
}

fn quote(text: &str) -> String {
    format!("\"{}\"", text.replace('"', "\"\""))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quotes_commas_line_breaks_and_null_survive() {
        let texts = ["", "a", "\"", "\",\"", "a,b", "a\r\nb\n", "\r", " é "];
        let values = Vec::from_iter(
            [None]
                .into_iter()
                .chain(texts.map(|text| Some(text.to_owned())))
                .chain([None]),
        );
        for ending in ["\n", "\r\n"] {
            let body = String::from_iter(values.iter().map(|value| encode_row([value.as_ref()]) + ending));
            let rows = split_rows(&body).expect("the quotes are balanced");
            assert_eq!(Vec::from_iter(rows.into_iter().map(value_of)), values);
        }
    }

    #[test]
    fn only_several_fields_are_a_record() {
        let record = record_of(r#""a,""\",,f(x),5" \"#);
        assert_eq!(record.as_deref(), Some(r#"("a,""\\",,f\(x\),5\" \\)"#));
        assert_eq!(["1", "\"a,b\"", "[1,2]"].map(record_of), [None, None, None]);
    }

    #[test]
    fn several_fields_stay_csv() {
        let row = encode_row([Some("a,"), None, Some("")]);
        assert_eq!(row, "\"a,\",,\"\"");
        assert_eq!(value_of(&row), Some(row));
        assert_eq!(split_rows("5\" disk\nb"), Some(vec!["5\" disk", "b"]));
        assert_eq!(split_rows("a,\"b\n"), None);
    }
}
