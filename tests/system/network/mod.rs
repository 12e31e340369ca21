//! Remote access and TLS.

mod encryption;
mod namespaces;
mod remote_access;
mod strangers;
mod tls_protocol;
