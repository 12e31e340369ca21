//! The requests that an isolated database server sends to its instance process.

use server_user::requests::Request;

/// A request has exactly one encoding.
pub(crate) fn decode(data: &[u8]) {
    if let Some(request) = Request::decode(data) {
        assert_eq!(request.encode(), data);
    }
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let replacement = Request::ReplaceAutoSettings {
        previous: b"ssl = 'off'\n",
        next: b"ssl = 'on'\n",
    };
    let requests = [Request::Open("/etc/shop.key".as_ref()), replacement, Request::Crash];
    requests.iter().map(Request::encode).collect()
}
