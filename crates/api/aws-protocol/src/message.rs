//! Finds the operation and its input in an HTTP request, and wraps results and errors for the response.

use std::borrow::Cow;

use serde_json::{Value, json};

use crate::document::{self, Document};
use crate::error::{ApiError, Result, abridged};
use crate::json::{Converter, Direction};
use crate::model::{CLOUDWATCH, Model, Operation, Protocol};
use crate::query::{self, Node};
use crate::{cbor, xml};

/// An HTTP request.
#[derive(Clone, Copy)]
pub struct HttpRequest<'a> {
    /// Its method.
    pub method: &'a str,
    /// Its path, as it was sent.
    pub path: &'a str,
    /// Its query string, as it was sent.
    pub query: &'a str,
    /// Its headers, with their names in lower case.
    pub headers: &'a [(&'a str, &'a str)],
    /// Its body.
    pub body: &'a [u8],
}

/// An HTTP response.
pub struct HttpResponse {
    /// Its status code.
    pub status: u16,
    /// Its headers.
    pub headers: Vec<(&'static str, String)>,
    /// Its body.
    pub body: Vec<u8>,
}

/// What a request asks for.
pub struct Invocation {
    /// The operation.
    pub operation: &'static Operation,
    /// Its parameters, which fit its input shape.
    pub input: Value,
}

/// What is known about a request before its input is decoded.
pub struct Outline {
    /// The operation.
    pub operation: &'static Operation,
    /// The strings at the top level of the input, which name the resources. They are not checked against its shape.
    pub strings: Value,
    /// An estimate of the memory that the decoded input takes.
    pub decoded_bytes: usize,
}

/// The protocol of one request and its response.
#[derive(Clone, Copy)]
pub struct Encoding {
    model: &'static Model,
    protocol: Protocol,
}

impl<'a> HttpRequest<'a> {
    /// The first header of this name.
    pub fn header(&self, name: &str) -> Option<&'a str> {
        self.headers
            .iter()
            .find(|(own, _)| *own == name)
            .map(|(_, value)| *value)
    }
}

impl Encoding {
    /// CloudWatch's clients use CBOR, JSON or the Query protocol, depending on their age.
    pub fn of(model: &'static Model, request: &HttpRequest<'_>) -> Encoding {
        let is_cbor = request.header(cbor::HEADER.0) == Some(cbor::HEADER.1) && model.name == CLOUDWATCH.name;
        let protocol = match request.header("x-amz-target") {
            _ if is_cbor => Protocol::Cbor,
            Some(_) => Protocol::Json,
            None => model.protocol,
        };
        Encoding { model, protocol }
    }

    /// Reads enough of a request to authorize it, with no more memory than its text has.
    pub fn outline(self, request: &HttpRequest<'_>) -> Result<Outline> {
        let (operation, strings, decoded_bytes) = match self.json_operation(request)? {
            Some(operation) => {
                let body = self.json_body(request)?;
                let document = Document::split(self.model, operation, &body)?;
                (operation, document.strings()?, document.decoded_bytes())
            }
            None => {
                let (strings, decoded_bytes) = query::outline([request.query.as_bytes(), request.body])?;
                (self.operation(strings["Action"].as_str())?, strings, decoded_bytes)
            }
        };
        Ok(Outline {
            operation,
            strings,
            decoded_bytes,
        })
    }

    /// Decodes a request.
    pub fn decode(self, request: &HttpRequest<'_>) -> Result<Invocation> {
        let Some(operation) = self.json_operation(request)? else {
            return self.decode_form(request);
        };
        let input = Document::split(self.model, operation, &self.json_body(request)?)?.decode(self.model, operation)?;
        Ok(Invocation { operation, input })
    }

    /// Encodes a result. It fails if the result does not fit the operation's output shape.
    pub fn result(self, operation: &Operation, output: Value, request_id: &str) -> Result<HttpResponse> {
        let (name, shape) = (operation.name, operation.output);
        let body = match self.protocol {
            Protocol::Query(namespace) => {
                let mut body = format!("<{name}Response xmlns=\"{namespace}\">");
                xml::element(&mut body, self.model, &format!("{name}Result"), shape, &output)?;
                body + &format!(
                    "<ResponseMetadata><RequestId>{request_id}</RequestId></ResponseMetadata></{name}Response>"
                )
            }
            Protocol::Ec2(namespace) => {
                let mut body = format!("<{name}Response xmlns=\"{namespace}\"><requestId>{request_id}</requestId>");
                xml::write(&mut body, self.model, shape, &output)?;
                body + &format!("</{name}Response>")
            }
            Protocol::Json | Protocol::Rest => document::encode(self.model, operation, output)?,
            Protocol::Cbor => {
                let output = Converter::new(self.model, Direction::Response).convert(shape, name, output)?;
                return Ok(self.response(200, cbor::encode(self.model, shape, &output), request_id));
            }
        };
        Ok(self.response(200, body.into(), request_id))
    }

