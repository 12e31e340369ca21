//! TRANSITIONAL, to be deleted: use `probe`, which has the same functions and returns `Result<_, ProbeError>`.
#![allow(missing_docs)]

use std::time::Duration;

use compute::status::InstanceStatus;
use node_link::Credentials;
use wire_format::message::NodeStatus;
use wire_format::{Request, Response};

use crate::layout::Layout;
use crate::probe;
pub use crate::probe::{caller, copies_count, copies_of_clusters, credentials, descriptor, kept_volumes, volumes};

pub fn instance_status_blocking(layout: &Layout, name: &str) -> Option<InstanceStatus> {
    probe::instance_status_blocking(layout, name).ok()
}

pub async fn instance_status(layout: &Layout, name: &str) -> Option<InstanceStatus> {
    probe::instance_status(layout, name).await.ok()
}

pub async fn instance_status_without_timeout(layout: &Layout, name: &str) -> Option<InstanceStatus> {
    probe::instance_status_without_timeout(layout, name).await.ok()
}

pub async fn ask_node(credentials: &Credentials, port: u16, request: &Request) -> Option<NodeStatus> {
    probe::ask_node(credentials, port, request).await.ok()
}

pub async fn ask_node_all(credentials: &Credentials, port: u16, requests: &[Request]) -> Option<Vec<Response>> {
    probe::ask_node_all(credentials, port, requests).await.ok()
}

pub async fn ask_node_within(limit: Duration, credentials: &Credentials, port: u16, requests: &[Request]) -> Option<Vec<Response>> {
    probe::ask_node_within(limit, credentials, port, requests).await.ok()
}
