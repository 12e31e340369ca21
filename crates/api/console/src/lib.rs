//! The web console.

use std::sync::Arc;

use api_service::Host;
use axum::Router;

/// The routes under `/console`.
pub fn router(_host: &Arc<Host>) -> Router {
    Router::new()
}
