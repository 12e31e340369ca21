//! The control surface: what the commands and the agent say to each other, and what `status --json` says to scripts.

pub mod backup;
pub mod daemon;
pub mod order;
pub mod status;
pub mod storage;

/// The word that stands for a value in JSON, or a dash for none.
pub fn word(value: &impl serde::Serialize) -> String {
    match serde_json::to_value(value).expect("words and numbers are JSON") {
        serde_json::Value::Null => "-".to_owned(),
        serde_json::Value::String(word) => word,
        number => number.to_string(),
    }
}
