//! The models that run in this process. The embedding model takes and returns the bodies of Titan Text Embeddings.

use local_models::{Error, Models};
use service_messages::{BedrockInput, Class, EmbeddingInput, Failure, Output, Rows, Sentiment, SentimentInput};

use crate::call::Call;
use crate::titan::{self, EmbeddingRequest};

/// A failure of the model applies to the whole batch, and an invalid input only to its row.
type Reply = Result<Rows<Vec<u8>>, Failure>;

pub(crate) fn detect(call: &Call, models: &Models, rows: &[SentimentInput]) -> Reply {
    let checked = rows
        .iter()
        .map(|row| local_models::check_language(&row.language).map(|()| row.text.as_str()));
    let rows = Vec::from_iter(checked.map(|row| row.map_err(failure)));
    let texts = Vec::from_iter(rows.iter().flatten().copied());
    let found = models.detect_sentiment(&texts, &|| call.peer.is_closed());
    reply(rows, found, |_, found| {
        let (sentiment, confidence) = (found.label.to_owned(), found.confidence);
        Sentiment { sentiment, confidence }.encode()
    })
}

pub(crate) fn embed(call: &Call, models: &Models, rows: &[EmbeddingInput]) -> Reply {
    embed_as(
        call,
        models,
        rows.iter().map(EmbeddingRequest::of).collect(),
        |vector, _| vector,
    )
}

pub(crate) fn invoke(call: &Call, models: &Models, rows: &[BedrockInput]) -> Reply {
    let parse = |row: &BedrockInput| {
        titan::require_json("accept_type", &row.accept)?;
        titan::parse(&row.content_type, &row.body)
    };
    embed_as(
        call,
        models,
        rows.iter().map(parse).collect(),
        |vector, tokens_count| titan::embedding_response(&vector, Some(tokens_count as u64)),
    )
}

fn embed_as<T: Output>(
    call: &Call,
    models: &Models,
    rows: Rows<EmbeddingRequest>,
    output: fn(Vec<f64>, usize) -> T,
) -> Reply {
    let texts = Vec::from_iter(rows.iter().flatten().map(|row| row.input_text.as_str()));
    let found = models.embed(&texts, &|| call.peer.is_closed());
    reply(rows, found, |row, found| {
        let vector = row.finish(found.vector.into_iter().map(f64::from).collect())?;
        output(vector, found.tokens_count).encode()
    })
}

/// Gives each valid row its result.
fn reply<Row, Found>(
    rows: Rows<Row>,
    found: Result<Vec<Found>, Error>,
    encode: impl Fn(Row, Found) -> Result<Vec<u8>, Failure>,
) -> Reply {
    let mut found = found.map_err(failure)?.into_iter();
    let answer = |row: Result<Row, Failure>| encode(row?, found.next().expect("each text has a result"));
    Ok(rows.into_iter().map(answer).collect())
}

fn failure(error: Error) -> Failure {
    let class = match error {
        Error::NotInstalled(_) => Class::NotFound,
        Error::UnsupportedLanguage(_) => Class::InvalidInput,
        Error::Cancelled => Class::Cancelled,
        _ => Class::Failed,
    };
    Failure::new(class, error.to_string()).hint(error.hint())
}
