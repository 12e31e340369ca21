"""The model gateway's requests, compared with those that botocore builds and signs for the same parameters."""

import base64
import json
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import urlencode

import botocore.session
import pytest
from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest, HeadersDict
from botocore.credentials import Credentials
from botocore.parsers import create_parser
from botocore.serialize import create_serializer
from botocore.validate import validate_parameters

KEY = Credentials("AKIAGATEWAYEXAMPLE", "secret/of+the/gateway", "token/of+the/gateway=")
REGION = "eu-west-1"
JSON = "application/json"
TITAN = "amazon.titan-embed-text-v2:0"
PROFILE = f"arn:aws:bedrock:{REGION}:123456789012:inference-profile/eu.amazon.nova-lite-v1:0"
FUNCTION = f"arn:aws:lambda:{REGION}:123456789012:function:mail"


class Handler(BaseHTTPRequestHandler):
    def do_POST(self):
        self.body = self.rfile.read(int(self.headers["Content-Length"]))
        self.server.requests.append(self)
        response = self.server.response
        self.send_response(response["status_code"])
        for name, value in response["headers"].items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(response["body"])

    def log_message(self, *_):
        pass


class Service:
    """One operation of an AWS service, which is served on loopback."""

    def __init__(self, server, name, operation):
        self.server, self.model = server, botocore.session.get_session().get_service_model(name)
        self.operation = self.model.operation_model(operation)
        # Comprehend also has a CBOR protocol.
        [self.protocol] = {"json", "rest-json"} & set(self.model.metadata["protocols"])
        server.requests.clear()

    def respond(self, body, headers=(), status=200):
        """Sets the next response, and returns what botocore reads from it."""
        self.server.response = {"status_code": status, "headers": HeadersDict(headers), "body": body.encode()}
        parsed = create_parser(self.protocol).parse(self.server.response, self.operation.output_shape)
        del parsed["ResponseMetadata"]
        if status < 300:
            validate_parameters(parsed, self.operation.output_shape)
        return parsed

    def check_request(self, **parameters):
        [request] = self.server.requests
        expected = create_serializer(self.protocol).serialize_to_request(parameters, self.operation)
        assert request.path == f"{expected['url_path']}?{urlencode(expected['query_string'])}".rstrip("?")
        assert {name: request.headers[name] for name in expected["headers"]} == dict(expected["headers"])
        decode = json.loads if self.protocol == "json" else bytes
        assert decode(request.body) == decode(expected["body"])
        self.check_signature(request)

    def check_signature(self, request):
        algorithm, fields = request.headers["Authorization"].split(" ", 1)
        fields = dict(field.strip().split("=") for field in fields.split(","))
        headers = {name: request.headers[name] for name in fields["SignedHeaders"].split(";")}
        assert {"host", *(name for name in request.headers if name.startswith("x-amz-"))} <= set(headers)
        signed = AWSRequest("POST", self.server.url + request.path, headers, request.body)
        signed.context["timestamp"] = headers["x-amz-date"]
        signer = SigV4Auth(KEY, self.model.signing_name, REGION)
        assert (algorithm, fields["Credential"]) == ("AWS4-HMAC-SHA256", signer.scope(signed))
        assert (headers["x-amz-security-token"], headers["x-amz-content-sha256"]) == (KEY.token, signer.payload(signed))
        text = signer.string_to_sign(signed, signer.canonical_request(signed))
        assert fields["Signature"] == signer.signature(text, signed)


@pytest.fixture(scope="module")
def signing(tmp_path_factory):
    file = tmp_path_factory.mktemp("gateway") / "credentials"
    file.write_text(
        f"aws_access_key_id={KEY.access_key}\naws_secret_access_key={KEY.secret_key}\naws_session_token={KEY.token}\n"
    )
    return ["--credentials", file, "--region", REGION]


@pytest.fixture(scope="module")
def server(borealis, signing):
    registrations = [
        ("model", "fraud", "--protocol", "sagemaker"),
        ("model", "sentiment", "--protocol", "comprehend"),
        ("model", TITAN, "--protocol", "bedrock"),
        ("model", "nova", "--protocol", "bedrock", "--remote-name", PROFILE),
        ("function", "mail", "--remote-name", FUNCTION),
    ]
    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        server.url, server.requests = f"http://127.0.0.1:{server.server_port}", []
        threading.Thread(target=server.serve_forever, args=[0.05], daemon=True).start()
        for noun, *arguments in registrations:
            borealis.run(noun, "add", *arguments, "--url", server.url, *signing)
        borealis.psql("main", "CREATE EXTENSION aws_ml CASCADE; CREATE EXTENSION aws_lambda")
        yield server
        server.shutdown()
    borealis.psql("main", "DROP EXTENSION aws_commons CASCADE; DROP ROLE IF EXISTS aws_ml")
    for noun, name, *_ in registrations:
        borealis.run(noun, "remove", name)


