//! Bedrock Runtime's `InvokeModel`, which takes one input in each request.

use bytes::Bytes;
use object_store::ServiceRequest;
use serde_json::Value;
use service_messages::{BedrockInput, Class, EmbeddingInput, Failure, Rows};

use crate::batch;
use crate::call::Call;
use crate::endpoint::{Endpoint, escape};
use crate::vectors;

const MEDIA_TYPE_BYTES_MAX: usize = 255;

pub(crate) fn invoke(call: &Call, endpoint: &Endpoint, rows: Vec<BedrockInput>) -> Rows<Vec<u8>> {
    batch::singly(endpoint.service.concurrency, rows, |row| {
        let body = post(call, endpoint, &row.content_type, &row.accept, &row.body)?;
        endpoint.text(&body).map(str::to_owned)
    })
}

pub(crate) fn embed(call: &Call, endpoint: &Endpoint, rows: Vec<EmbeddingInput>) -> Rows<Vec<u8>> {
    batch::singly(endpoint.service.concurrency, rows, |row| {
        let body = post(call, endpoint, &row.content_type, "application/json", &row.body)?;
        let response: Value =
            serde_json::from_slice(&body).map_err(|_| endpoint.invalid("a response that is not JSON"))?;
        vectors::decode(&response[&row.json_key]).ok_or_else(|| {
            let message = format!(
                "the response of {} has no single vector in \"{:.64}\"",
                endpoint.subject, row.json_key
            );
            Failure::new(Class::InvalidInput, message).hint("Check json_key. invoke_model shows the whole response.")
        })
    })
}

fn post(call: &Call, endpoint: &Endpoint, content_type: &str, accept: &str, body: &str) -> Result<Bytes, Failure> {
    let is_valid = |text: &str| {
        (1..=MEDIA_TYPE_BYTES_MAX).contains(&text.len()) && text.bytes().all(|byte| (b' '..=b'~').contains(&byte))
    };
    if !(is_valid(content_type) && is_valid(accept)) {
        let failure = Failure::new(Class::InvalidInput, "content_type or accept_type is not a media type");
        return Err(failure.hint("Most models take application/json."));
    }
    let request = ServiceRequest {
        signing_name: "bedrock",
        path: &format!("/model/{}/invoke", escape(endpoint.remote_name())),
        headers: &[("content-type", content_type), ("accept", accept)],
        body: body.to_owned().into(),
    };
    Ok(endpoint.post(call, &request)?.body)
}
