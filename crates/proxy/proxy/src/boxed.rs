//! Futures on the heap, with their types erased.

use std::pin::Pin;

/// Keeps a large step out of its caller's future. With `Box::pin` alone, the compiler would examine the step again for every caller.
pub(crate) fn boxed<'a, T>(step: impl Future<Output = T> + Send + 'a) -> Pin<Box<dyn Future<Output = T> + Send + 'a>> {
    Box::pin(step)
}
