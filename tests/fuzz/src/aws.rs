//! Requests to the AWS APIs. An input is the `Authorization` header, the `X-Amz-Target` header and the body, each on its own line.

use aws_protocol::signature::Claim;
use aws_protocol::{Encoding, HttpRequest, model};

/// Returns whether the request was decoded. A signature that the fuzzer invents is never valid.
pub(crate) fn request(data: &[u8]) -> bool {
    let [authorization, target, body] = Vec::from_iter(data.splitn(3, |byte| *byte == b'\n'))[..] else {
        return false;
    };
    let [authorization, target] = [authorization, target].map(String::from_utf8_lossy);
    let mut headers = vec![
        ("authorization", &*authorization),
        ("x-amz-date", "19700101T000000Z"),
        ("x-amz-target", &*target),
    ];
    // A CBOR request names its action in the path.
    let is_cbor = target.starts_with('/');
    headers.extend(is_cbor.then_some(("smithy-protocol", "rpc-v2-cbor")));
    headers.retain(|(_, value)| !value.is_empty());
    let request = HttpRequest {
        method: "POST",
        path: if is_cbor { &target } else { "/Execute" },
        query: "",
        headers: &headers,
        body,
    };
    if let Ok(claim) = Claim::of(&request) {
        assert!(claim.verify(&request, "secret", Default::default()).is_err());
    }
    model::ALL.iter().any(|model| {
        let encoding = Encoding::of(model, &request);
        let (outline, decoded) = (encoding.outline(&request), encoding.decode(&request));
        // The action that is authorized must be the one that runs.
        decoded
            .inspect(|decoded| {
                assert_eq!(
                    outline.ok().map(|outline| outline.operation.name),
                    Some(decoded.operation.name)
                )
            })
            .is_ok()
    })
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let authorization =
        "AWS4-HMAC-SHA256 Credential=K/19700101/r/rds/aws4_request, SignedHeaders=x-amz-date, Signature=0f";
    let requests = [
        (
            "",
            "Action=DescribeEvents&Duration=5&EndTime=2020-01-01T00%3A00Z&Filters.Filter.1.Name=a&Filters.Filter.1.Values=",
        ),
        ("", "Action=DescribeVpcs&Filter.1.Name=a&Filter.1.Value.1=b&DryRun=true"),
        (
            "",
            "Action=CreateTopic&Name=a&Attributes.entry.1.key=b&Attributes.entry.1.value=c",
        ),
        ("a.DescribeAlarmHistory", r#"{"StartDate":1.5e9,"AlarmTypes":["a"]}"#),
        (
            "",
            r#"{"resourceArn":"a","secretArn":"b","sql":"c","parameters":[{"value":{"arrayValue":{"arrayValues":[{}]}}}]}"#,
        ),
    ];
    let seed = |target: &str, body: &[u8]| [format!("{authorization}\n{target}\n").as_bytes(), body].concat();
    let mut seeds = Vec::from(requests.map(|(target, body)| seed(target, body.as_bytes())));
    seeds.push(seed(
        "/operation/DescribeAlarmHistory",
        b"\xa2\x69StartDate\xc1\x01\x6aAlarmTypes\x81\x61a",
    ));
    seeds
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_seeds_are_decoded() {
        assert!(super::seeds().iter().all(|seed| super::request(seed)));
    }
}
