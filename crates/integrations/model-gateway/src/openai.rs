//! OpenAI's embeddings and chat completions, as llama.cpp, Ollama and vLLM also serve them.
//!
//! Titan's bodies are translated in both directions. OpenAI's own pass through, but SQL cannot choose another model with them.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;
use object_store::ServiceRequest;
use serde_json::{Map, Value, json};
use service_messages::{BedrockInput, Class, EmbeddingInput, Failure, Rows};

use crate::batch::{self, Batching};
use crate::call::Call;
use crate::config::OPENAI_ROWS_MAX;
use crate::endpoint::Endpoint;
use crate::titan::{self, EmbeddingRequest, TextRequest};
use crate::vectors;

const CHAT: &str = "/chat/completions";
const EMBEDDINGS: &str = "/embeddings";
/// Newer models refuse the first name, and some other servers silently ignore the second.
const MAX_TOKENS: [&str; 2] = ["max_tokens", "max_completion_tokens"];

pub(crate) fn embed(call: &Call, endpoint: &Endpoint, rows: &[EmbeddingInput]) -> Rows<Vec<u8>> {
    let batching = Batching {
        rows_max: OPENAI_ROWS_MAX,
        concurrency: endpoint.service.concurrency,
        key: |row: &EmbeddingRequest| format!("{:?}", row.dimensions),
    };
    batching.run(rows.iter().map(EmbeddingRequest::of), |rows| {
        Ok(embed_together(call, endpoint, rows)?.0)
    })
}

pub(crate) fn invoke(call: &Call, endpoint: &Endpoint, rows: Vec<BedrockInput>) -> Rows<Vec<u8>> {
    batch::singly(endpoint.service.concurrency, rows, |row| {
        titan::require_json("accept_type", &row.accept)?;
        let fields: Map<String, Value> = titan::parse(&row.content_type, &row.body)?;
        if !fields.contains_key("inputText") {
            return pass_through(call, endpoint, fields);
        }
        // Both kinds of Titan model take the same body, so only the name tells them apart.
        if !endpoint.name.to_lowercase().contains("embed") {
            return generate(call, endpoint, titan::parse(&row.content_type, &row.body)?);
        }
        let (mut vectors, tokens_count) =
            embed_together(call, endpoint, &[&titan::parse(&row.content_type, &row.body)?])?;
        Ok(titan::embedding_response(&vectors.remove(0)?, tokens_count))
    })
}

/// Returns a vector for each row, and the number of tokens in all of them.
fn embed_together(
    call: &Call,
    endpoint: &Endpoint,
    rows: &[&EmbeddingRequest],
) -> Result<(Rows<Vec<f64>>, Option<u64>), Failure> {
    let texts = Vec::from_iter(rows.iter().map(|row| &row.input_text));
    let fields = without_nulls([("input", json!(texts)), ("dimensions", json!(rows[0].dimensions))]);
    let invalid = || endpoint.invalid("a response that is not a list of embeddings");
    let response: Value = serde_json::from_slice(&post(call, endpoint, EMBEDDINGS, fields)?).map_err(|_| invalid())?;
    let items = response["data"].as_array().ok_or_else(invalid)?;
    endpoint.check_count(items.len(), rows.len())?;
    // Gemini omits an index of zero.
    let decode = |item: &Value| {
        Some((
            item.get("index").map_or(Some(0), Value::as_u64)?,
            vectors::decode(&item["embedding"])?,
        ))
    };
    let vectors = BTreeMap::from_iter(items.iter().filter_map(decode));
    if !vectors.keys().copied().eq(0..rows.len() as u64) {
        return Err(invalid());
    }
    let vectors = rows
        .iter()
        .zip(vectors.into_values())
        .map(|(row, vector)| row.finish(vector));
    Ok((vectors.collect(), response["usage"]["prompt_tokens"].as_u64()))
}

