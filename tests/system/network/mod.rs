//! Remote access and TLS.

mod encryption;
mod namespaces;
mod remote_access;
mod tls_protocol;
mod unknown_listeners;
