//! One call of a model: its input, its request and its result.

use std::rc::Rc;

use service_messages::config::{BATCH_ROWS_MAX, BEDROCK_BATCH_ROWS_MAX};
use service_messages::{BedrockInput, EmbeddingInput, Failure, Rows, Sentiment, SentimentInput, csv};

use crate::aws::gateway;
use crate::binding::PgSqlErrorCode;
use crate::binding::pg_sys::{self, Datum, Oid, SysCacheIdentifier};
use crate::server::values::{Arguments, required, text_datum};
use crate::server::{catalog, errors};
use crate::sql::functions::datum;

/// A function of `ml.sql`.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub enum Function {
    Sentiment,
    Endpoint,
    Model,
    Embeddings,
}

/// Everything that determines a result. A text that the function does not have is empty.
#[derive(PartialEq, Eq, Hash)]
pub struct Call {
    function: Function,
    model: String,
    /// The language code or the content type.
    input_format: String,
    /// The accepted type or the JSON key.
    output_format: String,
    input: String,
    /// The most calls that may share this one's request.
    pub rows_max: usize,
}

pub enum Value {
    Sentiment(Sentiment),
    Text(Option<String>),
    Vector(Vec<f64>),
}

/// The result of one call. A failure is raised when its row is evaluated.
pub type Answer = Rc<Result<Value, Failure>>;

impl Function {
    /// Recognizes a function by its symbol. Only a superuser can give a function planner support.
    pub fn of(function: Oid) -> Option<Function> {
        // SAFETY: plans are made and started in a transaction, and the column is a text.
        let symbol: Vec<u8> = unsafe {
            if function.to_u32() < pg_sys::FirstNormalObjectId || pg_sys::get_func_support(function) == Oid::INVALID {
                return None;
            }
            catalog::column(
                SysCacheIdentifier::PROCOID,
                function.into(),
                pg_sys::Anum_pg_proc_prosrc,
            )?
        };
        match symbol.as_slice() {
            b"borealis_aws_detect_sentiment" => Some(Function::Sentiment),
            b"borealis_aws_invoke_endpoint" => Some(Function::Endpoint),
            b"borealis_aws_invoke_model" => Some(Function::Model),
            b"borealis_aws_get_embeddings" => Some(Function::Embeddings),
            _ => None,
        }
    }
}

impl Call {
    /// Returns `None` if the input is NULL, and so is the result.
    pub fn new(function: Function, arguments: Arguments) -> Option<Call> {
        let text = |index, name| required(arguments.text(index), name);
        let bedrock = |output_format| {
            Some(Call {
                function,
                input: arguments.text(3)?,
                model: text(0, "model_id"),
                input_format: text(1, "content_type"),
                output_format: text(2, output_format),
                rows_max: BEDROCK_BATCH_ROWS_MAX,
            })
        };
        match function {
            Function::Sentiment => Some(Call {
                function,
                input: arguments.text(0)?,
                model: String::new(),
                input_format: text(1, "language_code"),
                output_format: String::new(),
                rows_max: rows_max(arguments.datum(2)),
            }),
            Function::Endpoint => Some(Call {
                function,
                input: csv::encode_row((2..arguments.count()).flat_map(|index| arguments.elements(index))),
                model: text(0, "endpoint_name"),
                input_format: String::new(),
                output_format: String::new(),
                rows_max: rows_max(arguments.datum(1)),
            }),
            Function::Model => bedrock("accept_type"),
            Function::Embeddings => bedrock("json_key"),
        }
    }

    pub fn bytes(&self) -> usize {
        size_of::<Call>() + self.model.len() + self.input_format.len() + self.output_format.len() + self.input.len()
    }

    pub fn can_share_request(&self, other: &Call) -> bool {
        (self.function, &self.model, self.rows_max) == (other.function, &other.model, other.rows_max)
    }
}

fn rows_max(argument: Option<Datum>) -> usize {
    match argument.map(|value| value.value() as i32) {
        None => BATCH_ROWS_MAX,
        Some(rows @ 1..) => BATCH_ROWS_MAX.min(rows as usize),
        Some(rows) => errors::raise(
            PgSqlErrorCode::ERRCODE_INVALID_PARAMETER_VALUE,
            format!("max_rows_per_batch must be at least 1, not {rows}"),
            "Pass NULL for the default.",
        ),
    }
}

/// Sends one or more calls that can share a request, and returns an answer for each.
pub fn send(calls: &[Rc<Call>]) -> Vec<Answer> {
    let (connection, model) = (gateway::connect(), &calls[0].model);
    let rows = calls.iter().map(|call| {
        (
            call.input.clone(),
            call.input_format.clone(),
            call.output_format.clone(),
        )
    });
    match calls[0].function {
        Function::Sentiment => {
            let rows = rows.map(|(text, language, _)| SentimentInput { text, language });
            answers(connection.detect_sentiment(rows.collect()), Value::Sentiment)
        }
        Function::Endpoint => {
            let results = connection.invoke_endpoint(model, rows.map(|(row, ..)| row).collect());
            answers(results, |row| {
                Value::Text(csv::record_of(&row).or_else(|| csv::value_of(&row)))
            })
        }
        Function::Model => {
            let rows = rows.map(|(body, content_type, accept)| BedrockInput {
                content_type,
                accept,
                body,
            });
            answers(connection.invoke_model(model, rows.collect()), |body| {
                Value::Text(Some(body))
            })
        }
        Function::Embeddings => {
            let rows = rows.map(|(body, content_type, json_key)| EmbeddingInput {
                content_type,
                json_key,
                body,
            });
            answers(connection.get_embeddings(model, rows.collect()), Value::Vector)
        }
    }
}

fn answers<T>(results: Result<Rows<T>, Failure>, value: fn(T) -> Value) -> Vec<Answer> {
    let rows = results.unwrap_or_else(|failure| gateway::raise(failure));
    rows.into_iter().map(|row| Rc::new(row.map(value))).collect()
}

impl Value {
    /// The result of the SQL function with these arguments.
    pub fn to_datum(&self, arguments: Arguments) -> Option<Datum> {
        match self {
            Value::Sentiment(Sentiment { sentiment, confidence }) => {
                Some(arguments.row([Some(text_datum(sentiment)), Some(datum(*confidence))]))
            }
            Value::Text(text) => text.as_deref().map(text_datum),
            Value::Vector(numbers) => {
                let mut values = Vec::from_iter(numbers.iter().copied().map(datum));
                let (count, alignment) = (values.len() as i32, pg_sys::TYPALIGN_DOUBLE.cast_signed());
                // SAFETY: the length, the passing by value and the alignment are those of `float8`.
                let array = unsafe {
                    pg_sys::construct_array(values.as_mut_ptr(), count, pg_sys::FLOAT8OID, 8, true, alignment)
                };
                Some(array.into())
            }
        }
    }
}
