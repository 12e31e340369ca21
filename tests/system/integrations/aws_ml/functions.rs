//! The values, errors and interrupts of the functions.

use anyhow::Result;
use harness::wire::{Wire, query};
use harness::{ModelFault, ModelServer};

use super::fixture::{Fixture, assert_refused};

const SUM: &str = "SELECT sum(m(id)) FROM t";
const SUM_ANSWER: &str = "T, D 465, C SELECT 1, Z I";
const NOTIFY: &str = "SELECT status_code FROM aws_lambda.invoke('notify', '{}'::json)";

pub fn values(fixture: &Fixture) -> Result<()> {
    let texts = r#"unnest(ARRAY[NULL, '', '"', 'a,b', '","', E'a\r\nb\n', E'\r', ' é€😀 ', '(1,2)', 'f(x) \', '\",', 'NULL']) x"#;
    for (statement, expected) in [
        ("bool_and(aws_sagemaker.invoke_endpoint('echo', NULL, x) IS NOT DISTINCT FROM x) FROM $", "t"),
        ("bool_and(aws_sagemaker.invoke_endpoint('echo', 1, x) IS NOT DISTINCT FROM x) FROM $", "t"),
        ("bool_and((paired(1, x)).body IS NOT DISTINCT FROM x) FROM $", "t"),
        ("aws_sagemaker.invoke_endpoint('echo', NULL, ARRAY[1.5, NULL], 'a,b', NULL, date '2020-01-02')", "(1.5,,\"a,b\",,2020-01-02)"),
        ("aws_sagemaker.invoke_endpoint('echo', NULL, VARIADIC ARRAY[1, 2])::point", "(1,2)"),
        ("sentiment, confidence FROM aws_comprehend.detect_sentiment(input_text := 'good', language_code := 'en',
               max_rows_per_batch := 5)", "POSITIVE|0.75"),
        ("* FROM aws_comprehend.detect_sentiment(NULL, 'en')", "|"),
        (
            "bool_and((model_output::json ->> 'input')::json #>> '{}' IS NOT DISTINCT FROM x) FROM $, aws_bedrock.invoke_model(
               model_id := 'titan', content_type := 'application/json', accept_type := '*/*', model_input := to_json(x)::text)",
            "t",
        ),
        ("embed('four')", "{4,0.5}"),
        ("aws_commons.create_s3_uri('b', 'f', 'r'), aws_commons.create_aws_credentials('a', 's', NULL)", "(b,f,r)|(a,s,)"),
    ] {
        let statement = format!("SELECT {}", statement.replace('$', texts));
        assert_eq!(fixture.session.sql(&statement)?, expected, "{statement}");
    }
    Ok(())
}

pub fn encodings(fixture: &Fixture) -> Result<()> {
    fixture
        .session
        .sql("CREATE DATABASE latin TEMPLATE template0 ENCODING LATIN1 LOCALE 'C'")?;
    let latin = fixture.session_in("latin")?;
    latin.sql("CREATE EXTENSION aws_ml CASCADE; CREATE EXTENSION aws_lambda")?;
    fixture.server.take_requests();
    let echo =
        "SELECT r, octet_length(r) FROM unnest('{é,ß}'::text[]) x, aws_sagemaker.invoke_endpoint('echo', NULL, x) r";
    assert_eq!(latin.sql(echo)?, "é|1\nß|1");
    assert_eq!(fixture.take_inputs(), [["é", "ß"]]);
    assert_eq!(
        latin.sql("SELECT payload FROM aws_lambda.invoke('notify', '\"é\"'::jsonb)")?,
        "\"é\""
    );
    let chat = r#"SELECT aws_bedrock.invoke_model('vectors', 'application/json', 'application/json',
        '{"messages": [{"role": "user", "content": "\u20ac"}]}')"#;
    assert_refused(&latin, chat, "has no equivalent in encoding \"LATIN1\"")
}

pub fn errors_and_interrupts(fixture: &Fixture) -> Result<()> {
    let mut wire = Wire::open(fixture.cluster.url())?;
    let rejected = format!(
        "SELECT aws_sagemaker.invoke_endpoint('echo', NULL, x) FROM unnest('{{a,b,{},c}}'::text[]) x",
        ModelServer::REJECTED
    );
    for (statement, fault, expected) in [
        (rejected.as_str(), None, "D a, D b, E 22023"),
        (
            "SELECT aws_sagemaker.invoke_endpoint('unknown', NULL, id) FROM t",
            None,
            "E 42704",
        ),
        (
            "SELECT aws_sagemaker.invoke_endpoint(NULL, NULL, id) FROM t",
            None,
            "E 22004",
        ),
        ("SELECT m(id, 0) FROM t", None, "E 22023"),
        ("SELECT m(1 / n) FROM t", None, "E 22012"),
        (SUM, Some(ModelFault::TooFewRows), "E 38000"),
        (SUM, Some(ModelFault::Status(403)), "E 42501"),
        (NOTIFY, Some(ModelFault::Status(429)), "E 53400"),
        (NOTIFY, Some(ModelFault::Disconnect), "E 39000"),
    ] {
        fixture.server.take_requests();
        fixture.server.set_fault(fault);
        assert_eq!(wire.sql(statement)?, format!("T, {expected}, Z I"), "{statement}");
        assert!(statement != NOTIFY || fixture.server.take_requests().len() == 1);
        fixture.server.set_fault(None);
        assert_eq!(wire.sql(SUM)?, SUM_ANSWER);
    }
    fixture.server.set_fault(Some(ModelFault::Hang));
    for statement in [SUM, NOTIFY] {
        wire.send(&query(statement))?;
        fixture.wait_until_hanging(1)?;
        wire.cancel()?;
        assert_eq!(wire.answer()?, "T, E 57014, Z I");
        fixture.wait_until_hanging(0)?;
    }
    assert_refused(
        &fixture.session,
        &format!("SET statement_timeout = 500; {SUM}"),
        "statement timeout",
    )?;
    fixture.server.set_fault(None);
    assert_eq!(wire.sql(SUM)?, SUM_ANSWER);
    fixture.wait_until_hanging(0)
}

