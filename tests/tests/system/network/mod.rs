//! Remote access and TLS.

mod encryption;
mod strangers;
