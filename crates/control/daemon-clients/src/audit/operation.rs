//! The entries of typed operations, for every front end.

use audit_log::{Entry, Kind};
use cluster_records::layout::FIRST_NAME;
use control_api::audit::AuditRequest;
use control_api::clusters::ClusterRequest;
use control_api::hosts::{HostRequest, Scope};
use control_api::integrations::IntegrationRequest;
use control_api::parameters::ParameterRequest;
use control_api::regions::RegionRequest;
use control_api::storage::StorageRequest;
use control_api::{Error, ErrorCode, Request, word};

/// The fields of a request that name its subject. No other field is recorded, because it may be a secret.
const SUBJECT_FIELDS: [&str; 7] = ["name", "user", "role", "instance", "zone", "endpoint", "region"];

/// The entry for a request, without its caller. `cluster` is the one that the call names.
pub fn entry(cluster: Option<&str>, request: &Request) -> Entry {
    let subject = subject(request);
    let cluster = match request {
        // A clone belongs in the history of the cluster whose data it copies.
        Request::Cluster(ClusterRequest::CloneCluster(_)) => cluster.or(Some(FIRST_NAME)),
        Request::Cluster(_) | Request::Region(RegionRequest::AttachCluster(_)) if subject.is_some() => {
            subject.as_deref()
        }
        _ if concerns_directory(request) => cluster,
        _ => cluster.or(Some(FIRST_NAME)),
    };
    let entry = Entry::new(Kind::Operation, request.describe().0).cluster(cluster.unwrap_or_default());
    entry.object(subject.unwrap_or_default())
}

/// The entry of an operation that has just ended, with or without an error.
pub fn ended(mut entry: Entry, error: Option<&Error>) -> Entry {
    entry.time = jiff::Timestamp::now().into();
    match error.map(|error| error.code) {
        None => entry,
        Some(code @ ErrorCode::PermissionDenied) => entry.refused(word(&code)),
        Some(code) => entry.failed(word(&code)),
    }
}

fn subject(request: &Request) -> Option<String> {
    match request {
        Request::Host(HostRequest::SetConfig(set)) => Some(word(&set.setting.key())),
        Request::Host(HostRequest::ResetConfig(reset)) => Some(word(&reset.key)),
        Request::Audit(AuditRequest::SetSqlAudit(set)) if set.classes.is_empty() => Some("off".to_owned()),
        Request::Audit(AuditRequest::SetSqlAudit(set)) => Some(Vec::from_iter(set.classes.iter().map(word)).join(",")),
        Request::Parameter(ParameterRequest::ChangeParameters(change)) => {
            Some(Vec::from_iter(change.set.keys().chain(&change.reset).cloned()).join(","))
        }
        // A URL that parses has no password.
        Request::Integration(IntegrationRequest::AddBucket(_) | IntegrationRequest::RemoveBucket(_)) => Some(
            request.fields()["url"]
                .as_str()?
                .parse::<object_store::Location>()
                .ok()?
                .to_string(),
        ),
        _ => {
            let fields = request.fields();
            SUBJECT_FIELDS
                .iter()
                .find_map(|name| Some(fields[name].as_str()?.to_owned()))
        }
    }
}

fn concerns_directory(request: &Request) -> bool {
    match request {
        Request::Host(HostRequest::SetConfig(set)) => set.setting.key().definition().scope == Scope::Host,
        Request::Host(HostRequest::ResetConfig(reset)) => reset.key.definition().scope == Scope::Host,
        Request::Storage(request) => !matches!(request, StorageRequest::SetRetention(_)),
        Request::Host(HostRequest::StartHost(_) | HostRequest::StopHost(_) | HostRequest::Upgrade(_))
        | Request::Audit(AuditRequest::ArchiveAuditLog(_))
        | Request::Membership(_)
        | Request::Region(RegionRequest::ForgetRegion(_))
        | Request::Access(_)
        | Request::Notification(_) => true,
        _ => false,
    }
}
