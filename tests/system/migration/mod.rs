//! Moving in, out and up without a dump.

mod transfer;
