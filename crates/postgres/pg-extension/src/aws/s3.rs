//! The functions of `aws_s3`. Each runs a `COPY` as its caller, with the model gateway in place of the client.

mod checks;
pub mod export;
pub mod import;
mod statement;

use service_messages::s3::{Credentials, Operation, Request};

use crate::aws::log_redaction;
use crate::binding::guarded;
use crate::binding::pg_sys::{self, Datum, FunctionCallInfo, Pg_finfo_record};
use crate::server::pending_error::PendingError;
use crate::server::values::{Arguments, required, text_datum};
use crate::sql::functions::{self, datum};
use statement::Statement;

functions::export!(pg_finfo_borealis_aws_s3_import);
functions::export!(pg_finfo_borealis_aws_s3_export);

/// `aws_s3.table_import_from_s3`.
///
/// # Safety
/// Only PostgreSQL calls it, with one of the signatures in `s3.sql`.
#[unsafe(no_mangle)]
pub unsafe extern "C-unwind" fn borealis_aws_s3_import(call: FunctionCallInfo) -> Datum {
    // SAFETY: see above. Nothing in this frame has a destructor.
    unsafe { guarded(|| import_table(&Arguments::of(call))).unwrap_or_else(|error| error.rethrow()) }
}

/// `aws_s3.query_export_to_s3`.
///
/// # Safety
/// Only PostgreSQL calls it, with one of the signatures in `s3.sql`.
#[unsafe(no_mangle)]
pub unsafe extern "C-unwind" fn borealis_aws_s3_export(call: FunctionCallInfo) -> Datum {
    // SAFETY: see above. Nothing in this frame has a destructor.
    unsafe { guarded(|| export_query(&Arguments::of(call))).unwrap_or_else(|error| error.rethrow()) }
}

fn import_table(arguments: &Arguments) -> Result<Datum, PendingError> {
    log_redaction::note_import();
    // Without this library's hooks, the statement would read from the client.
    functions::require_shared_memory();
    let (uri, next) = three_texts(arguments, 3);
    let credentials = match three_texts(arguments, next).0 {
        [None, None, None] => None,
        [access_key, secret_key, session_token] => Some(Credentials {
            access_key: required(access_key, "access_key"),
            secret_key: required(secret_key, "secret_key"),
            session_token: non_empty(session_token),
        }),
    };
    let request = request(uri, Operation::Import { credentials });
    let (table, file) = (required(arguments.text(0), "table_name"), request.file_path.clone());
    let [columns, options] = [1, 2].map(|index| arguments.text(index).unwrap_or_default());
    let (rows, bytes) = import::run(&Statement::import(&table, &columns, &options), request)?;
    Ok(text_datum(&format!(
        "{rows} rows imported into relation \"{table}\" from file {file} of {bytes} bytes"
    )))
}

fn export_query(arguments: &Arguments) -> Result<Datum, PendingError> {
    let (uri, next) = three_texts(arguments, 1);
    let (options, kms_key) = (
        arguments.text(next).unwrap_or_default(),
        non_empty(arguments.text(next + 1)),
    );
    let statement = Statement::export(&required(arguments.text(0), "query"), &options);
    let counts = export::run(&statement, request(uri, Operation::Export { kms_key }))?;
    Ok(arguments.row(counts.map(|count| Some(datum(count as i64)))))
}

/// Reads a composite argument or its three separate fields, and returns the index of the next argument.
fn three_texts(arguments: &Arguments, index: usize) -> ([Option<String>; 3], usize) {
    if index < arguments.count() && arguments.type_of(index) != pg_sys::TEXTOID {
        (arguments.fields(index), index + 1)
    } else {
        (std::array::from_fn(|field| arguments.text(index + field)), index + 3)
    }
}

fn request([bucket, file_path, region]: [Option<String>; 3], operation: Operation) -> Request {
    Request {
        bucket: required(bucket, "bucket"),
        file_path: required(file_path, "file_path"),
        region: non_empty(region),
        operation,
    }
}

fn non_empty(text: Option<String>) -> Option<String> {
    text.filter(|text| !text.is_empty())
}
