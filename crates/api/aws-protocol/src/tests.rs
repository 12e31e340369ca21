//! Tests of the encodings and of signatures. The system tests run real clients against both.

use jiff::{SignedDuration, Timestamp};
use serde_json::{Value, json};

use crate::model::{self, Model};
use crate::signature::Claim;
use crate::{Encoding, HttpRequest, Result};

const POST: HttpRequest<'_> = HttpRequest {
    method: "POST",
    path: "/",
    query: "",
    headers: &[],
    body: b"",
};

/// botocore has signed this request with the secret `secret`.
const SIGNED: HttpRequest<'_> = HttpRequest {
    path: "/a%20b",
    query: "b=%C3%A9&a-b=1&a=",
    headers: &[
        (
            "authorization",
            "AWS4-HMAC-SHA256 Credential=KEY/20261231/eu-west-1/rds/aws4_request, SignedHeaders=host;x-amz-date;x-note, \
             Signature=07d219b99c0c368c9553c33c1c662176abe30b85e0291955020a2d0369b4fc72",
        ),
        ("host", "localhost:5482"),
        ("x-amz-date", "20261231T065947Z"),
        ("x-note", " a   b "),
    ],
    body: b"Action=DescribeDBClusters",
    ..POST
};

fn decode(model: &'static Model, headers: &[(&str, &str)], body: &str) -> Result<Value> {
    let request = HttpRequest {
        headers,
        body: body.as_bytes(),
        ..POST
    };
    Ok(Encoding::of(model, &request).decode(&request)?.input)
}

fn verify(request: HttpRequest<'_>, secret: &str, age_minutes: i64) -> std::result::Result<(), &'static str> {
    let now = "20261231T065947Z".parse::<Timestamp>().unwrap() + SignedDuration::from_mins(age_minutes);
    Claim::of(&request)
        .and_then(|claim| claim.verify(&request, secret, now))
        .map_err(|error| error.code)
}

#[test]
fn a_signature_covers_the_whole_request_for_fifteen_minutes() {
    assert_eq!(verify(SIGNED, "secret", 15), Ok(()));
    assert_eq!(verify(SIGNED, "secret", 16), Err("RequestExpired"));
    assert_eq!(verify(SIGNED, "secret", -16), Err("RequestExpired"));
    assert_eq!(verify(SIGNED, "another", 0), Err("SignatureDoesNotMatch"));
    for changed in [
        HttpRequest { body: b"", ..SIGNED },
        HttpRequest { path: "/", ..SIGNED },
        HttpRequest { query: "a=", ..SIGNED },
    ] {
        assert_eq!(verify(changed, "secret", 0), Err("SignatureDoesNotMatch"));
    }
    let headers = &[SIGNED.headers, &[("x-amz-target", "DeleteDBCluster")]].concat();
    assert_eq!(
        verify(HttpRequest { headers, ..SIGNED }, "secret", 0),
        Err("IncompleteSignature")
    );
}

#[test]
fn list_items_are_ordered_by_their_numbers() {
    let keys: String = (1..=11)
        .rev()
        .map(|number| format!("&TagKeys.member.{number}=k+{number}"))
        .collect();
    let input = decode(
        &model::RDS,
        &[],
        &format!("Action=RemoveTagsFromResource&ResourceName=a{keys}"),
    )
    .unwrap();
    assert_eq!(
        input["TagKeys"],
        Value::from_iter((1..=11).map(|number| format!("k {number}")))
    );
    let input = decode(
        &model::EC2,
        &[],
        "Action=DescribeVpcs&Filter.1.Name=a&Filter.1.Value.1=b&DryRun=true",
    );
    assert_eq!(
        input,
        Ok(json!({"Filters": [{"Name": "a", "Values": ["b"]}], "DryRun": true}))
    );
}

#[test]
fn both_protocols_of_cloudwatch_give_the_same_input() {
    let form = decode(
        &model::CLOUDWATCH,
        &[],
        "Action=DescribeAlarmHistory&StartDate=1970-01-01T01:00:01.5%2B01:00",
    );
    let target = [("x-amz-target", "GraniteServiceVersion20100801.DescribeAlarmHistory")];
    assert_eq!(form, Ok(json!({"StartDate": "1970-01-01T00:00:01.5Z"})));
    assert_eq!(form, decode(&model::CLOUDWATCH, &target, r#"{"StartDate": 1.5}"#));
}

#[test]
fn a_result_is_escaped_and_must_fit_its_shape() {
    let operation = model::RDS.operation("ListTagsForResource").unwrap();
    let encode = |tag| Encoding::of(&model::RDS, &POST).result(operation, json!({"TagList": [tag]}), "1");
    let body = encode(json!({"Key": "<a>&\r\0", "Value": null})).unwrap().body;
    let body = String::from_utf8(body).unwrap();
    assert!(
        body.contains("<TagList><Tag><Key>&lt;a&gt;&amp;&#13;\u{fffd}</Key></Tag></TagList>"),
        "{body}"
    );
    assert!(encode(json!({"Key": 1})).is_err() && encode(json!({"Name": "a"})).is_err());
}

#[test]
fn cbor_has_tagged_times_and_refuses_what_json_cannot_express() {
    let request = |body| HttpRequest {
        path: "/service/GraniteServiceVersion20100801/operation/DescribeAlarmHistory",
        headers: &[("smithy-protocol", "rpc-v2-cbor")],
        body,
        ..POST
    };
    let encoding = Encoding::of(&model::CLOUDWATCH, &request(b""));
    let decode = |body| encoding.decode(&request(body)).map(|invocation| invocation.input);
    assert_eq!(decode(b""), Ok(json!({})));
    let start = json!({"StartDate": "1970-01-01T00:00:01.5Z"});
    assert_eq!(decode(b"\xbf\x69StartDate\xc1\xf9\x3e\x00\xff"), Ok(start));
    let nested = [[0x81; 1000].as_slice(), &[0]].concat();
    for body in [
        &b"\xa1\x69StartDate\xf9\x7e\x00"[..],
        b"\xa0\xa0",
        b"\xa1\x01\x01",
        b"\x9b\xff\xff\xff\xff\xff\xff\xff\xff",
        &nested,
    ] {
        assert_eq!(decode(body).map_err(|error| error.code), Err("SerializationException"));
    }
    let operation = model::CLOUDWATCH.operation("GetMetricStatistics").unwrap();
    let output = json!({"Datapoints": [{"Sum": 1, "Timestamp": "1970-01-01T00:00:01.5Z"}]});
    let body = encoding.result(operation, output, "1").unwrap().body;
    assert_eq!(
        body,
        b"\xa1\x6aDatapoints\x81\xa2\x63Sum\xf9\x3c\x00\x69Timestamp\xc1\xf9\x3e\x00"
    );
}
