//! The functions that call models and Lambda, against a server on loopback that returns its input.

use anyhow::Result;
use harness::{Cluster, ModelFault, ModelServer, SOON};
use mariadb_tests::{Address, Session, up};

use crate::error_of;

const SCHEMA: &str = "
    CREATE DATABASE d CHARACTER SET utf8mb4; USE d;
    CREATE TABLE t (id int PRIMARY KEY, body text CHARACTER SET latin1);
    INSERT INTO t VALUES (1, 'good café'), (2, 'bad, \"very\"\\nbad'), (3, NULL), (4, 'POSITIVE');
    CREATE TABLE orders (id int PRIMARY KEY, reply text);
    CREATE TRIGGER announce BEFORE INSERT ON orders FOR EACH ROW SET NEW.reply = lambda_sync('f', JSON_ARRAY(NEW.id));
    CREATE FUNCTION score(x double) RETURNS double NO SQL RETURN aws_sagemaker_invoke_endpoint('echo', x);
    CREATE VIEW moods AS SELECT id, aws_comprehend_detect_sentiment(body, 'en') mood FROM t;
    CREATE USER app IDENTIFIED BY 'secret'; GRANT ALL ON d.* TO app";

/// Statements, their rows, and the number of requests that they cause.
const RESULTS: &[(&str, &str, usize)] = &[
    (
        "SELECT mood FROM moods ORDER BY id",
        "POSITIVE\nNEGATIVE\nNULL\nNEUTRAL",
        3,
    ),
    (
        "SELECT aws_comprehend_detect_sentiment_confidence('good', 'en', 25)",
        "0.75",
        1,
    ),
    (
        "SELECT body = aws_comprehend_detect_sentiment('good', 'en') FROM t WHERE id = 4",
        "1",
        1,
    ),
    (
        "SELECT SUM(body <=> aws_sagemaker_invoke_endpoint('echo', body)) FROM t",
        "4",
        4,
    ),
    (
        "SELECT aws_sagemaker_invoke_endpoint('echo', 1.50, NULL, '', DATE '2020-02-03')",
        "1.50,,\"\",2020-02-03",
        1,
    ),
    (
        "SELECT UPPER(aws_sagemaker_invoke_endpoint('echo', CONVERT('é🙂' USING utf16)))",
        "É🙂",
        1,
    ),
    ("SELECT score(0.25) * 2", "0.5", 1),
    (
        "SELECT JSON_VALUE(aws_bedrock_invoke_model('titan', '{\"inputText\": \"abc\"}'), '$.embedding[0]')",
        "3",
        1,
    ),
    ("SELECT aws_bedrock_invoke_model('titan', NULL)", "NULL", 0),
    (
        "SELECT lambda_async('arn:aws:lambda:us-east-1:123456789012:function:f', '{}')",
        "NULL",
        1,
    ),
    ("SELECT COUNT(*) FROM t WHERE lambda_sync('f', '1') = 1", "4", 4),
    (
        "SELECT a, a FROM (SELECT lambda_sync('f', id) a FROM t WHERE id = 2) x",
        "2\t2",
        1,
    ),
    (
        "PREPARE p FROM 'SELECT lambda_sync(''f'', ?)'; EXECUTE p USING 1; EXECUTE p USING 2",
        "1\n2",
        2,
    ),
    (
        "SELECT COUNT(*) FROM t LEFT JOIN t u ON u.id = -t.id WHERE aws_sagemaker_invoke_endpoint('echo', u.id, 1) = ',1'",
        "4",
        4,
    ),
    (
        "CREATE TABLE big AS SELECT lambda_sync('f', JSON_QUOTE(REPEAT('é', 99998))) r; SELECT CHAR_LENGTH(r) FROM big",
        "100000",
        1,
    ),
];

/// Statements that send nothing, and their errors.
const REFUSALS: &[(&str, u16)] = &[
    ("SELECT lambda_sync()", 1210),
    ("SELECT lambda_sync('f', NULL), lambda_sync('f', '{}')", 1210),
    ("SELECT aws_sagemaker_invoke_endpoint('echo', x'ff')", 1210),
    ("SELECT aws_comprehend_detect_sentiment('good', 'en', 0)", 1210),
    ("SELECT lambda_sync('f', (1, 2))", 1241),
    ("SELECT lambda_sync('f', JSON_ARRAY((SELECT id FROM t)))", 1242),
    ("SELECT lambda_sync('unknown', '{}')", 1431),
    ("CREATE TABLE g (a int, b text AS (lambda_sync('f', a)))", 1901),
    (
        "SET binlog_format = STATEMENT; INSERT INTO orders (id) VALUES (9)",
        1235,
    ),
];

fn run(account: &Address, statements: &str) -> Result<String> {
    account.sql(&format!("SET NAMES utf8mb4; USE d; {statements}"))
}

