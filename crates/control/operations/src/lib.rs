//! Carries out the typed operations of the control plane, in the process of the front end that calls them.
//!
//! Invariant: nothing here prints or prompts, and only an import that asks for it reads standard input. Progress goes to the caller's observer.

mod access;
pub mod addresses;
mod audit;
mod backup_keys;
mod backups;
mod clusters;
mod context;
mod encryption;
mod global;
mod hosts;
mod identifiers;
mod instances;
mod integrations;
mod key_options;
mod load;
pub mod membership;
mod metrics;
mod parameters;
mod propagation;
pub mod regions;
mod requests;
mod scaling;
mod status;
mod storage;
mod stores;
mod subscriptions;
mod times;
mod transfer;

use std::path::PathBuf;

use cluster_config::engines::Libraries;
use cluster_records::layout::Layout;
use control_api::audit::AuditRequest;
use control_api::{Call, Error, Observer, Request, Service};
use serde_json::Value;

pub use clusters::jobs;
pub use clusters::surplus::keep_surplus;
use context::Context;
pub use encryption::local_files::restart_next as restart_unencrypted_instance;
pub use encryption::progress::advance as advance_encryption;
pub use hosts::upgrade::local as upgrade;
pub use requests::expire_records;

/// The control plane of one directory.
pub struct Operations {
    home: Layout,
    libraries: Libraries,
}

impl Operations {
    /// The operations on this directory, which need not exist yet.
    pub fn new(directory: PathBuf, libraries: Libraries) -> Operations {
        let home = Layout::new(directory);
        Operations { home, libraries }
    }
}

impl Service for Operations {
    fn call(&self, mut call: Call, observer: &dyn Observer) -> Result<Value, Error> {
        let context = Context {
            home: &self.home,
            libraries: self.libraries,
            cluster: call.cluster.as_deref(),
            idempotency_key: call.idempotency_key.as_deref(),
            is_dry_run: call.is_dry_run,
            observer,
        };
        // An unknown cluster is refused even by an operation that concerns the whole directory. Only its audit entries outlive it.
        let lists_entries = matches!(call.request, Request::Audit(AuditRequest::ListAuditEntries(_)));
        if let Some(name) = context.cluster.filter(|_| !lists_entries) {
            self.home.named(name)?;
        }
        identifiers::resolve(&context, &mut call.request);
        audit::recording::around(&context, call.request, |request| {
            Ok(requests::carry_out(&context, request, |request| {
                dispatch(&context, request)
            })?)
        })
    }
}

fn dispatch(context: &Context<'_>, request: Request) -> anyhow::Result<Value> {
    match request {
        Request::Cluster(request) => clusters::dispatch(context, request),
        Request::Instance(request) => instances::dispatch(context, request),
        Request::Storage(request) => storage::dispatch(context, request),
        Request::Backup(request) => backups::dispatch(context, request),
        Request::Encryption(request) => encryption::dispatch(context, request),
        Request::Host(request) => hosts::dispatch(context, request),
        Request::Membership(request) => membership::dispatch(context, request),
        Request::Region(request) => regions::dispatch(context, request),
        Request::Access(request) => access::dispatch(context, request),
        Request::Audit(request) => audit::dispatch(context, request),
        Request::Scaling(request) => scaling::dispatch(context, request),
        Request::Global(request) => global::dispatch(context, request),
        Request::Parameter(request) => parameters::dispatch(context, request),
        Request::Monitoring(request) => metrics::dispatch(context, request),
        Request::Insight(request) => load::dispatch(context, request),
        Request::Notification(request) => subscriptions::dispatch(context, request),
        Request::Integration(request) => integrations::dispatch(context, request),
        Request::Status(request) => status::dispatch(context, request),
    }
}
