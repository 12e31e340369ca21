//! etcd's JSON gateway on a unix socket. It sends bytes in Base64 and numbers as strings, and omits zeros and empty values.

use std::path::PathBuf;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};

use super::http::{Connections, Failure, Stream};
use crate::error::StoreError;
use crate::kv::{Entry, Snapshot};
use crate::report::Member;

/// The timeout of a request that the member answers from its memory.
const STATUS_TIMEOUT: Duration = Duration::from_secs(2);
/// The timeout of a request that waits for a disk.
const TIMEOUT: Duration = Duration::from_secs(4);
const DEFRAGMENT_TIMEOUT: Duration = Duration::from_secs(60);
/// A zero byte. As both ends of a range, it selects all keys.
const ALL_KEYS: &str = "AA==";

/// A blocking client of one member.
pub(crate) struct Api(Connections);

/// What a member reports about itself.
#[derive(Clone, Copy)]
pub(crate) struct Status {
    pub(crate) id: u64,
    /// The leader's ID, or 0.
    pub(crate) leader: u64,
    pub(crate) is_learner: bool,
    /// Some member has exceeded its quota, so that etcd refuses writes.
    pub(crate) is_over_quota: bool,
    pub(crate) revision: u64,
}

/// The URL of a host's member. It names a socket in etcd's working directory, which the gateway connects to that host.
pub(crate) fn peer_url(host: &str) -> String {
    format!("unix://{host}:2380")
}

impl Api {
    pub(crate) fn new(socket: PathBuf) -> Api {
        Api(Connections::new(socket))
    }

    /// The store's revision, confirmed by a majority.
    pub(crate) fn revision(&self, timeout: Duration) -> Result<u64, StoreError> {
        let answer = self.call("kv/range", &json!({"key": ALL_KEYS}), timeout, true)?;
        Ok(number(&answer["header"]["revision"]))
    }

    /// The member's entries that were written after a revision, and the number of all its keys.
    pub(crate) fn changed_after(&self, revision: u64) -> Result<(Snapshot, usize), StoreError> {
        let request =
            json!({"key": ALL_KEYS, "range_end": ALL_KEYS, "serializable": true, "min_mod_revision": revision + 1});
        let answer = self.call("kv/range", &request, TIMEOUT, false)?;
        let entry = |entry: &Value| {
            Ok(Entry {
                key: text(&entry["key"])?,
                value: text(&entry["value"])?,
                revision: number(&entry["mod_revision"]),
            })
        };
        let snapshot = Snapshot {
            revision: number(&answer["header"]["revision"]),
            entries: list(&answer["kvs"]).map(entry).collect::<Result<_, StoreError>>()?,
        };
        Ok((snapshot, number(&answer["count"]) as usize))
    }

    pub(crate) fn keys_at(&self, revision: u64) -> Result<Vec<String>, StoreError> {
        let request = json!({"key": ALL_KEYS, "range_end": ALL_KEYS, "serializable": true, "keys_only": true, "revision": revision});
        let answer = self.call("kv/range", &request, TIMEOUT, false)?;
        list(&answer["kvs"]).map(|entry| text(&entry["key"])).collect()
    }

    /// Returns the new revision, or `None` if a key does not have its expected revision.
    pub(crate) fn commit(
        &self,
        expect: &[(&str, u64)],
        put: &[(String, String)],
        delete: &[String],
    ) -> Result<Option<u64>, StoreError> {
        let encode = |text: &str| STANDARD.encode(text);
        let compare = expect
            .iter()
            .map(|(key, at)| json!({"key": encode(key), "target": "MOD", "mod_revision": at}));
        let puts = put
            .iter()
            .map(|(key, value)| json!({"request_put": {"key": encode(key), "value": encode(value)}}));
        let deletes = delete
            .iter()
            .map(|key| json!({"request_delete_range": {"key": encode(key)}}));
        let request = json!({"compare": Vec::from_iter(compare), "success": Vec::from_iter(puts.chain(deletes))});
        let answer = self.call("kv/txn", &request, TIMEOUT, true)?;
        Ok((answer["succeeded"] == true).then(|| number(&answer["header"]["revision"])))
    }

    /// An answer that advances with each commit, and ends when the member has had no leader for a while.
    pub(crate) fn watch(&self) -> Result<Stream, StoreError> {
        let request = json!({"create_request": {"key": ALL_KEYS, "range_end": ALL_KEYS}});
        self.0
            .stream(post("watch", &request, true), STATUS_TIMEOUT)
            .map_err(unavailable)
    }

    /// Whether the member's process accepts connections.
    pub(crate) fn is_listening(&self) -> bool {
        local_requests::blocking::connect(&self.0.socket, STATUS_TIMEOUT).is_ok()
    }

