//! HTTP requests to one registered model or function, within its limits.

use std::fmt::Display;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

use bytes::Bytes;
use object_store::retry::Retries;
use object_store::{ServiceClient, ServiceError, ServiceRequest, ServiceResponse, StoreError};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use service_messages::{Class, Failure};

use crate::call::Call;
use crate::config::{BODY_BYTES_MAX, SERVER_ERROR_ATTEMPTS_MAX};
use crate::peer::cancelled;
use crate::refusal::{self, FailedAttempt};
use crate::registry::Service;
use crate::slots::{Slot, Slots};

/// The connections to a registered service, which all calls share.
pub(crate) struct Endpoint {
    /// How errors name it, such as `model "fraud"`.
    pub(crate) subject: String,
    /// The name that SQL uses.
    pub(crate) name: String,
    pub(crate) service: Service,
    pub(crate) client: ServiceClient,
    /// The model has refused OpenAI's `max_tokens`, and named its successor.
    pub(crate) refuses_max_tokens: AtomicBool,
    slots: Slots,
}

impl Endpoint {
    pub(crate) fn new(noun: &str, name: &str, service: &Service) -> Result<Endpoint, Failure> {
        let subject = format!("{noun} {name:?}");
        let client = ServiceClient::new(&service.access, service.api_key.as_deref(), BODY_BYTES_MAX);
        Ok(Endpoint {
            client: client.map_err(|error| unreachable(&subject, &error))?,
            subject,
            name: name.to_owned(),
            service: service.clone(),
            refuses_max_tokens: AtomicBool::new(false),
            slots: Slots::new(service.concurrency),
        })
    }

    /// The name that the service knows.
    pub(crate) fn remote_name(&self) -> &str {
        self.service.remote_name.as_ref().unwrap_or(&self.name)
    }

    /// Sends a request that has no side effects, with retries. The response's status is 2xx.
    pub(crate) fn post(&self, call: &Call, request: &ServiceRequest<'_>) -> Result<ServiceResponse, Failure> {
        let _slot = self.admit(call, request)?;
        let (mut retries, mut previous) = (Retries::within(self.timeout()), None);
        loop {
            let failed = match self.attempt(call, request, retries.time_left()) {
                Ok(response) => return Ok(response),
                // The last retry has had little time, so the failure before it is the cause.
                Err(failed) if retries.time_left().is_zero() => return Err(previous.unwrap_or(failed.failure)),
                Err(failed) => failed,
            };
            let is_last =
                SERVER_ERROR_ATTEMPTS_MAX <= retries.failures_count() + 1 || call.has_lasting_error.load(Relaxed);
            if failed.failure.class == Class::Failed && failed.is_transient && is_last {
                call.has_lasting_error.store(true, Relaxed);
                return Err(failed.failure);
            }
            if !failed.is_transient || !self.wait_for_retry(call, &mut retries, failed.retry_after)? {
                return Err(failed.failure);
            }
            previous = Some(failed.failure);
        }
    }

    /// Sends a request that must take effect at most once. The response's status is 2xx.
    pub(crate) fn post_once(&self, call: &Call, request: &ServiceRequest<'_>) -> Result<ServiceResponse, Failure> {
        let _slot = self.admit(call, request)?;
        let mut retries = Retries::within(self.timeout());
        loop {
            // Each attempt has the whole timeout, because the outcome of one that times out is unknown.
            let failed = match self.attempt(call, request, self.timeout()) {
                Ok(response) => return Ok(response),
                Err(failed) => failed,
            };
            if failed.may_have_run
                || !failed.is_transient
                || !self.wait_for_retry(call, &mut retries, failed.retry_after)?
            {
                return Err(failed.failure);
            }
        }
    }

    /// Waits after a transient failure. Returns false if there is to be no further attempt.
    pub(crate) fn wait_for_retry(
        &self,
        call: &Call,
        retries: &mut Retries,
        retry_after: Option<Duration>,
    ) -> Result<bool, Failure> {
        let Some(pause) = retries.next_pause(self.client.has_responded(), retry_after) else {
            return Ok(false);
        };
        call.pause(pause)?;
        call.retries_count.fetch_add(1, Relaxed);
        Ok(true)
    }

