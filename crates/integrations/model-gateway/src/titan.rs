//! The bodies of Amazon's Titan models, for the models that stand in for them.
//!
//! Invariant: a field takes effect or is refused.

use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::json;
use service_messages::{Class, EmbeddingInput, Failure};

const VECTOR_KEY: &str = "embedding";

/// The input of Titan Text Embeddings.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct EmbeddingRequest {
    pub(crate) input_text: String,
    pub(crate) dimensions: Option<usize>,
    normalize: Option<bool>,
}

/// The input of Titan Text.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct TextRequest {
    pub(crate) input_text: String,
    #[serde(default)]
    pub(crate) text_generation_config: GenerationConfig,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct GenerationConfig {
    pub(crate) max_token_count: Option<u32>,
    pub(crate) temperature: Option<f64>,
    pub(crate) top_p: Option<f64>,
    pub(crate) stop_sequences: Option<Vec<String>>,
}

impl EmbeddingRequest {
    /// Checks the arguments of `invoke_model_get_embeddings`.
    pub(crate) fn of(row: &EmbeddingInput) -> Result<EmbeddingRequest, Failure> {
        if row.json_key != VECTOR_KEY {
            let message = format!("the model's response has no field \"{:.64}\"", row.json_key);
            return Err(Failure::new(Class::InvalidInput, message).hint("Pass 'embedding' as json_key."));
        }
        parse(&row.content_type, &row.body)
    }

    /// Applies the request's options to the vector that the model has returned.
    pub(crate) fn finish(&self, mut vector: Vec<f64>) -> Result<Vec<f64>, Failure> {
        if let Some(dimensions) = self.dimensions.filter(|dimensions| *dimensions != vector.len()) {
            let message = format!("the model returns {} dimensions, not {dimensions}", vector.len());
            return Err(Failure::new(Class::InvalidInput, message).hint("Remove \"dimensions\" from model_input."));
        }
        let norm = vector.iter().map(|number| number * number).sum::<f64>().sqrt();
        if self.normalize == Some(true) && norm.is_normal() {
            vector.iter_mut().for_each(|number| *number /= norm);
        }
        Ok(vector)
    }
}

/// Decodes `model_input`.
pub(crate) fn parse<T: DeserializeOwned>(content_type: &str, body: &str) -> Result<T, Failure> {
    require_json("content_type", content_type)?;
    serde_json::from_str(body).map_err(|error| {
        Failure::new(
            Class::InvalidInput,
            format!("model_input is invalid: {:.200}", error.to_string()),
        )
        .hint("Pass a JSON object such as {\"inputText\": \"some text\"}, and build it with a JSON function.")
    })
}

/// Fails unless a media type admits JSON.
pub(crate) fn require_json(argument: &str, media_type: &str) -> Result<(), Failure> {
    match media_type
        .split(';')
        .next()
        .unwrap_or_default()
        .trim()
        .to_lowercase()
        .as_str()
    {
        "application/json" | "*/*" => Ok(()),
        _ => Err(Failure::new(
            Class::InvalidInput,
            format!("{argument} must be application/json for this model"),
        )),
    }
}

/// The output of Titan Text Embeddings.
pub(crate) fn embedding_response(vector: &[f64], tokens_count: Option<u64>) -> String {
    json!({VECTOR_KEY: vector, "inputTextTokenCount": tokens_count}).to_string()
}
