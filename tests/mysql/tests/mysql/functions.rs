//! The functions that call models and Lambda, against a server on loopback that returns its input.

use anyhow::Result;
use harness::{Cluster, ModelFault, ModelServer, SOON};
use mariadb_tests::{Address, Connection};

use crate::sql;

const SCHEMA: &str = "CREATE DATABASE d; USE d; CREATE TABLE t (id INT PRIMARY KEY, body TEXT CHARACTER SET latin1);
    INSERT t VALUES (1, 'good café'), (2, 'bad, \"very\"\\nbad'), (3, NULL); CREATE TABLE orders (id INT PRIMARY KEY, reply TEXT);
    CREATE TRIGGER announce BEFORE INSERT ON orders FOR EACH ROW SET NEW.reply = lambda_sync('f', JSON_ARRAY(NEW.id));
    CREATE USER app IDENTIFIED BY 'secret'; GRANT ALL ON d.* TO app";
/// Statements, their rows or errors, and the number of requests that they cause.
const RESULTS: [(&str, Result<&str, u16>, usize); 14] = [
    (
        "SELECT aws_comprehend_detect_sentiment(body, 'en') FROM t ORDER BY id",
        Ok("POSITIVE NEGATIVE NULL"),
        2,
    ),
    (
        "SELECT aws_comprehend_detect_sentiment_confidence('good', 'en', 25)",
        Ok("0.75"),
        1,
    ),
    (
        "SELECT SUM(body <=> aws_sagemaker_invoke_endpoint('echo', body)) FROM t",
        Ok("3"),
        3,
    ),
    (
        "SELECT aws_sagemaker_invoke_endpoint('echo', 1.50, NULL, '', DATE '2020-02-03')",
        Ok("1.50,,\"\",2020-02-03"),
        1,
    ),
    (
        "SELECT UPPER(aws_sagemaker_invoke_endpoint('echo', CONVERT('é🙂' USING utf16)))",
        Ok("É🙂"),
        1,
    ),
    (
        "SELECT JSON_VALUE(aws_bedrock_invoke_model('titan', '{\"inputText\": \"abc\"}'), '$.embedding[0]')",
        Ok("3"),
        1,
    ),
    ("SELECT lambda_async('f', '{}')", Ok("NULL"), 1),
    ("SELECT COUNT(*) FROM t WHERE lambda_sync('f', '1') = 1", Ok("3"), 3),
    (
        "SELECT /*+ NO_MERGE(x) */ a, a FROM (SELECT lambda_sync('f', id) a FROM t WHERE id = 2) x",
        Ok("2\t2"),
        1,
    ),
    (
        "SELECT CHAR_LENGTH(lambda_sync('f', JSON_QUOTE(REPEAT('é', 99998))))",
        Ok("100000"),
        1,
    ),
    ("SELECT lambda_sync()", Err(1123), 0),
    ("SELECT lambda_sync('f', NULL), lambda_sync('f', '{}')", Err(1210), 0),
    ("SELECT lambda_sync('unknown', '{}')", Err(1431), 0),
    ("CREATE TABLE g (a INT, b TEXT AS (lambda_sync('f', a)))", Err(3763), 0),
];

pub(crate) fn call(cluster: &Cluster) -> Result<()> {
    let (server, admin) = (ModelServer::start()?, Address::of(cluster.url())?);
    for (name, protocol) in [("sentiment", "comprehend"), ("echo", "sagemaker"), ("titan", "bedrock")] {
        cluster.borealis(&["model", "add", name, "--protocol", protocol, "--url", &server.url()])?;
    }
    cluster.borealis(&["function", "add", "f", "--url", &server.url()])?;
    sql(cluster.url(), SCHEMA)?;
    let mut session = Connection::open(&admin)?;
    session.rows("USE d")?;
    for (statement, expected, requests_count) in RESULTS {
        let found = session.attempt(statement)?.map(|rows| rows.join(" "));
        assert_eq!(
            (found, server.take_requests().len()),
            (expected.map(str::to_owned), requests_count),
            "{statement}"
        );
    }

    let app = Address {
        user: "app".to_owned(),
        password: "secret".to_owned(),
        ..admin
    };
    let call = || Connection::open(&app)?.attempt("SELECT lambda_sync('f', '1')");
    assert_eq!(call()?, Err(1227));
    sql(
        cluster.url(),
        "CREATE ROLE AWS_LAMBDA_ACCESS; GRANT AWS_LAMBDA_ACCESS TO app; SET DEFAULT ROLE ALL TO app",
    )?;
    assert_eq!(call()?, Ok(vec!["1".to_owned()]));

    server.fail_next(1, ModelFault::Disconnect);
    assert_eq!(session.attempt("INSERT orders (id) VALUES (1), (2)")?, Err(1429));
    assert_eq!(session.rows("SELECT COUNT(*) FROM orders")?, ["0"]);
    // The client must not be invited to repeat a call that may have had its effect.
    server.set_fault(Some(ModelFault::Hang));
    let calling = std::thread::spawn(move || session.attempt("SELECT lambda_sync('f', '1')"));
    cluster.wait_for("the call to arrive", SOON, |_| Ok(server.hanging_count() == 1))?;
    cluster.borealis(&["kill", "writer"])?;
    assert_eq!(calling.join().expect("the client does not panic")?, Err(1180));
    Ok(())
}