    pub(crate) fn status(&self) -> Result<Status, StoreError> {
        let answer = self.call("maintenance/status", &json!({}), STATUS_TIMEOUT, false)?;
        Ok(Status {
            id: number(&answer["header"]["member_id"]),
            leader: number(&answer["leader"]),
            is_learner: answer["isLearner"] == true,
            is_over_quota: list(&answer["errors"])
                .filter_map(Value::as_str)
                .any(|error| error.contains("NOSPACE")),
            revision: number(&answer["header"]["revision"]),
        })
    }

    pub(crate) fn members(&self) -> Result<Vec<Member>, StoreError> {
        let answer = self.call("cluster/member/list", &json!({}), STATUS_TIMEOUT, false)?;
        let member = |member: &Value| {
            let url = member["peerURLs"][0].as_str().unwrap_or_default();
            Member {
                id: number(&member["ID"]),
                host: url.trim_start_matches("unix://").trim_end_matches(":2380").to_owned(),
                is_voter: member["isLearner"] != true,
                has_started: member["name"].is_string(),
            }
        };
        let mut members = Vec::from_iter(list(&answer["members"]).map(member));
        members.sort_by(|left, right| left.host.cmp(&right.host));
        Ok(members)
    }

    pub(crate) fn add_learner(&self, host: &str) -> Result<(), StoreError> {
        self.change(
            "cluster/member/add",
            &json!({"peerURLs": [peer_url(host)], "isLearner": true}),
        )
    }

    /// etcd refuses this until the learner has caught up.
    pub(crate) fn promote(&self, id: u64) -> Result<(), StoreError> {
        self.change("cluster/member/promote", &json!({"ID": id.to_string()}))
    }

    pub(crate) fn remove(&self, id: u64) -> Result<(), StoreError> {
        self.change("cluster/member/remove", &json!({"ID": id.to_string()}))
    }

    pub(crate) fn transfer_leadership(&self, id: u64) -> Result<(), StoreError> {
        self.change("maintenance/transfer-leadership", &json!({"targetID": id.to_string()}))
    }

    /// Deletes old revisions, shrinks the member's file and clears the quota alarms. A member that is still full raises another.
    pub(crate) fn reclaim_space(&self, status: &Status) -> Result<(), StoreError> {
        match self.change("kv/compaction", &json!({"revision": status.revision, "physical": true})) {
            Err(StoreError::Unavailable(why)) if why.contains("has been compacted") => {}
            compacted => compacted?,
        }
        self.call("maintenance/defragment", &json!({}), DEFRAGMENT_TIMEOUT, false)?;
        let answer = self.call("maintenance/alarm", &json!({"action": "GET"}), TIMEOUT, true)?;
        list(&answer["alarms"]).try_for_each(|alarm| {
            let request = json!({"action": "DEACTIVATE", "alarm": "NOSPACE", "memberID": alarm["memberID"]});
            self.change("maintenance/alarm", &request)
        })
    }

    fn change(&self, path: &str, request: &Value) -> Result<(), StoreError> {
        self.call(path, request, TIMEOUT, true).map(drop)
    }

    fn call(&self, path: &str, request: &Value, timeout: Duration, needs_leader: bool) -> Result<Value, StoreError> {
        let (head, body) = self
            .0
            .exchange(post(path, request, needs_leader), timeout)
            .map_err(unavailable)?
            .into_parts();
        let answer: Value = serde_json::from_slice(&body).map_err(unavailable)?;
        if head.status.is_success() {
            return Ok(answer);
        }
        let message = answer["message"].as_str().unwrap_or(head.status.as_str());
        Err(unavailable(message.trim_start_matches("etcdserver: ")))
    }
}

/// With `needs_leader`, a member that knows no leader fails at once.
fn post(path: &str, body: &Value, needs_leader: bool) -> hyper::Request<String> {
    let request = hyper::Request::post(format!("/v3/{path}"))
        .header("host", "localhost")
        .header("grpc-metadata-hasleader", needs_leader.to_string());
    request
        .body(body.to_string())
        .expect("the paths and the headers are valid")
}

fn unavailable(cause: impl Into<Failure>) -> StoreError {
    StoreError::Unavailable(format!("etcd: {}", cause.into()))
}

fn number(value: &Value) -> u64 {
    value.as_str().and_then(|digits| digits.parse().ok()).unwrap_or(0)
}

fn list(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

fn text(value: &Value) -> Result<String, StoreError> {
    let bytes = STANDARD.decode(value.as_str().unwrap_or_default()).ok();
    let text = bytes.and_then(|bytes| String::from_utf8(bytes).ok());
    text.ok_or_else(|| StoreError::Failed("etcd has a key or a value that is not text".to_owned()))
}
