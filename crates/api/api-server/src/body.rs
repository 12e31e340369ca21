//! Reads the bodies of requests, within a size and a time.

use aws_protocol::ApiError;
use axum::body::Body;
use axum::extract::Request;
use axum::http::StatusCode;
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use http_body_util::BodyExt;

use crate::config::{CONSOLE_BODY_BYTES_MAX, DISCARDED_BYTES_MAX, REQUEST_TIMEOUT};

/// Why a body is refused.
pub(crate) enum BodyError {
    TooLarge { bytes_max: usize },
    Incomplete,
}

/// Reads a body, and never holds more than `bytes_max` of it.
pub(crate) async fn read(mut body: Body, bytes_max: usize) -> Result<Vec<u8>, BodyError> {
    let reading = async {
        let (mut kept, mut received_bytes) = (Vec::new(), 0);
        while received_bytes <= DISCARDED_BYTES_MAX
            && let Some(frame) = body.frame().await
        {
            let data = frame
                .map_err(|_| BodyError::Incomplete)?
                .into_data()
                .unwrap_or_default();
            received_bytes += data.len();
            if received_bytes <= bytes_max {
                kept.extend_from_slice(&data);
            }
        }
        (received_bytes <= bytes_max)
            .then_some(kept)
            .ok_or(BodyError::TooLarge { bytes_max })
    };
    tokio::time::timeout(REQUEST_TIMEOUT, reading)
        .await
        .unwrap_or(Err(BodyError::Incomplete))
}

/// Consumes the body of a request that is refused anyway, so that its client gets to read the reason.
pub(crate) async fn discard(body: Body) {
    let _ = read(body, 0).await;
}

pub(crate) async fn limit_for_console(request: Request, next: Next) -> Response {
    let (head, body) = request.into_parts();
    match read(body, CONSOLE_BODY_BYTES_MAX).await {
        Ok(bytes) => next.run(Request::from_parts(head, bytes.into())).await,
        Err(BodyError::TooLarge { .. }) => StatusCode::PAYLOAD_TOO_LARGE.into_response(),
        Err(BodyError::Incomplete) => StatusCode::REQUEST_TIMEOUT.into_response(),
    }
}

impl From<BodyError> for ApiError {
    fn from(error: BodyError) -> ApiError {
        match error {
            BodyError::TooLarge { bytes_max } => ApiError::new(
                "RequestEntityTooLarge",
                format!("A request has at most {bytes_max} bytes."),
            ),
            BodyError::Incomplete => ApiError::new("RequestTimeout", "The body of the request is incomplete."),
        }
    }
}
