//! `aws_lambda.invoke`.
//!
//! Invariant: one call sends at most one request. The function is volatile, so no batch reads ahead of it.

use service_messages::Invocation;

use crate::aws::gateway;
use crate::binding::pg_guard;
use crate::binding::pg_sys::{self, Datum, FunctionCallInfo, Pg_finfo_record};
use crate::server::values::{self, Arguments, required, text_datum};
use crate::session::pooling;
use crate::sql::functions::{datum, export};

/// The forms that take `_lambda_function_arn_1` have no argument for the region.
const ARN_FORM_ARGUMENTS: usize = 6;

export!(pg_finfo_borealis_aws_lambda_invoke);

/// Serves all four forms in `lambda.sql`.
#[unsafe(no_mangle)]
#[pg_guard]
unsafe extern "C-unwind" fn borealis_aws_lambda_invoke(call: FunctionCallInfo) -> Datum {
    // SAFETY: PostgreSQL is the caller.
    let arguments = unsafe { Arguments::of(call) };
    let ([function, region], options) = match arguments.count() {
        ARN_FORM_ARGUMENTS => (arguments.fields(0), 2),
        _ => ([arguments.text(0), arguments.text(2)], 3),
    };
    let invocation = Invocation {
        function: required(function, "function_name"),
        payload: required(arguments.text(1), "payload"),
        region,
        invocation_type: required(arguments.text(options), "invocation_type"),
        log_type: required(arguments.text(options + 1), "log_type"),
        context: arguments.text(options + 2),
        qualifier: arguments.text(options + 3),
    };
    // SAFETY: the argument's type exists.
    let json = unsafe { pg_sys::getBaseType(arguments.type_of(1)) };
    pooling::before_external_effect();
    let result = gateway::connect().invoke_function(invocation);
    let result = result.unwrap_or_else(|failure| gateway::raise(failure));
    arguments.row([
        Some(datum(i32::from(result.status_code))),
        result.payload.map(|payload| values::parse(json, &payload)),
        result.executed_version.as_deref().map(text_datum),
        result.log_result.as_deref().map(text_datum),
    ])
}