    /// The error for a response that breaks the protocol. `what` follows "returned".
    pub(crate) fn invalid(&self, what: impl Display) -> Failure {
        Failure::new(Class::InvalidResponse, format!("{} returned {what}", self.subject))
            .hint("Check that the registered URL and protocol match the service.")
    }

    /// Fails unless the response has one result for each row.
    pub(crate) fn check_count(&self, results_count: usize, rows_count: usize) -> Result<(), Failure> {
        if results_count == rows_count {
            return Ok(());
        }
        let failure = self.invalid(format!("{results_count} rows for a batch of {rows_count}"));
        Err(failure.hint("The model must return exactly one row for each row of its input."))
    }

    /// A response's body as SQL text.
    pub(crate) fn text<'a>(&self, body: &'a Bytes) -> Result<&'a str, Failure> {
        let text = std::str::from_utf8(body).ok().filter(|text| !text.contains('\0'));
        text.ok_or_else(|| self.invalid("a response that is not UTF-8 text"))
    }

    pub(crate) fn timeout(&self) -> Duration {
        Duration::from_secs(self.service.timeout_seconds)
    }

    fn admit(&self, call: &Call, request: &ServiceRequest<'_>) -> Result<Slot<'_>, Failure> {
        let (subject, length, began) = (&self.subject, request.body.len(), Instant::now());
        if BODY_BYTES_MAX < length {
            let message = format!("the input of {subject} has {length} bytes, and the limit is {BODY_BYTES_MAX}");
            return Err(Failure::new(Class::TooLarge, message).hint("Send smaller inputs."));
        }
        let slot = self.slots.acquire(|| {
            if began.elapsed() < self.timeout() {
                return call.check();
            }
            let message = format!("{subject} was busy with other requests for {:?}", self.timeout());
            Err(Failure::new(Class::Throttled, message).hint("Register it with a higher --concurrency or --timeout."))
        })?;
        call.check().map(|()| slot)
    }

    fn attempt(
        &self,
        call: &Call,
        request: &ServiceRequest<'_>,
        timeout: Duration,
    ) -> Result<ServiceResponse, FailedAttempt> {
        call.requests_count.fetch_add(1, Relaxed);
        let (subject, peer) = (&self.subject, call.peer.clone());
        let error = match self.client.post(request, timeout, move || peer.is_closed()) {
            Ok(response) if (200..300).contains(&response.status) => return Ok(response),
            Ok(response) => return Err(refusal::explain(subject, &response)),
            Err(error) => error,
        };
        let failure = match &error {
            ServiceError::Cancelled => cancelled(),
            ServiceError::Timeout => Failure::new(
                Class::Timeout,
                format!("{subject} did not answer within {:?}", self.timeout()),
            )
            .hint("Send fewer rows in a batch, or register it with a longer --timeout."),
            ServiceError::TooLarge => Failure::new(
                Class::TooLarge,
                format!("{subject} returned more than {BODY_BYTES_MAX} bytes"),
            )
            .hint("Ask for a smaller result."),
            ServiceError::Unsent(error) | ServiceError::Unreachable(error) => unreachable(subject, error),
        };
        Err(FailedAttempt {
            failure,
            may_have_run: !matches!(error, ServiceError::Unsent(_)),
            is_transient: matches!(error, ServiceError::Unsent(error) | ServiceError::Unreachable(error) if error.is_transient()),
            retry_after: None,
        })
    }
}

/// A name as one segment of a path, or as a value in a query.
pub(crate) fn escape(name: &str) -> impl Display {
    const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');
    utf8_percent_encode(name, RESERVED)
}

fn unreachable(subject: &str, error: &StoreError) -> Failure {
    Failure::new(Class::Unavailable, format!("{subject} cannot be reached: {error}"))
        .hint("Check that the service is running, and that its registered URL, certificates and credentials work on this host.")
}