fn generate(call: &Call, endpoint: &Endpoint, request: TextRequest) -> Result<String, Failure> {
    let config = request.text_generation_config;
    let send = |max_tokens| {
        post(
            call,
            endpoint,
            CHAT,
            without_nulls([
                ("messages", json!([{"role": "user", "content": request.input_text}])),
                (max_tokens, json!(config.max_token_count)),
                ("temperature", json!(config.temperature)),
                ("top_p", json!(config.top_p)),
                (
                    "stop",
                    json!(config.stop_sequences.as_ref().filter(|stops| !stops.is_empty())),
                ),
            ]),
        )
    };
    let is_refused = endpoint.refuses_max_tokens.load(Relaxed);
    let body = match send(MAX_TOKENS[usize::from(is_refused)]) {
        Err(failure)
            if !is_refused && failure.class == Class::InvalidInput && failure.message.contains(MAX_TOKENS[1]) =>
        {
            send(MAX_TOKENS[1]).inspect(|_| endpoint.refuses_max_tokens.store(true, Relaxed))?
        }
        response => response?,
    };
    let invalid = || endpoint.invalid("a response that is not a chat completion");
    let response: Value = serde_json::from_slice(&body).map_err(|_| invalid())?;
    let (choice, usage) = (&response["choices"][0], &response["usage"]);
    let reason = match choice["finish_reason"].as_str() {
        Some("length") => "LENGTH",
        Some("content_filter") => "CONTENT_FILTERED",
        _ => "FINISH",
    };
    let text = choice["message"]["content"].as_str().ok_or_else(invalid)?;
    let result = json!({"tokenCount": usage["completion_tokens"], "outputText": text, "completionReason": reason});
    Ok(json!({"inputTextTokenCount": usage["prompt_tokens"], "results": [result]}).to_string())
}

fn pass_through(call: &Call, endpoint: &Endpoint, fields: Map<String, Value>) -> Result<String, Failure> {
    let refuse = |why: &str| {
        Err(
            Failure::new(Class::InvalidInput, format!("{} {why}", endpoint.subject)).hint(
                "Pass Titan's \"inputText\", or OpenAI's \"messages\" or \"input\" without \"model\" and \"stream\".",
            ),
        )
    };
    // Some servers match the names of fields in any case.
    let mut models = fields.iter().filter(|(name, _)| name.eq_ignore_ascii_case("model"));
    if models.any(|(_, model)| model != endpoint.remote_name()) {
        return refuse("is not the model that model_input names");
    }
    if fields.get("stream") == Some(&Value::Bool(true)) {
        return refuse("cannot stream its response to SQL");
    }
    // Claude and Nova also take messages, but their callers expect other responses.
    let is_foreign = ["anthropic_version", "inferenceConfig", "schemaVersion"]
        .iter()
        .any(|name| fields.contains_key(*name));
    let route = match (fields.contains_key("messages"), fields.contains_key("input")) {
        (true, false) if !is_foreign => CHAT,
        (false, true) => EMBEDDINGS,
        _ => return refuse("does not take this format of model_input"),
    };
    endpoint.text(&post(call, endpoint, route, fields)?).map(str::to_owned)
}

fn post(call: &Call, endpoint: &Endpoint, route: &str, mut fields: Map<String, Value>) -> Result<Bytes, Failure> {
    fields.insert("model".to_owned(), endpoint.remote_name().into());
    let version = if endpoint.client.base_path().is_empty() {
        "/v1"
    } else {
        ""
    };
    let request = ServiceRequest {
        // Bedrock is the AWS service that has this protocol.
        signing_name: "bedrock",
        path: &format!("{version}{route}"),
        headers: &[("content-type", "application/json")],
        body: Value::Object(fields).to_string().into(),
    };
    Ok(endpoint.post(call, &request)?.body)
}

fn without_nulls<const N: usize>(fields: [(&str, Value); N]) -> Map<String, Value> {
    let present = fields.into_iter().filter(|(_, value)| !value.is_null());
    present.map(|(name, value)| (name.to_owned(), value)).collect()
}
