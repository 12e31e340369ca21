//! Data keys in the form in which they are stored and sent between hosts. The module `keys` manages and exports them.

pub(crate) mod file;
pub mod generated;
pub(crate) mod record;
pub(crate) mod requests;
pub(crate) mod source;
