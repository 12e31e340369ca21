//! Reads vectors from JSON without changing their numbers.
//!
//! The JSON library may round the last bit of a fraction differently than the database does. Numbers are therefore parsed here, and
//! the library sees only their indexes.

use serde_json::Value;

/// A JSON document with exact numbers.
pub struct Document {
    /// Each number in it is an index into `numbers`.
    pub(crate) root: Value,
    numbers: Vec<f64>,
}

impl Document {
    /// Returns `None` unless the text is JSON.
    pub fn parse(mut text: &[u8]) -> Option<Document> {
        let (mut indexed, mut numbers, mut is_string) = (Vec::new(), Vec::new(), false);
        while let Some(first) = text.first() {
            if !is_string && matches!(first, b'-' | b'0'..=b'9') {
                let is_part = |byte: &&u8| matches!(byte, b'0'..=b'9' | b'-' | b'+' | b'.' | b'e' | b'E');
                let number = text.split_off(..text.iter().take_while(is_part).count())?;
                serde_json::to_writer(&mut indexed, &numbers.len()).ok()?;
                numbers.push(std::str::from_utf8(number).ok()?.parse().ok()?);
            } else {
                is_string ^= *first == b'"';
                indexed.extend_from_slice(text.split_off(..if *first == b'\\' { 2 } else { 1 })?);
            }
        }
        let root = serde_json::from_slice(&indexed).ok()?;
        Some(Document { root, numbers })
    }

    /// The number at a part of the document.
    pub(crate) fn number(&self, part: &Value) -> Option<f64> {
        self.numbers
            .get(part.as_u64()? as usize)
            .copied()
            .filter(|number| number.is_finite())
    }

    /// The vector at a part of the document. Models that take several texts wrap it in another array.
    pub(crate) fn vector(&self, part: &Value) -> Option<Vec<f64>> {
        match part.as_array()?.as_slice() {
            [] => None,
            [inner @ Value::Array(_)] => self.vector(inner),
            elements => elements.iter().map(|element| self.number(element)).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn vector(text: &str) -> Option<Vec<f64>> {
        let document = Document::parse(text.as_bytes())?;
        document.vector(&document.root["v1"])
    }

    #[test]
    fn numbers_are_exact_and_anything_else_is_refused() {
        let numbers = Vec::from_iter((1..1000).map(|number| f64::from(number).sin().powi(9)));
        let text = format!(r#"{{"a": "1\"2\\", "b": [true, 5], "v1": [{numbers:?}]}}"#);
        assert_eq!(vector(&text), Some(numbers));
        for wrong in ["[]", "[1,null]", "[\"1\"]", "[[1],[2]]", "[1e999]", "[-]", "[1", "\\"] {
            assert_eq!(vector(&format!("{{\"v1\":{wrong}}}")), None, "{wrong}");
        }
    }
}
