//! A store in a bucket of a server that speaks S3.

use std::ops::Range;
use std::time::{SystemTime, UNIX_EPOCH};

use bytes::Bytes;

use crate::http::{Answer, Client, elements, range_header};
use crate::location::{Access, Credentials};
use crate::signature::{self, Pairs, Signer};
use crate::store::{Creation, Store, StoreError, Trouble};

/// The objects below a prefix.
pub struct Bucket {
    client: Client,
    credentials: Credentials,
    region: String,
    /// `http` or `https`.
    scheme: String,
    host: String,
    /// The path of the bucket itself, with a slash at its end.
    root: String,
    bucket: String,
    prefix: String,
}

impl Bucket {
    /// `prefix` is empty, or ends with a slash.
    pub fn new(bucket: &str, prefix: &str, access: &Access) -> Result<Bucket, StoreError> {
        let unfit = |what: &str| StoreError::new(Trouble::Access, what);
        let credentials = access.credentials.clone().ok_or_else(|| {
            unfit("a bucket needs credentials: AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or --credentials FILE")
        })?;
        let region = access.region.as_deref().unwrap_or("us-east-1");
        if region.is_empty()
            || !region
                .chars()
                .all(|letter| letter.is_ascii_alphanumeric() || letter == '-')
        {
            return Err(unfit("a region has letters, digits and dashes, such as eu-central-1"));
        }
        let usual = format!("https://s3.{region}.amazonaws.com");
        let endpoint = access.endpoint.as_deref().unwrap_or(&usual).trim_end_matches('/');
        let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "-_.:[]".contains(letter);
        let is_fit = |(scheme, host): &(&str, &str)| ["http", "https"].contains(scheme) && host.chars().all(is_plain);
        let (scheme, host) = (endpoint.split_once("://").filter(is_fit))
            .ok_or_else(|| unfit("an endpoint is https://HOST or http://HOST, with a port if need be"))?;
        // No certificate is good for a bucket with a dot as a part of the host's name.
        let path_style = access
            .path_style
            .unwrap_or(access.endpoint.is_some() || bucket.contains('.'));
        let (host, root) = match path_style {
            true => (host.to_owned(), format!("/{bucket}/")),
            false => (format!("{bucket}.{host}"), "/".to_owned()),
        };
        Ok(Bucket {
            client: Client::new(endpoint, access.authorities.as_deref())?,
            credentials,
            region: region.to_owned(),
            scheme: scheme.to_owned(),
            host,
            root,
            bucket: bucket.to_owned(),
            prefix: prefix.to_owned(),
        })
    }

    fn signer(&self) -> Signer<'_> {
        Signer {
            credentials: &self.credentials,
            region: &self.region,
            host: &self.host,
            now: SystemTime::now()
                .duration_since(UNIX_EPOCH)
                .map_or(0, |now| now.as_secs()),
        }
    }

    fn path(&self, name: &str) -> String {
        format!("{}{}{name}", self.root, self.prefix)
    }

    fn what(&self, verb: &str, name: &str) -> String {
        format!("{verb} s3://{}/{}{name} at {}", self.bucket, self.prefix, self.host)
    }

    fn ask(
        &self,
        what: &str,
        (method, path): (&str, &str),
        query: Pairs,
        headers: Pairs,
        body: Option<&[u8]>,
    ) -> Result<Answer, StoreError> {
        let query = signature::query(query);
        let headers = (self.signer()).headers(method, path, &query, headers, body.unwrap_or_default());
        let url = format!("{}://{}{path}?{query}", self.scheme, self.host);
        self.client
            .ask(what, (method, url.trim_end_matches('?')), &headers, body)
    }
}

impl Store for Bucket {
    fn get(&self, name: &str) -> Result<Option<Bytes>, StoreError> {
        let what = self.what("read", name);
        let answer = self.ask(&what, ("GET", &self.path(name)), Vec::new(), Vec::new(), None)?;
        answer.object(&what)
    }

    fn get_range(&self, name: &str, range: Range<u64>) -> Result<Option<Bytes>, StoreError> {
        let what = self.what("read", name);
        let answer = self.ask(&what, ("GET", &self.path(name)), Vec::new(), range_header(&range), None)?;
        answer.range(&what, range)
    }

    fn create(&self, name: &str, content: &Bytes) -> Result<Creation, StoreError> {
        let what = self.what("write", name);
        let if_absent = vec![("if-none-match", "*".to_owned())];
        let answer = self.ask(&what, ("PUT", &self.path(name)), Vec::new(), if_absent, Some(content))?;
        match answer.status {
            200 => Ok(Creation::Made),
            412 => Ok(Creation::Exists),
            _ => Err(answer.error(&what)),
        }
    }

    fn list(&self, folder: &str) -> Result<Vec<String>, StoreError> {
        let (what, mut names, mut next) = (self.what("list", folder), Vec::new(), None);
        loop {
            let prefix = format!("{}{folder}/", self.prefix);
            let mut query = vec![("list-type", "2".to_owned()), ("prefix", prefix)];
            query.extend(next.take().map(|token| ("continuation-token", token)));
            let answer = self.ask(&what, ("GET", &self.root), query, Vec::new(), None)?;
            let text = String::from_utf8_lossy(&answer.body);
            if answer.status != 200 || !text.contains("</ListBucketResult>") {
                return Err(answer.error(&what));
            }
            let keys = elements(&text, "Key").filter_map(|key| key.strip_prefix(&self.prefix));
            names.extend(keys.map(str::to_owned));
            if elements(&text, "IsTruncated").next() != Some("true") {
                return Ok(names);
            }
            let token = elements(&text, "NextContinuationToken").next();
            next = Some(token.ok_or_else(|| answer.error(&what))?.replace("&amp;", "&"));
        }
    }

    fn remove(&self, name: &str) -> Result<(), StoreError> {
        let what = self.what("remove", name);
        let answer = self.ask(&what, ("DELETE", &self.path(name)), Vec::new(), Vec::new(), None)?;
        match answer.status {
            200 | 204 => Ok(()),
            _ => answer.object(&what).map(drop),
        }
    }

    fn link(&self, name: &str, seconds: u64) -> Option<String> {
        let path = self.path(name);
        let query = self.signer().link_query(&path, seconds);
        Some(format!("{}://{}{path}?{query}", self.scheme, self.host))
    }
}
