//! The model gateway and its registry. The test connects to an instance's socket as either engine's library does.

use std::os::fd::BorrowedFd;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result};
use harness::hosts::Host;
use harness::{Cluster, ModelFault, ModelServer, SOON};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use service_messages::{
    BedrockInput, Class, Connection, EmbeddingInput, Failure, Interest, Invocation, Request, SentimentInput,
};

const API_KEY: &str = "sk-key-that-no-log-may-have";
const JSON: &str = "application/json";

type Wait = fn(BorrowedFd<'_>, Interest) -> Result<(), Failure>;

struct Setup {
    cluster: Cluster,
    server: ModelServer,
}

fn connect(directory: &Path, instance: &str) -> Result<Connection<Wait>, Failure> {
    let wait: Wait = |_, _| {
        std::thread::sleep(Duration::from_millis(2));
        Ok(())
    };
    Connection::open(
        &directory
            .join("instances")
            .join(instance)
            .join(service_messages::SOCKET),
        wait,
    )
}

fn predict(connection: Connection<Wait>, model: &str) -> Result<Vec<String>, Failure> {
    connection
        .invoke_endpoint(model, vec!["1".into(), "2".into()])?
        .into_iter()
        .collect()
}

fn class<T>(result: Result<T, Failure>) -> Option<Class> {
    result.err().map(|failure| failure.class)
}

#[test]
fn the_gateway_reaches_only_registered_services_and_reveals_no_credential() -> Result<()> {
    let setup = Setup {
        cluster: Cluster::up_without_reader("model-gateway", &[])?,
        server: ModelServer::start()?,
    };
    setup.registrations_are_checked()?;
    setup.faults_are_errors_with_bounded_retries()?;
    setup.transient_faults_are_retried_until_the_timeout()?;
    setup.results_belong_to_their_rows()?;
    setup.titan_bodies_are_translated()?;
    setup.the_dialects_of_servers_are_understood()?;
    setup.functions_are_called_once()?;
    setup.calls_end_with_their_connection_or_their_gateway()?;

    setup.run("model remove fraud")?;
    assert_eq!(class(predict(setup.connect()?, "fraud")), Some(Class::NotFound));
    assert!(setup.run("audit")?.contains("RemoveModel"));
    setup.run("down")?;
    setup
        .cluster
        .wait_for("the gateway to exit", SOON, |_| Ok(setup.gateway().is_none()))?;
    let mut search = std::process::Command::new("grep");
    search.args(["-rlF", "--exclude-dir=bin", "--exclude-dir=storage*", API_KEY]);
    let found = search.current_dir(setup.cluster.directory()).output()?.stdout;
    assert_eq!(String::from_utf8(found)?, "secrets/integrations.json\n");
    Ok(())
}

#[test]
#[ignore = "takes minutes"]
fn registrations_reach_all_hosts_but_no_clone() -> Result<()> {
    harness::hosts::isolated(|network| {
        let [a, b, c] = network.three_hosts(&[])?;
        let run = |host: &Host, line: &str| host.borealis(&Vec::from_iter(line.split(' ')));
        let key = network.shared_folder().join("master.key").display().to_string();
        run(&a, &format!("encryption generate-key {key}"))?;
        run(&a, &format!("encryption on --key file:{key}"))?;
        a.sql("CREATE EXTENSION aws_ml CASCADE")?;
        // The protocol does not fit the call, so the error shows whether the gateway knows the model, and nothing is sent.
        run(&b, "model add fraud --protocol bedrock --url http://127.0.0.1:1")?;
        let expect = |cluster: &str, reason: &str| {
            let call = "SELECT aws_sagemaker.invoke_endpoint('fraud', NULL, 1)";
            let error = c
                .borealis(&["sql", "--cluster", cluster, "--", "-c", call])
                .expect_err("the call fails");
            assert!(error.to_string().contains(reason), "{error:#}");
        };
        expect("main", "does not serve");
        run(&c, "clone copy")?;
        expect("copy", "is not registered");
        run(&c, "failover")?;
        assert!(network.writer_host()? != a);
        expect("main", "does not serve");
        run(&a, "model remove fraud")?;
        expect("main", "is not registered");
        Ok(())
    })
}

impl Setup {
    fn run(&self, line: &str) -> Result<String> {
        self.cluster.borealis(&Vec::from_iter(line.split(' ')))
    }

    fn add(&self, line: &str) -> Result<String> {
        let key = self.cluster.directory().with_file_name("key");
        std::fs::write(&key, format!("\u{feff}OPENAI_API_KEY={API_KEY}\r\n"))?;
        self.run(&format!(
            "{line} --url {} --api-key-file {}",
            self.server.url(),
            key.display()
        ))
    }

    fn invoke(&self, model: &str, body: Value) -> Result<Value> {
        let row = BedrockInput {
            content_type: JSON.into(),
            accept: JSON.into(),
            body: body.to_string(),
        };
        Ok(self.connect()?.invoke_model(model, vec![row])?.remove(0)?.parse()?)
    }

    fn connect(&self) -> Result<Connection<Wait>, Failure> {
        connect(self.cluster.directory(), "instance-1")
    }

    fn gateway(&self) -> Option<Pid> {
        Pid::from_raw(self.cluster.model_gateways().pop()? as i32)
    }

    fn registrations_are_checked(&self) -> Result<()> {
        self.add("model add fraud --protocol sagemaker --dry-run")?;
        assert_eq!(self.run("model list --json")?.trim(), "[]");
        self.add("model add fraud --protocol sagemaker")?;
        for (line, reason) in [
            ("model add fraud --protocol bedrock", "already registered"),
            ("model add other --protocol comprehend", "named sentiment"),
            ("model add other --protocol bedrock --concurrency 0", "must be from 1"),
            ("function add a/b", "name is invalid"),
        ] {
            assert!(
                self.add(line).is_err_and(|error| error.to_string().contains(reason)),
                "{line}"
            );
        }
        let listed = self.run("model list --json")?;
        assert!(listed.contains("api-key") && !listed.contains(API_KEY), "{listed}");
        let file = self.cluster.directory().join("secrets/integrations.json");
        assert_eq!(file.metadata()?.permissions().mode() & 0o777, 0o600);

        assert!(self.gateway().is_none());
        assert_eq!(
            class(predict(self.connect()?, &self.server.url())),
            Some(Class::NotFound)
        );
        assert_eq!(
            class(self.connect()?.invoke_model("fraud", Vec::new())),
            Some(Class::Unsupported)
        );
        assert!(self.server.take_requests().is_empty());
        Ok(())
    }

    fn faults_are_errors_with_bounded_retries(&self) -> Result<()> {
        for (fault, expected, requests_count) in [
            // The server has not responded yet.
            (ModelFault::Disconnect, Class::Unavailable, 6),
            (
                ModelFault::Response(429, r#"{"error": {"code": "insufficient_quota"}}"#),
                Class::Throttled,
                1,
            ),
            (ModelFault::Status(403), Class::Denied, 1),
            (ModelFault::Status(307), Class::InvalidResponse, 1),
            (ModelFault::TooFewRows, Class::InvalidResponse, 1),
            // Each of the two rows is then sent alone.
            (ModelFault::Status(500), Class::Failed, 4 + 2),
            (ModelFault::TooManyBytes, Class::TooLarge, 1 + 2),
        ] {
            self.server.set_fault(Some(fault));
            let failure = predict(self.connect()?, "fraud").expect_err("the server fails");
            assert_eq!(
                (failure.class, self.server.take_requests().len()),
                (expected, requests_count),
                "{failure}"
            );
            assert!(
                failure.hint.is_some() && !failure.message.contains(API_KEY),
                "{failure}"
            );
        }
        self.server.fail_next(2, ModelFault::Status(429));
        assert_eq!(predict(self.connect()?, "fraud")?, ["1", "2"]);
        let request = self.server.take_requests().remove(2);
        assert_eq!(request.path(), "/invocations");
        assert_eq!(request.header("authorization"), Some(&*format!("Bearer {API_KEY}")));
        self.cluster.log_with("instance-1", "is throttling requests").map(drop)
    }

    fn transient_faults_are_retried_until_the_timeout(&self) -> Result<()> {
        self.add("model add brief --protocol sagemaker --timeout 2s")?;
        for (fault, expected) in [
            (ModelFault::Status(503), Class::Unavailable),
            (ModelFault::Status(429), Class::Throttled),
            (ModelFault::Disconnect, Class::Unavailable),
        ] {
            self.server.set_fault(Some(fault));
            let began = std::time::Instant::now();
            assert_eq!(class(predict(self.connect()?, "brief")), Some(expected));
            assert!(Duration::from_millis(1900) < began.elapsed());
        }
        self.server
            .fail_next(8, ModelFault::Response(400, r#"{"__type": "ThrottlingException"}"#));
        assert_eq!(predict(self.connect()?, "fraud")?, ["1", "2"]);
        Ok(())
    }

    fn the_dialects_of_servers_are_understood(&self) -> Result<()> {
        let first_answer = |status, body| self.server.fail_next(1, ModelFault::Response(status, body));
        let bodies = || Vec::from_iter(self.server.take_requests().into_iter().map(|request| request.body));
        let limited = json!({"inputText": "hi", "textGenerationConfig": {"maxTokenCount": 9}});
        first_answer(400, r#"{"error": {"message": "Use 'max_completion_tokens' instead."}}"#);
        self.invoke("chat", limited.clone())?;
        self.invoke("chat", limited)?;
        let has_new_name = |body: &String| body.contains(r#""max_completion_tokens":9"#);
        assert_eq!(Vec::from_iter(bodies().iter().map(has_new_name)), [false, true, true]);

        first_answer(200, r#"{"data": [{"embedding": [3, 4]}]}"#);
        let answer = self.invoke("amazon.titan-embed-text-v1", json!({"inputText": "hi"}))?;
        assert_eq!((&answer["embedding"], bodies().len()), (&json!([3.0, 4.0]), 1));

        first_answer(
            200,
            r#"{"ResultList": [{"Index": 0, "Sentiment": "MIXED", "SentimentScore": {"Mixed": 1}}],
                "ErrorList": [{"Index": 1, "ErrorCode": "INTERNAL_SERVER_ERROR"}]}"#,
        );
        let rows = ["bad", "good"].map(|text| SentimentInput {
            text: text.into(),
            language: "en".into(),
        });
        let results = Result::<Vec<_>, _>::from_iter(self.connect()?.detect_sentiment(rows.into())?)?;
        assert_eq!([&results[0].sentiment, &results[1].sentiment], ["MIXED", "POSITIVE"]);
        assert!(bodies()[1].contains(r#"["good"]"#));
        Ok(())
    }

    fn results_belong_to_their_rows(&self) -> Result<()> {
        self.add("model add sentiment --protocol comprehend")?;
        let cases = [
            ("good", "en", Some("POSITIVE")),
            ("bad", "de", Some("NEGATIVE")),
            ("so", "en", Some("NEUTRAL")),
        ];
        let mut cases = cases.repeat(30);
        (cases[7], cases[50]) = ((ModelServer::REJECTED, "en", None), ("", "en", None));
        let rows = cases.iter().map(|&(text, language, _)| SentimentInput {
            text: text.into(),
            language: language.into(),
        });
        for (result, (_, _, expected)) in self.connect()?.detect_sentiment(rows.collect())?.into_iter().zip(cases) {
            assert_eq!(result.ok().map(|result| result.sentiment).as_deref(), expected);
        }
        for (protocol, requests_count) in [("bedrock", 40), ("openai", 2)] {
            self.add(&format!(
                "model add amazon.titan-embed-text-v1 --protocol {protocol} --replace"
            ))?;
            self.server.take_requests();
            let rows = (1..=40).map(|length| EmbeddingInput {
                content_type: JSON.into(),
                json_key: "embedding".into(),
                body: json!({"inputText": "x".repeat(length)}).to_string(),
            });
            let vectors = self
                .connect()?
                .get_embeddings("amazon.titan-embed-text-v1", rows.collect())?;
            assert_eq!(
                vectors,
                Vec::from_iter((1..=40).map(|length| Ok(vec![f64::from(length), 0.5])))
            );
            assert_eq!(self.server.take_requests().len(), requests_count);
        }
        Ok(())
    }

    fn titan_bodies_are_translated(&self) -> Result<()> {
        self.add("model add chat --protocol openai --remote-name small")?;
        let invoke = |model, body| self.invoke(model, body);
        let messages = json!([{"role": "user", "content": "hi"}]);
        assert!(invoke("chat", json!({"messages": messages, "model": "large"})).is_err());
        assert!(invoke("chat", json!({"inputText": "hi", "unknown": 1})).is_err());
        let answer = invoke(
            "chat",
            json!({"inputText": "hi", "textGenerationConfig": {"maxTokenCount": 9}}),
        )?;
        assert_eq!(
            answer["results"],
            json!([{"outputText": "hi", "tokenCount": 2, "completionReason": "FINISH"}])
        );
        assert_eq!(
            invoke("chat", json!({"messages": messages}))?["choices"][0]["message"],
            messages[0]
        );
        assert_eq!(
            invoke("amazon.titan-embed-text-v1", json!({"inputText": "hi"}))?["embedding"],
            json!([2.0, 0.5])
        );
        let request = self.server.take_requests().remove(0);
        assert_eq!(request.path(), "/v1/chat/completions");
        assert_eq!(
            request.body.parse::<Value>()?,
            json!({"model": "small", "messages": messages, "max_tokens": 9})
        );
        Ok(())
    }

    fn functions_are_called_once(&self) -> Result<()> {
        self.add("function add notify --remote-name arn:aws:lambda:eu-west-1:12:function:mail")?;
        let invoke = |function: &str| {
            self.connect()?.invoke_function(Invocation {
                function: function.into(),
                payload: "[1]".into(),
                region: None,
                invocation_type: "RequestResponse".into(),
                log_type: "None".into(),
                context: None,
                qualifier: None,
            })
        };
        for other in ["13:function:notify", "arn:aws:lambda:us-east-1:12:function:notify"] {
            assert_eq!(class(invoke(other)), Some(Class::InvalidInput));
        }
        for fault in [ModelFault::Status(429), ModelFault::Status(503), ModelFault::Disconnect] {
            self.server.fail_next(1, fault);
            assert!(invoke("notify").is_err());
            assert_eq!(self.server.take_requests().len(), 1);
        }
        self.server.fail_next(
            2,
            ModelFault::Response(429, r#"{"__type": "TooManyRequestsException"}"#),
        );
        assert_eq!(invoke("notify")?.payload.as_deref(), Some("[1]"));
        Ok(())
    }

    fn calls_end_with_their_connection_or_their_gateway(&self) -> Result<()> {
        self.add("model add hasty --protocol sagemaker --timeout 1s")?;
        self.add("model add patient --protocol sagemaker --timeout 1h --concurrency 1")?;
        let wait_for = |count| {
            self.cluster
                .wait_for("hanging requests", SOON, |_| Ok(self.server.hanging_count() == count))
        };
        let hang = || -> Result<Connection<Wait>> {
            wait_for(0)?;
            let mut connection = self.connect()?;
            connection.send(&Request::SageMaker {
                endpoint: "patient".into(),
                rows: vec!["1".into()],
            })?;
            wait_for(1).map(|_| connection)
        };
        self.server.set_fault(Some(ModelFault::Hang));
        drop(hang()?);
        let mut connection = hang()?;
        assert_eq!(class(predict(self.connect()?, "hasty")), Some(Class::Timeout));
        kill_process(self.gateway().context("no gateway runs")?, Signal::KILL)?;
        assert_eq!(class(connection.receive_bytes()), Some(Class::Unavailable));
        self.server.set_fault(None);
        Ok(predict(self.connect()?, "patient").map(drop)?)
    }
}
