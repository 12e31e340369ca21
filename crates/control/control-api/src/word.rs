//! States and other values as single words.

/// The word that stands for a value in JSON, or a dash for none.
pub fn word(value: &impl serde::Serialize) -> String {
    match serde_json::to_value(value).expect("words and numbers are JSON") {
        serde_json::Value::Null => "-".to_owned(),
        serde_json::Value::String(word) => word,
        number => number.to_string(),
    }
}
