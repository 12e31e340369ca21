//! Symbols of the server that are looked up once. The functions exist only if all of them were found.

use std::io;
use std::ops::Deref;
use std::sync::LazyLock;

pub(super) struct Bindings<T>(LazyLock<io::Result<T>>);

impl<T> Bindings<T> {
    pub(super) const fn new(look_up: fn() -> io::Result<T>) -> Bindings<T> {
        Bindings(LazyLock::new(look_up))
    }

    /// Why they cannot be used.
    pub(super) fn error(&self) -> Option<&io::Error> {
        self.0.as_ref().err()
    }
}

impl<T> Deref for Bindings<T> {
    type Target = T;

    fn deref(&self) -> &T {
        self.0.as_ref().expect("no function is installed without its symbols")
    }
}
