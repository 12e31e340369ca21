//! The memory budget that all requests share.
//!
//! Invariant: a request waits for an input's memory while it has its body's, but never the other way round, so there is no deadlock.

use aws_protocol::{ApiError, Result};
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, SemaphorePermit};

use crate::config::{INPUTS_BYTES, MEMORY_BYTES, MEMORY_TIMEOUT, UNBUDGETED_BYTES_MAX};

static BODIES: Semaphore = Semaphore::const_new(MEMORY_BYTES - INPUTS_BYTES);
static INPUTS: Semaphore = Semaphore::const_new(INPUTS_BYTES);

/// A part of the budget, until it is dropped.
pub(crate) type Reservation = Option<SemaphorePermit<'static>>;

/// Blocks until a body of this size may be read.
pub(crate) fn for_body(bytes: usize) -> Result<Reservation> {
    reserve(&BODIES, bytes)
}

/// Blocks until an input of this size may be decoded.
pub(crate) fn for_input(bytes: usize) -> Result<Reservation> {
    if INPUTS_BYTES < bytes {
        let message = format!(
            "The request has too many values: they would take {bytes} bytes of memory, and the limit is {INPUTS_BYTES}."
        );
        return Err(ApiError::new("RequestEntityTooLarge", message));
    }
    reserve(&INPUTS, bytes)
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
