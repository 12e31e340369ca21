//! Comprehend's `BatchDetectSentiment`.

use std::collections::BTreeMap;

use object_store::retry::{self, Retries};
use object_store::{ServiceRequest, ServiceResponse};
use serde_json::{Value, json};
use service_messages::{Class, Failure, Rows, Sentiment, SentimentInput};

use crate::batch::Batching;
use crate::call::Call;
use crate::config::COMPREHEND_ROWS_MAX;
use crate::endpoint::Endpoint;
use crate::refusal;

/// The fields of `SentimentScore`. The sentiments are their names in upper case.
const SCORES: [&str; 4] = ["Positive", "Negative", "Neutral", "Mixed"];

pub(crate) fn detect(call: &Call, endpoint: &Endpoint, rows: Vec<SentimentInput>) -> Rows<Vec<u8>> {
    let batching = Batching {
        rows_max: COMPREHEND_ROWS_MAX,
        concurrency: endpoint.service.concurrency,
        key: |row: &SentimentInput| row.language.clone(),
    };
    let checked = rows.into_iter().map(|row| match row.text.is_empty() {
        true => Err(
            Failure::new(Class::InvalidInput, "Comprehend does not accept an empty text")
                .hint("Pass NULLIF(text, '')."),
        ),
        false => Ok(row),
    });
    batching.run(checked, |rows| send_with_retries(call, endpoint, rows))
}

/// A successful response can report a transient error for single texts. Only those are sent again.
fn send_with_retries(call: &Call, endpoint: &Endpoint, rows: &[&SentimentInput]) -> Result<Rows<Sentiment>, Failure> {
    let (mut retries, mut results) = (Retries::within(endpoint.timeout()), send(call, endpoint, rows)?);
    loop {
        let is_transient = |index: &usize| {
            results[*index]
                .as_ref()
                .is_err_and(|failure| failure.class == Class::Unavailable)
        };
        let failed = Vec::from_iter((0..rows.len()).filter(is_transient));
        if failed.is_empty() || !endpoint.wait_for_retry(call, &mut retries, None)? {
            return Ok(results);
        }
        let repeated = send(call, endpoint, &Vec::from_iter(failed.iter().map(|index| rows[*index])))?;
        for (index, result) in failed.into_iter().zip(repeated) {
            results[index] = result;
        }
    }
}

fn send(call: &Call, endpoint: &Endpoint, rows: &[&SentimentInput]) -> Result<Rows<Sentiment>, Failure> {
    let texts = Vec::from_iter(rows.iter().map(|row| &row.text));
    let request = ServiceRequest {
        signing_name: "comprehend",
        path: "/",
        headers: &[
            ("content-type", "application/x-amz-json-1.1"),
            ("x-amz-target", "Comprehend_20171127.BatchDetectSentiment"),
        ],
        body: json!({"TextList": texts, "LanguageCode": rows[0].language})
            .to_string()
            .into(),
    };
    let results = decode(endpoint, &endpoint.post(call, &request)?, rows.len());
    let results = results.ok_or_else(|| endpoint.invalid("a response that is not that of BatchDetectSentiment"))?;
    endpoint.check_count(results.len(), rows.len()).map(|()| results)
}

/// The results in the order of their indexes, which are distinct and below `rows_count`.
fn decode(endpoint: &Endpoint, response: &ServiceResponse, rows_count: usize) -> Option<Rows<Sentiment>> {
    let body: Value = serde_json::from_slice(&response.body).ok()?;
    let mut results = BTreeMap::new();
    let mut insert = |item: &Value, result| {
        let index = item["Index"].as_u64().filter(|index| *index < rows_count as u64)?;
        results.insert(index, result).is_none().then_some(())
    };
    for item in body["ResultList"].as_array()? {
        let sentiment = item["Sentiment"].as_str()?.to_owned();
        let score = SCORES.iter().find(|score| score.to_uppercase() == sentiment)?;
        let confidence = item["SentimentScore"][score]
            .as_f64()
            .filter(|score| (0.0..=1.0).contains(score))? as f32;
        insert(item, Ok(Sentiment { sentiment, confidence }))?;
    }
    for item in body["ErrorList"].as_array().into_iter().flatten() {
        let quoted = ["ErrorCode", "ErrorMessage"].map(|field| refusal::quote(item[field].as_str()?, response));
        let detail = String::from_iter(quoted.into_iter().flatten().map(|text| format!(": {text}")));
        let is_transient = retry::is_transient(response.status, item["ErrorCode"].as_str().unwrap_or_default());
        insert(
            item,
            Err(Failure::new(
                if is_transient {
                    Class::Unavailable
                } else {
                    Class::Failed
                },
                format!("{} failed on a text{detail}", endpoint.subject),
            )),
        )?;
    }
    Some(results.into_values().collect())
}
