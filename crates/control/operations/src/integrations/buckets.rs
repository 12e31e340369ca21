//! Operations on the buckets that SQL imports from and exports to.

use anyhow::Result;
use control_api::engine::EngineName;
use control_api::instances::Named;
use control_api::integrations::{AddBucket, CredentialKind, ListBuckets, RegisteredBucket, RemoveBucket};
use control_api::{Plan, error, require};
use daemon_clients::audit::as_owner;
use model_gateway::registry::{Bucket, Registry};
use object_store::{Access, Credentials, Location};

use super::registry::{self, credential_kind};
use crate::context::{Change, Context, Query};
use crate::stores;

impl Query for ListBuckets {
    fn run(self, context: &Context<'_>) -> Result<Vec<RegisteredBucket>> {
        Ok(registry::load(context)?.buckets.iter().map(shown).collect())
    }
}

impl Change for AddBucket {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        let RegisteredBucket { url, endpoint, .. } = add(context, self)?;
        Ok(Plan::new(format!("register the bucket {url} at {endpoint}")))
    }

    fn apply(self, context: &Context<'_>) -> Result<RegisteredBucket> {
        add(context, &self)
    }
}

impl Change for RemoveBucket {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        remove(context, &self.url)
    }

    fn apply(self, context: &Context<'_>) -> Result<Named> {
        remove(context, &self.url).map(|_| Named { name: self.url })
    }
}

fn add(context: &Context<'_>, request: &AddBucket) -> Result<RegisteredBucket> {
    require!(cluster_records::layout::Cluster::load(&context.layout()?)?.engine == EngineName::Postgresql, Unsupported,
        "only PostgreSQL imports from and exports to buckets"; "download the file, and use LOAD DATA LOCAL INFILE");
    let bucket = Bucket {
        location: location(&request.url)?,
        access: stores::for_sql(context, &request.store, request.without_credentials)?,
        is_writable: request.is_writable,
    };
    let has_credentials = credential_kind(&bucket.access) != CredentialKind::None;
    require!(has_credentials || request.without_credentials, InvalidArgument, "there are no credentials for the bucket";
        "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or use --credentials, --profile, --credential-source or --no-credentials");
    require!(!(request.without_credentials && (has_credentials || bucket.is_writable)), InvalidArgument,
        "--no-credentials conflicts with --writable and with a source of credentials"; "SQL can supply credentials only for an import");
    check_access(context, &bucket)?;
    warn_about_backups(context, &bucket)?;
    stores::warn_if_expiring(context, &bucket.access, "imports and exports fail");
    registry::change(context, |registry| {
        let exists = take(registry, &bucket.location);
        registry.buckets.push(bucket.clone());
        registry.buckets.sort_by_key(|bucket| bucket.location.to_string());
        registry::check_replacement("bucket", &request.url, exists, request.replace)
    })?;
    Ok(shown(&bucket))
}

fn remove(context: &Context<'_>, url: &str) -> Result<Plan> {
    let location = location(url)?;
    registry::remove(context, "bucket", url, |registry| take(registry, &location))
}

fn take(registry: &mut Registry, location: &Location) -> bool {
    0 < registry
        .buckets
        .extract_if(.., |bucket| bucket.location == *location)
        .count()
}

fn location(url: &str) -> Result<Location> {
    require!(url.starts_with("s3://"), InvalidArgument, "the bucket's URL is invalid"; "use s3://BUCKET or s3://BUCKET/PREFIX");
    stores::location(url)
}

/// Opening a store validates its settings, and sends no request. An empty key stands for the one that is used later.
fn check_access(context: &Context<'_>, bucket: &Bucket) -> Result<()> {
    let credentials = Some(Credentials {
        key: String::new(),
        secret: String::new(),
        token: None,
    });
    let access = Access {
        credentials,
        ..bucket.access.clone()
    };
    let invalid = |why| error!(InvalidArgument, "{why}"; "`borealis bucket add --help` explains the options");
    as_owner(context.home, || {
        Ok(bucket.location.open(&access).map(drop).map_err(invalid)?)
    })
}

fn warn_about_backups(context: &Context<'_>, bucket: &Bucket) -> Result<()> {
    for (layout, _) in context.home.clusters()? {
        let backup = backup_service::config::load(&layout)?.map(|config| config.settings.location);
        if backup.is_some_and(|backup| bucket.location.contains(&backup) || backup.contains(&bucket.location)) {
            let rights = if bucket.is_writable {
                "read and overwrite"
            } else {
                "read"
            };
            context.warn(format!(
                "SQL may {rights} the backup of {}; register a prefix that excludes it",
                layout.name()
            ));
        }
    }
    Ok(())
}

fn shown(
    Bucket {
        location,
        access,
        is_writable,
    }: &Bucket,
) -> RegisteredBucket {
    RegisteredBucket {
        url: location.to_string(),
        endpoint: access.endpoint.clone().unwrap_or_else(|| access.amazon_endpoint("s3")),
        region: access.region.clone(),
        credentials: credential_kind(access),
        is_writable: *is_writable,
    }
}
