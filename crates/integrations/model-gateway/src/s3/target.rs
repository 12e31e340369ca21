//! Decides whether SQL may reach a file, and with which settings.
//!
//! Invariant: the endpoint and the region come from the registration alone, and every key begins with its prefix.

use object_store::{Access, Credentials, Encryption, Key, Location};
use service_messages::s3::{Operation, Request};
use service_messages::{Class, Failure};

use crate::config::NAME_BYTES_MAX;
use crate::registry::Bucket;

/// A file that the request may read or write.
pub(super) struct Target {
    pub(super) key: Key,
    pub(super) access: Access,
}

impl Target {
    pub(super) fn resolve(buckets: &[Bucket], request: &Request) -> Result<Target, Failure> {
        let key = key(request.file_path.strip_prefix('/').unwrap_or(&request.file_path))?;
        let bucket = registration(buckets, &request.bucket, &key)?;
        let (location, mut access) = (&bucket.location, bucket.access.clone());
        // SQL that was written for Amazon names Amazon's regions, which mean nothing to another server.
        let region = access.signing_region();
        if access.endpoint.is_none() && request.region.as_ref().is_some_and(|named| named != region) {
            let failure = Failure::new(
                Class::InvalidInput,
                format!("{location} is registered in the region {region}"),
            );
            return Err(failure.hint("Pass that region, or register the bucket with another --region."));
        }
        match &request.operation {
            Operation::Import { credentials: Some(own) } => {
                access.credential_source = None;
                access.credentials = Some(Credentials {
                    key: own.access_key.clone(),
                    secret: own.secret_key.clone(),
                    token: own.session_token.clone(),
                });
            }
            Operation::Export { .. } if !bucket.is_writable => {
                let failure = Failure::new(Class::Denied, format!("{location} is registered only for imports"));
                return Err(failure.hint("Register it with `borealis bucket add --writable`."));
            }
            Operation::Export { kms_key: Some(key) } => {
                if !key.bytes().all(|byte| byte.is_ascii_graphic()) {
                    return Err(Failure::new(
                        Class::InvalidInput,
                        "kms_key is not a key ID, an alias or an ARN",
                    ));
                }
                access.encryption = Some(Encryption::Kms { key: Some(key.clone()) });
            }
            Operation::Import { credentials: None } | Operation::Export { kms_key: None } => {}
        }
        if access.credentials.is_none() && access.credential_source.is_none() {
            let failure = Failure::new(Class::Denied, format!("{location} is registered without credentials"));
            return Err(failure.hint("Register it with credentials. An import also takes them as an argument."));
        }
        Ok(Target { key, access })
    }

    /// The key of an export's file, counted from 1.
    pub(super) fn key_of_file(&self, number: usize) -> Result<Key, Failure> {
        match number {
            1 => Ok(self.key.clone()),
            _ => key(&format!("{}_part{number}", self.key.as_str())),
        }
    }
}

fn key(path: &str) -> Result<Key, Failure> {
    Key::new(path).map_err(|why| Failure::new(Class::InvalidInput, format!("file_path is not valid: {why}")))
}

/// The longest prefix applies.
fn registration<'a>(buckets: &'a [Bucket], name: &str, key: &Key) -> Result<&'a Bucket, Failure> {
    let matching = buckets.iter().filter_map(|registered| match &registered.location {
        Location::Bucket { bucket, prefix } if bucket == name && key.as_str().starts_with(prefix) => {
            Some((prefix.len(), registered))
        }
        _ => None,
    });
    let (_, longest) = matching.max_by_key(|(length, _)| *length).ok_or_else(|| {
        let url = format!("s3://{name:.NAME_BYTES_MAX$}/{}", key.as_str());
        Failure::new(
            Class::NotFound,
            format!("no registered bucket or prefix contains {url:?}"),
        )
        .hint("Register it with `borealis bucket add s3://BUCKET[/PREFIX]`.")
    })?;
    Ok(longest)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn export(bucket: &str, file_path: &str, region: &str) -> Result<String, Class> {
        let buckets = [("s3://data/out", true), ("s3://data/out/final", false)].map(|(url, is_writable)| Bucket {
            location: url.parse().unwrap(),
            access: serde_json::from_str(r#"{"credentials": {"key": "k", "secret": "s"}}"#).unwrap(),
            is_writable,
        });
        let request = Request {
            bucket: bucket.to_owned(),
            file_path: file_path.to_owned(),
            region: Some(region.to_owned()),
            operation: Operation::Export { kms_key: None },
        };
        let target = Target::resolve(&buckets, &request).map_err(|failure| failure.class)?;
        Ok(target.key_of_file(2).unwrap().as_str().to_owned())
    }

    #[test]
    fn a_request_stays_within_its_registration() {
        assert_eq!(export("data", "/out/a..b", "us-east-1").unwrap(), "out/a..b_part2");
        assert_eq!(export("data", "out/a", "eu-west-1"), Err(Class::InvalidInput));
        assert_eq!(export("data", "out/final/a", "us-east-1"), Err(Class::Denied));
        for (bucket, path) in [
            ("data", "out"),
            ("data", "outside/a"),
            ("data/out", "a"),
            ("Data", "out/a"),
        ] {
            assert_eq!(
                export(bucket, path, "us-east-1"),
                Err(Class::NotFound),
                "{bucket} {path}"
            );
        }
        for path in [
            "",
            "out/",
            "//out/a",
            "out//final/a",
            "out/./final/a",
            "out/../a",
            "out/..\\a",
            "out/.\t./a",
        ] {
            assert_eq!(export("data", path, "us-east-1"), Err(Class::InvalidInput), "{path}");
        }
    }
}