#[track_caller]
fn assert_error(result: Result<String>, code: u16) {
    let error = error_of(result);
    assert!(error.contains(&format!("ERROR {code} ")), "expected {code}: {error}");
}

#[test]
fn sql_calls_models_and_lambda_functions() -> Result<()> {
    let (cluster, server) = (up("functions", &["log_bin=bin"], &[])?, ModelServer::start()?);
    for (name, protocol) in [("sentiment", "comprehend"), ("echo", "sagemaker"), ("titan", "bedrock")] {
        cluster.borealis(&["model", "add", name, "--protocol", protocol, "--url", &server.url()])?;
    }
    cluster.borealis(&["function", "add", "f", "--url", &server.url()])?;
    let admin = Address::of(cluster.url())?;
    admin.sql(&format!("SET NAMES utf8mb4; {SCHEMA}"))?;

    for (statements, rows, requests_count) in RESULTS {
        assert_eq!(run(&admin, statements)?, *rows, "{statements}");
        assert_eq!(server.take_requests().len(), *requests_count, "{statements}");
    }
    for (statements, code) in REFUSALS {
        assert_error(run(&admin, statements), *code);
    }
    run(
        &admin,
        "EXPLAIN SELECT * FROM t WHERE id = lambda_sync('f', '1') AND id = (SELECT lambda_sync('f', id) FROM t LIMIT 1)",
    )?;
    assert!(server.take_requests().is_empty());

    an_account_needs_the_role(&admin)?;
    a_failed_call_fails_its_statement(&cluster, &admin, &server)?;
    the_binlog_has_rows(&admin)?;
    a_crash_during_a_lambda_call_is_not_retryable(&cluster, &admin, &server)
}

fn a_crash_during_a_lambda_call_is_not_retryable(
    cluster: &Cluster,
    admin: &Address,
    server: &ModelServer,
) -> Result<()> {
    cluster.wait_for("the earlier calls to end", SOON, |_| Ok(server.hanging_count() == 0))?;
    server.set_fault(Some(ModelFault::Hang));
    let mut session = Session::open(admin)?;
    session.send("SELECT lambda_sync('f', '1')")?;
    cluster.wait_for("the call to arrive", SOON, |_| Ok(server.hanging_count() == 1))?;
    cluster.borealis(&["kill", "writer"])?;
    assert_error(session.answer(), 1180);
    Ok(())
}

fn an_account_needs_the_role(admin: &Address) -> Result<()> {
    let app = Address {
        port: admin.port,
        user: "app".to_owned(),
        password: "secret".to_owned(),
    };
    let call = "SELECT lambda_sync('f', '1')";
    assert_error(run(&app, call), 1227);
    assert_eq!(run(&app, "SELECT score(2)")?, "2");
    admin.sql("CREATE ROLE AWS_LAMBDA_ACCESS, team; GRANT AWS_LAMBDA_ACCESS TO team; GRANT team TO app")?;
    let mut session = Session::open(&app)?;
    assert_eq!(session.sql(call)?, "1");
    assert_error(run(&app, "SELECT * FROM moods"), 1227);
    admin.sql("REVOKE team FROM app")?;
    assert_error(session.sql(call), 1227);
    Ok(())
}

fn a_failed_call_fails_its_statement(cluster: &Cluster, admin: &Address, server: &ModelServer) -> Result<()> {
    let insert = "INSERT INTO d.orders (id) VALUES (1), (2)";
    server.take_requests();
    for (fault, code) in [(ModelFault::Disconnect, 1429), (ModelFault::TooManyBytes, 1430)] {
        server.fail_next(1, fault);
        assert_error(admin.sql(insert), code);
        assert_eq!(server.take_requests().len(), 1);
    }
    server.set_fault(Some(ModelFault::Hang));
    let mut session = Session::open(admin)?;
    let id = session.sql("SELECT CONNECTION_ID()")?;
    session.send(insert)?;
    cluster.wait_for("the call has arrived", SOON, |_| Ok(server.hanging_count() == 1))?;
    admin.sql(&format!("KILL QUERY {id}"))?;
    assert_error(session.answer(), 1317);
    assert_error(
        admin.sql("SET max_statement_time = 0.2; SELECT lambda_sync('f', '1')"),
        1969,
    );
    server.set_fault(None);
    assert_eq!(admin.sql("SELECT COUNT(*) FROM d.orders")?, "0");
    Ok(())
}

fn the_binlog_has_rows(admin: &Address) -> Result<()> {
    let events = run(
        admin,
        "RESET MASTER; SET binlog_format = MIXED; INSERT INTO orders (id) VALUES (1); SHOW BINLOG EVENTS",
    )?;
    assert!(events.contains("Write_rows"), "{events}");
    Ok(())
}
