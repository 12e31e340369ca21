//! The memory budget that all requests share.
//!
//! Invariant: a request waits for an input's memory while it has its body's, and holds nothing during any other wait, so there is no deadlock.

use std::sync::{Arc, OnceLock};

use api_service::ResultMemory;
use aws_protocol::{ApiError, Result};
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, SemaphorePermit};

use crate::config::{INPUTS_BYTES, MEMORY_BYTES, MEMORY_TIMEOUT, UNBUDGETED_BYTES_MAX};

static BODIES: Semaphore = Semaphore::const_new(MEMORY_BYTES - INPUTS_BYTES);
static INPUTS: Semaphore = Semaphore::const_new(INPUTS_BYTES);

/// A result exists as rows, as JSON values and as the response's body.
const RESULT_COPIES: usize = 3;

/// A part of the budget, until it is dropped.
pub(crate) type Reservation = Option<SemaphorePermit<'static>>;

/// Blocks until a body of this size may be read.
pub(crate) fn for_body(bytes: usize) -> Result<Reservation> {
    reserve(&BODIES, bytes)
}

/// The memory of one request's input and result, until it is dropped.
#[derive(Default)]
pub(crate) struct RequestMemory {
    input: OnceLock<Reservation>,
    result: OnceLock<Reservation>,
}

impl RequestMemory {
    /// Blocks until an input of this size may be decoded.
    pub(crate) fn reserve_input(&self, bytes: usize) -> Result<()> {
        if INPUTS_BYTES < bytes {
            let message = format!(
                "The request has too many values: they would take {bytes} bytes of memory, and the limit is {INPUTS_BYTES}."
            );
            return Err(ApiError::new("RequestEntityTooLarge", message));
        }
        let reservation = reserve(&INPUTS, bytes)?;
        self.input.set(reservation).expect("a request has one input");
        Ok(())
    }

    /// Any thread can call the returned function. A statement that outlasts its request holds no part of the budget.
    pub(crate) fn for_result(self: &Arc<Self>) -> ResultMemory {
        let (request, runtime) = (Arc::downgrade(self), Handle::current());
        Arc::new(move |bytes, bytes_max| {
            if let Some(request) = request.upgrade().filter(|_| UNBUDGETED_BYTES_MAX < bytes) {
                let _context = runtime.enter();
                request.result.get_or_init(|| request.reserve_result(bytes_max));
            }
        })
    }

    fn reserve_result(&self, bytes_max: usize) -> Reservation {
        let bytes = RESULT_COPIES * bytes_max;
        // Others may be waiting for the memory of this request's input.
        if self.input.get().is_some_and(Option::is_some) {
            return INPUTS.try_acquire_many(bytes.try_into().ok()?).ok();
        }
        // The statement may have taken effect, so the client must not get an error that it would retry.
        reserve(&INPUTS, bytes).unwrap_or_else(|_| {
            tracing::warn!("request.memory: a result has waited too long, and exceeds the budget");
            None
        })
    }
}

fn reserve(budget: &'static Semaphore, bytes: usize) -> Result<Reservation> {
    if bytes <= UNBUDGETED_BYTES_MAX {
        return Ok(None);
    }
    let granted = budget.acquire_many(bytes.try_into().expect("a request's limits are far below 4 GiB"));
    match Handle::current().block_on(tokio::time::timeout(MEMORY_TIMEOUT, granted)) {
        Ok(granted) => Ok(Some(granted.expect("the budget is never closed"))),
        Err(_) => Err(ApiError::new(
            "ServiceUnavailable",
            "Too many large requests are in progress. Try again.",
        )),
    }
}
