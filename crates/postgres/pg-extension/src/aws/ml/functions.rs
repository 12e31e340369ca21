//! The C functions of `ml.sql`.

use std::rc::Rc;

use super::call::{self, Call, Function};
use super::execution::Execution;
use crate::aws::gateway;
use crate::binding::pg_sys::{Datum, FunctionCallInfo, Pg_finfo_record};
use crate::binding::{self, guarded};
use crate::server::values::Arguments;
use crate::sql::functions::export;

macro_rules! model_function {
    ($function:ident, $symbol:ident, $information:ident) => {
        export!($information);

        #[unsafe(no_mangle)]
        unsafe extern "C-unwind" fn $symbol(call: FunctionCallInfo) -> Datum {
            // SAFETY: PostgreSQL is the caller, and this frame has no destructor.
            unsafe { guarded(|| evaluate(Function::$function, call).unwrap_or_else(|| binding::pg_return_null(call))) }
        }
    };
}

model_function!(
    Sentiment,
    borealis_aws_detect_sentiment,
    pg_finfo_borealis_aws_detect_sentiment
);
model_function!(
    Endpoint,
    borealis_aws_invoke_endpoint,
    pg_finfo_borealis_aws_invoke_endpoint
);
model_function!(Model, borealis_aws_invoke_model, pg_finfo_borealis_aws_invoke_model);
model_function!(
    Embeddings,
    borealis_aws_get_embeddings,
    pg_finfo_borealis_aws_get_embeddings
);

/// # Safety
/// `information` must be PostgreSQL's call of this function.
unsafe fn evaluate(function: Function, information: FunctionCallInfo) -> Option<Datum> {
    // SAFETY: see above.
    let (arguments, memory) = unsafe { (Arguments::of(information), (*(*information).flinfo).fn_mcxt) };
    let call = Call::new(function, arguments)?;
    let batched = Execution::find(memory).and_then(|execution| execution.answer(&call));
    match &*batched.unwrap_or_else(|| call::send(&[Rc::new(call)]).remove(0)) {
        Ok(value) => value.to_datum(arguments),
        Err(failure) => gateway::raise(failure.clone()),
    }
}
