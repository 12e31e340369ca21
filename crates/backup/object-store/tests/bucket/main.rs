//! A bucket's client against scripted loopback servers, which give the responses that no real server gives on demand.
//! The system tests use a real S3 server, which checks signatures and checksums.

mod credentials;
mod network;
mod requests;
mod server;
mod transfers;
