//! The actions on statements and transactions.

use anyhow::Result;
use api_service::{Action, Call, ResultMemory, refuse};
use serde_json::{Value, json};
use sql_client::{Connection, Parameter, ResultOptions, SqlError};

use crate::config::{PARAMETER_SETS_MAX, RESULT_BYTES_MAX, SQL_BYTES_MAX};
use crate::parameters;
use crate::results::Format;
use crate::sessions::{AfterTimeout, Sessions};
use crate::target::Target;

pub(crate) const ACTIONS: &[Action] = &[
    Action::write("ExecuteStatement", execute,
        "resourceArn secretArn sql database parameters transactionId includeResultMetadata continueAfterTimeout resultSetOptions \
         formatRecordsAs")
        .differs("Each value counts 32 bytes more than its length toward the limit of a result. PostgreSQL also takes array parameters."),
    Action::write("BatchExecuteStatement", execute_batch, "resourceArn secretArn sql database parameterSets transactionId")
        .differs("A batch outside a transaction is atomic."),
    Action::write("BeginTransaction", begin, "resourceArn secretArn database")
        .differs("All requests of a transaction must go to the same host."),
    Action::write("CommitTransaction", |call| end(call, Connection::commit, "Transaction Committed"), "resourceArn secretArn transactionId"),
    Action::write("RollbackTransaction", |call| end(call, Connection::roll_back, "Rollback Complete"), "resourceArn secretArn transactionId"),
    Action::refused("ExecuteSql", "AWS has deprecated it. Use ExecuteStatement."),
];

fn execute(call: &Call<'_>) -> Result<Value> {
    let (sql, format) = (statement(call)?, Format::of(call.input)?);
    let parameters = parameters::decode(&call.input.0["parameters"])?;
    let after_timeout = match call.input.flag("continueAfterTimeout") {
        Some(true) => AfterTimeout::Continue,
        _ => AfterTimeout::Cancel,
    };
    let (target, sessions, memory) = (Target::of(call)?, call.host.state::<Sessions>(), call.memory.clone());
    let work = move |connection: &mut Connection| format.run(connection, &sql, &parameters, &memory);
    let result = match transaction_id(call) {
        Some(id) => sessions.resume(&target, id, after_timeout, work),
        None => sessions.run(target, after_timeout, move |mut connection| work(&mut connection)),
    };
    format.response(result?)
}

fn execute_batch(call: &Call<'_>) -> Result<Value> {
    let sql = statement(call)?;
    let sets = call
        .input
        .texts("parameterSets")
        .into_iter()
        .map(|set| parameters::decode(&serde_json::from_str(set)?));
    if PARAMETER_SETS_MAX < sets.len() {
        refuse!(
            "BadRequestException",
            "A batch has at most {PARAMETER_SETS_MAX} parameter sets."
        );
    }
    let sets = sets.collect::<Result<Vec<_>>>()?;
    let (target, sessions, memory) = (Target::of(call)?, call.host.state::<Sessions>(), call.memory.clone());
    match transaction_id(call) {
        Some(id) => sessions.resume(&target, id, AfterTimeout::Cancel, move |connection| {
            run_batch(connection, &sql, &sets, &memory)
        }),
        None => sessions.run(target, AfterTimeout::Cancel, move |mut connection| {
            connection.begin()?;
            let response = run_batch(&mut connection, &sql, &sets, &memory)?;
            connection.commit()?;
            Ok(response)
        }),
    }
}

/// All results of a batch share one limit.
fn run_batch(connection: &mut Connection, sql: &str, sets: &[Vec<Parameter>], memory: &ResultMemory) -> Result<Value> {
    let (mut used_bytes, mut updates) = (0, Vec::new());
    for parameters in sets {
        let options = ResultOptions {
            bytes_max: RESULT_BYTES_MAX - used_bytes,
            has_tables: false,
            on_row: &|bytes| memory(used_bytes + bytes, RESULT_BYTES_MAX),
        };
        let result = connection.run(sql, parameters, options)?;
        used_bytes += result.bytes;
        updates.push(json!({"generatedFields": Format::default().generated_fields(result)}).to_string());
    }
    Ok(Value::from_iter([("updateResults", updates)]))
}

fn begin(call: &Call<'_>) -> Result<Value> {
    Ok(json!({"transactionId": call.host.state::<Sessions>().begin(Target::of(call)?)?}))
}

fn end(call: &Call<'_>, end: fn(Connection) -> Result<(), SqlError>, status: &str) -> Result<Value> {
    call.host
        .state::<Sessions>()
        .end(&Target::of(call)?, call.input.required("transactionId")?, end)?;
    Ok(json!({"transactionStatus": status}))
}

fn statement(call: &Call<'_>) -> Result<String> {
    let sql = call.input.required("sql")?;
    if SQL_BYTES_MAX < sql.len() {
        refuse!("BadRequestException", "A statement has at most {SQL_BYTES_MAX} bytes.");
    }
    Ok(sql.to_owned())
}

fn transaction_id<'a>(call: &Call<'a>) -> Option<&'a str> {
    call.input.text("transactionId").filter(|id| !id.is_empty())
}
