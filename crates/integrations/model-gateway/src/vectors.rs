//! Reads vectors from JSON.

use serde_json::Value;

/// A nonempty array of numbers. Models that take several texts wrap it in another array.
pub(crate) fn decode(part: &Value) -> Option<Vec<f64>> {
    match part.as_array()?.as_slice() {
        [] => None,
        [inner @ Value::Array(_)] => decode(inner),
        elements => elements.iter().map(Value::as_f64).collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn vector(text: &str) -> Option<Vec<f64>> {
        decode(&text.parse().ok()?)
    }

    #[test]
    fn numbers_are_exact_and_anything_else_is_refused() {
        let numbers = Vec::from_iter((1..1000).map(|number| f64::from(number).sin().powi(9)));
        let text = format!("[{numbers:?}]");
        assert_eq!(vector(&text), Some(numbers));
        for wrong in ["[]", "[1,null]", "[\"1\"]", "[[1],[2]]", "[1e999]"] {
            assert_eq!(vector(wrong), None, "{wrong}");
        }
    }
}
