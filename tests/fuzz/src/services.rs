//! The messages between a database server and its model gateway, and the responses that the gateway parses itself.

use model_gateway::FunctionName;
use service_messages::frame::{self, Kind};
use service_messages::{Failure, Output, Request, csv};

/// Any text also survives as a CSV field.
pub(crate) fn decode(data: &[u8]) {
    if let Some((header, body)) = data.split_first_chunk() {
        _ = frame::decode_header(*header);
        _ = frame::decode::<Request>(body);
        _ = frame::decode::<Failure>(body);
        _ = Vec::<f64>::decode(body);
    }
    let text = String::from_utf8_lossy(data);
    _ = FunctionName::parse(&text);
    for row in csv::split_rows(&text).unwrap_or_default() {
        _ = (csv::value_of(row), csv::record_of(row));
    }
    let row = csv::encode_row([Some(&text)]);
    assert_eq!(csv::split_rows(&format!("{row}\n")), Some(vec![row.as_str()]));
    assert_eq!(csv::value_of(&row).as_deref(), Some(&*text));
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let mut framed = Vec::new();
    let request = br#"{"sage-maker":{"endpoint":"fraud","rows":["1,2"]}}"#;
    frame::append(&mut framed, Kind::Data, request).expect("the request is small");
    let texts = ["1,\"a\"\"\n\",\r\n\n2", "arn:aws:lambda:eu-west-1:12:function:f:7"];
    texts.map(Vec::from).into_iter().chain([framed]).collect()
}