    /// Encodes an error.
    pub fn error(self, error: &ApiError, request_id: &str) -> HttpResponse {
        let is_json_only = matches!(self.model.protocol, Protocol::Json | Protocol::Rest);
        let code = match error.code {
            "InvalidParameterValue" => self.model.invalid_code,
            "MissingParameter" | "InvalidParameterCombination" if is_json_only => self.model.invalid_code,
            "AccessDenied" if is_json_only => "AccessDeniedException",
            code => code,
        };
        let status = common_status(code).or(self.model.status(code)).unwrap_or(400);
        let party = if status < 500 { "Sender" } else { "Receiver" };
        let details = format!("<Code>{code}</Code><Message>{}</Message>", xml::escaped(&error.message));
        let document = json!({"__type": code, "message": error.message});
        let body = match self.protocol {
            Protocol::Query(namespace) => format!(
                "<ErrorResponse xmlns=\"{namespace}\"><Error><Type>{party}</Type>{details}</Error>\
                 <RequestId>{request_id}</RequestId></ErrorResponse>"
            )
            .into(),
            Protocol::Ec2(_) => format!(
                "<Response><Errors><Error>{details}</Error></Errors><RequestID>{request_id}</RequestID></Response>"
            )
            .into(),
            Protocol::Json | Protocol::Rest => document.to_string().into(),
            Protocol::Cbor => cbor::encode(self.model, "-", &document),
        };
        let mut response = self.response(status, body, request_id);
        response.headers.push(("x-amzn-errortype", code.to_owned()));
        if self.protocol != self.model.protocol {
            response.headers.push(("x-amzn-query-error", format!("{code};{party}")));
        }
        response
    }

    fn json_body<'a>(self, request: &HttpRequest<'a>) -> Result<Cow<'a, [u8]>> {
        match self.protocol {
            Protocol::Cbor => cbor::to_json(request.body).map(Cow::Owned),
            _ => Ok(request.body.into()),
        }
    }

    /// The operation of a request in JSON or CBOR. A form names its own.
    fn json_operation(self, request: &HttpRequest<'_>) -> Result<Option<&'static Operation>> {
        let name = match self.protocol {
            Protocol::Query(_) | Protocol::Ec2(_) => return Ok(None),
            Protocol::Json => request.header("x-amz-target").and_then(|name| name.rsplit('.').next()),
            Protocol::Cbor => request.path.rsplit_once("/operation/").map(|(_, name)| name),
            Protocol::Rest => {
                let routed = self.model.operations().find(|operation| operation.path == request.path);
                Some(routed.map_or(request.path, |operation| operation.name))
            }
        };
        self.operation(name).map(Some)
    }

    fn decode_form(self, request: &HttpRequest<'_>) -> Result<Invocation> {
        let mut form = Node::parse([request.query.as_bytes(), request.body])?;
        let operation = self.operation(form.take("Action").as_deref())?;
        // Each of these services has had one version for a decade.
        form.take("Version");
        let input = form.decode(self.model, operation.input, "")?;
        Ok(Invocation { operation, input })
    }

    fn operation(self, name: Option<&str>) -> Result<&'static Operation> {
        let name = name.ok_or_else(|| ApiError::new("MissingAction", "The request names no action."))?;
        self.model.operation(name).ok_or_else(|| {
            let message = format!(
                "Borealis does not support the action {} of {}.",
                abridged(name),
                self.model.title
            );
            ApiError::new("InvalidAction", message)
        })
    }

    fn response(self, status: u16, body: Vec<u8>, request_id: &str) -> HttpResponse {
        let content_type = match self.protocol {
            Protocol::Query(_) | Protocol::Ec2(_) => "text/xml",
            Protocol::Json if self.model.protocol == Protocol::Json => "application/x-amz-json-1.1",
            Protocol::Json => "application/x-amz-json-1.0",
            Protocol::Rest => "application/json",
            Protocol::Cbor => "application/cbor",
        };
        let mut headers = vec![
            ("content-type", content_type.to_owned()),
            ("x-amzn-requestid", request_id.to_owned()),
        ];
        headers.extend((self.protocol == Protocol::Cbor).then(|| (cbor::HEADER.0, cbor::HEADER.1.to_owned())));
        HttpResponse { status, headers, body }
    }
}

/// The statuses of the errors that all services share, which no model lists.
fn common_status(code: &str) -> Option<u16> {
    match code {
        "AccessDenied"
        | "AccessDeniedException"
        | "InvalidClientTokenId"
        | "MissingAuthenticationToken"
        | "SignatureDoesNotMatch" => Some(403),
        "RequestTimeout" => Some(408),
        "RequestEntityTooLarge" => Some(413),
        "InternalFailure" => Some(500),
        "ServiceUnavailable" => Some(503),
        _ => None,
    }
}
