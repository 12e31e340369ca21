//! SageMaker Runtime's `InvokeEndpoint`, and the `/invocations` route of the containers behind it.

use object_store::ServiceRequest;
use service_messages::config::BATCH_ROWS_MAX;
use service_messages::{Rows, csv};

use crate::batch::Batching;
use crate::call::Call;
use crate::endpoint::{Endpoint, escape};

const CONTAINER_ROUTE: &str = "/invocations";

pub(crate) fn invoke(call: &Call, endpoint: &Endpoint, rows: Vec<String>) -> Rows<Vec<u8>> {
    let path = path(endpoint);
    Batching::<String>::new(BATCH_ROWS_MAX, 1).run(rows.into_iter().map(Ok), |rows| {
        let request = ServiceRequest {
            signing_name: "sagemaker",
            path: &path,
            headers: &[("content-type", "text/csv"), ("accept", "text/csv")],
            body: String::from_iter(rows.iter().flat_map(|row| [row.as_str(), "\n"])).into(),
        };
        let response = endpoint.post(call, &request)?;
        let results = csv::split_rows(endpoint.text(&response.body)?);
        let results = results.ok_or_else(|| endpoint.invalid("CSV with an unterminated quoted field"))?;
        endpoint.check_count(results.len(), rows.len())?;
        Ok(results.into_iter().map(|row| Ok(row.to_owned())).collect())
    })
}

/// A container serves one model, and checks no signature.
fn path(endpoint: &Endpoint) -> String {
    if endpoint.client.base_path().ends_with(CONTAINER_ROUTE) {
        String::new()
    } else if endpoint.client.is_signing() || endpoint.service.remote_name.is_some() {
        format!("/endpoints/{}/invocations", escape(endpoint.remote_name()))
    } else {
        CONTAINER_ROUTE.to_owned()
    }
}