pub fn lambda_forms(fixture: &Fixture) -> Result<()> {
    let arn = "aws_commons.create_lambda_function_arn";
    for json in ["json", "jsonb"] {
        for (arguments, expected) in [
            ("'notify', $".to_owned(), "200|[1]|$LATEST|"),
            ("'notify', $, 'eu-west-1', 'Event'".to_owned(), "202|||"),
            (
                "function_name := 'notify', payload := $, invocation_type := 'DryRun'".to_owned(),
                "204|||",
            ),
            (
                format!("{arn}('arn:aws:lambda:eu-west-1:123456789012:function:notify'), $, 'Event'"),
                "202|||",
            ),
            (
                "'notify', $, log_type := 'Tail', context := '{}', qualifier := 'live'".to_owned(),
                "200|[1]|$LATEST|bG9n",
            ),
            (
                format!("{arn}('notify', 'eu-west-1'), $, 'RequestResponse', 'Tail', '{{}}', 'live'"),
                "200|[1]|$LATEST|bG9n",
            ),
        ] {
            fixture.server.take_requests();
            let arguments = arguments.replace('$', &format!("'[1]'::{json}"));
            assert_eq!(
                fixture
                    .session
                    .sql(&format!("SELECT * FROM aws_lambda.invoke({arguments})"))?,
                expected
            );
            let (requests, is_qualified) = (fixture.server.take_requests(), arguments.contains("live"));
            assert_eq!(requests.len(), 1);
            assert_eq!(requests[0].path().ends_with("?Qualifier=live"), is_qualified);
            assert_eq!(
                requests[0].header("x-amz-client-context"),
                is_qualified.then_some("e30=")
            );
        }
    }
    let beside_batch = "SELECT aws_lambda.invoke('notify', to_json(m(id))) FROM t LIMIT 3";
    assert_eq!(fixture.sizes_of(beside_batch)?, [3, 1, 1, 1]);
    assert_refused(
        &fixture.session,
        &format!("SELECT aws_lambda.invoke({arn}('notify', 'us-east-2'), '1'::json)"),
        "us-east-2",
    )?;
    assert_refused(
        &fixture.session,
        r#"SELECT aws_lambda.invoke('notify', '{"errorMessage": "no stock"}'::json)"#,
        "no stock",
    )
}

/// The sessions survive, so no call has pinned them. An interrupted Lambda call is neither repeated nor reported as retryable.
pub fn readers_and_failover(fixture: &Fixture) -> Result<()> {
    let Fixture { cluster, server, .. } = fixture;
    let reader = cluster.caught_up(&cluster.readers()?[0])?;
    server.take_requests();
    assert_eq!(
        reader.sql(&format!("SELECT pg_is_in_recovery(); {SUM}; {NOTIFY}"))?,
        "t\n465\n200"
    );
    assert_eq!(server.take_requests().len(), 2);
    assert_eq!(
        reader.sql("SELECT installed_version FROM pg_available_extensions WHERE name = 'aws_ml'")?,
        "2.0"
    );

    // The planner calls this one, before the point at which other statements stop being repeatable.
    fixture.session.sql(&format!("CREATE FUNCTION early() RETURNS int LANGUAGE plpgsql IMMUTABLE AS $$
        BEGIN RETURN (aws_lambda.invoke('notify', '1'::json)).status_code; END $$; PREPARE total AS {SUM}; EXECUTE total"))?;
    server.set_fault(Some(ModelFault::Hang));
    let mut interrupted = Vec::new();
    for (statement, expected) in [
        (NOTIFY, "E 40003, Z I"),
        (&format!("BEGIN; {NOTIFY}"), "E 40003, Z E"),
        ("SELECT early()", "E 40003, Z I"),
        (SUM, "E 40001, Z I"),
    ] {
        let mut wire = Wire::open(cluster.url())?;
        wire.send(&query(statement))?;
        interrupted.push((wire, expected));
    }
    fixture.wait_until_hanging(interrupted.len())?;
    server.set_fault(None);
    server.take_requests();
    cluster.kill_writer()?;
    for (mut wire, expected) in interrupted {
        let answer = wire.answer()?;
        assert!(answer.ends_with(expected), "{answer}");
    }
    assert!(server.take_requests().is_empty());
    assert_eq!(fixture.sizes_of("EXECUTE total")?, [30]);
    fixture
        .session
        .sql("DROP EXTENSION aws_lambda; CREATE EXTENSION aws_lambda")
        .map(drop)
}