def test_sagemaker(borealis, server):
    service = Service(server, "sagemaker-runtime", "InvokeEndpoint")
    service.respond("0.25\r\n0.5")
    query = (
        "SELECT aws_sagemaker.invoke_endpoint('fraud', NULL, n, 'é,\"'::text, NULL::int) FROM generate_series(1, 2) n"
    )
    assert borealis.psql("main", query) == "0.25\n0.5"
    service.check_request(
        EndpointName="fraud", ContentType="text/csv", Accept="text/csv", Body='1,"é,""",\n2,"é,""",\n'
    )


def test_bedrock(borealis, server):
    body, answer = '{"inputText": "é"}', '{"embedding": [0.10000000149011612, -2]}'
    for model, call, expected in [
        (TITAN, f"invoke_model_get_embeddings('{TITAN}', '{JSON}', 'embedding', '{body}')", "{0.10000000149011612,-2}"),
        (PROFILE, f"invoke_model('nova', '{JSON}', '{JSON}', '{body}')", answer),
    ]:
        service = Service(server, "bedrock-runtime", "InvokeModel")
        service.respond(answer, {"Content-Type": JSON})
        assert borealis.psql("main", f"SELECT aws_bedrock.{call}") == expected
        service.check_request(modelId=model, contentType=JSON, accept=JSON, body=body)


def test_comprehend(borealis, server):
    service = Service(server, "comprehend", "BatchDetectSentiment")
    scores = {"Positive": 0.125, "Negative": 0.25, "Neutral": 0.125, "Mixed": 0.5}
    results = [
        {"Index": index, "Sentiment": name, "SentimentScore": scores} for index, name in [(1, "NEGATIVE"), (0, "MIXED")]
    ]
    answer = {"ResultList": results, "ErrorList": []}
    assert service.respond(json.dumps(answer)) == answer
    query = "SELECT s.* FROM unnest(ARRAY['a', 'é']) t, aws_comprehend.detect_sentiment(t, 'fr') s"
    assert borealis.psql("main", query) == "MIXED|0.5\nNEGATIVE|0.25"
    service.check_request(TextList=["a", "é"], LanguageCode="fr")

    answer = {"ResultList": results[:1], "ErrorList": [{"Index": 0, "ErrorCode": "CODE", "ErrorMessage": "text"}]}
    assert service.respond(json.dumps(answer)) == answer
    with pytest.raises(AssertionError, match="CODE: text"):
        borealis.psql("main", query)


def test_lambda(borealis, server):
    service = Service(server, "lambda", "Invoke")
    parsed = service.respond("[2]", {"X-Amz-Executed-Version": "7", "X-Amz-Log-Result": "bG9n"})
    options = "log_type := 'Tail', context := '{}', qualifier := '$LATEST'"
    query = f"SELECT * FROM aws_lambda.invoke('{FUNCTION}', '[1]'::json, {options})"
    assert borealis.psql("main", query) == "{StatusCode}|[2]|{ExecutedVersion}|{LogResult}".format(**parsed)
    service.check_request(
        FunctionName=FUNCTION,
        InvocationType="RequestResponse",
        LogType="Tail",
        ClientContext=base64.b64encode(b"{}").decode(),
        Qualifier="$LATEST",
        Payload="[1]",
    )
    assert service.respond('{"errorMessage": "no stamp"}', {"X-Amz-Function-Error": "Unhandled"})["FunctionError"]
    with pytest.raises(AssertionError, match="raised an error: no stamp"):
        borealis.psql("main", query)


def test_an_error_that_repeats_the_credentials_reaches_no_log(borealis, server):
    service = Service(server, "comprehend", "BatchDetectSentiment")
    for code, meaning in [
        ("InvalidSignatureException", "refused the credentials"),
        ("InvalidRequestException", "rejected the input"),
        ("ThrottlingException", "is throttling requests"),
    ]:
        body = json.dumps({"__type": f"com.amazonaws#{code}", "message": f"{KEY.access_key} {KEY.token}"})
        assert service.respond(body, {"Retry-After": "0"}, 400)["Error"]["Code"] == code
        with pytest.raises(AssertionError, match=rf"{meaning} \(HTTP 400 {code}\)\n"):
            borealis.psql("main", "SELECT aws_comprehend.detect_sentiment('a', 'en')")
    logs = [file.read_text(errors="replace") for file in borealis.directory.glob("log/*.log")]
    text = "".join([*logs, borealis.run("events"), borealis.run("audit"), borealis.run("model", "list")])
    assert "InvalidSignatureException" in text
    assert not any(secret in text for secret in (KEY.access_key, KEY.secret_key, KEY.token))


def test_a_dry_run_names_the_default_servers_of_botocore(borealis, signing):
    for service, command in [
        ("sagemaker-runtime", "model add a --protocol sagemaker"),
        ("bedrock-runtime", "model add a --protocol bedrock"),
        ("comprehend", "model add sentiment --protocol comprehend --replace"),
        ("lambda", "function add a"),
    ]:
        prefix = botocore.session.get_session().get_service_model(service).endpoint_prefix
        plan = borealis.json("--dry-run", *command.split(), *signing)
        assert plan["action"].endswith(f" https://{prefix}.{REGION}.amazonaws.com")
