//! `borealis model pull`, and real models through SQL. Only the long tests download anything.

use anyhow::Result;
use harness::models::{ChatServer, EMBEDDING, ReferenceRun};
use harness::{Cluster, ModelFault, ModelServer, SOON, Session};
use serde_json::Value;

const AWKWARD_TEXTS: &[&str] = &[
    "",
    " \t\r\n",
    "The parcel came early and the lamp is lovely.",
    "It's \"fine\", isn't it?\r\nC:\\temp\\a_b.txt costs $1,234.50 (50% off) <b>&amp;</b> ##ing",
    "\u{feff}Café cafe\u{301} STRAẞE İstanbul ΟΔΥΣΣΕΥΣ Ærø Łódź ﬁne ＡＢＣ ½ x² Ångström",
    "soft\u{ad}hyphen zero\u{200b}width no\u{a0}break a\u{b}b c\u{85}d e\u{2028}f \u{fffd}\u{e000}\u{7f} \u{202e}bidi",
    "“Curly” ‘quotes’ — dashes… ¿Qué? «oui» ™ © € ≠",
    "great👍 👨‍👩‍👧 🇩🇪 ❤️ 𝐛𝐨𝐥𝐝",
    "这个灯很好。東京タワーがすごい 한국어 𠀀",
    "مَرْحَبًا שָׁלוֹם नमस्ते สวัสดี Привет, ёж",
    "[CLS] a[SEP]b [mask] [[MASK]] [UNK][PAD]",
];
/// Words and texts beyond the limits, texts that share a run, and random characters of alphabets and symbols.
const GENERATED_TEXTS: &str = "
    INSERT INTO texts (body) VALUES (repeat('a', 100)), (repeat('a', 101)), (repeat('An unbelievably long review. ', 20000));
    INSERT INTO texts (body) SELECT repeat('word ', n) || 'unbelievably' FROM generate_series(250, 255) n;
    INSERT INTO texts (body) SELECT 'I ordered ' || n || ' lamps' FROM generate_series(1, 100) n;
    SELECT setseed(0.5);
    INSERT INTO texts (body)
    SELECT string_agg(chr(1 + (ARRAY[0, 0, 7680, 12288])[1 + n % 4] + (random() ^ 2 * 1300)::int), CASE WHEN random() < 0.5 THEN ' ' END)
    FROM generate_series(0, 3999) n GROUP BY n % 200";
/// The confidences are those of PyTorch with Hugging Face's transformers, on the publisher's files.
const REVIEWS: &str = "
    CREATE TABLE texts (id, language, body, expected, probability) AS VALUES
    (1, 'en', 'The parcel came early and the lamp is lovely.', 'POSITIVE', 0.92297),
    (2, 'en', 'The battery died after two days, what a waste.', 'NEGATIVE', 0.98763),
    (3, 'en', 'It is okay, nothing special.', 'NEUTRAL', 0.83723),
    (4, 'en', 'The shop opens at nine.', 'NEUTRAL', 0.23932),
    (5, 'de', 'Die Tür klemmt, völlig unbrauchbar.', 'NEGATIVE', 0.98677),
    (6, 'fr', 'Très bon café, je le recommande.', 'POSITIVE', 0.96965),
    (7, 'es', 'Llegó roto y nadie responde.', 'NEGATIVE', 0.98761),
    (8, 'it', 'Qualità nella media.', 'NEUTRAL', 0.85432),
    (9, 'nl', 'Uitstekende fiets!', 'POSITIVE', 0.94387)";

fn with_model(model: &str) -> Result<(Cluster, Session)> {
    let cluster = Cluster::up_without_reader(model, &[])?;
    cluster.borealis(&["model", "pull", model])?;
    let session = Session::open(cluster.url())?;
    session.sql("CREATE EXTENSION aws_ml CASCADE")?;
    Ok((cluster, session))
}

/// The values of an expression, which must be exactly the same in batches and row by row.
fn values(session: &Session, expression: &str) -> Result<Vec<String>> {
    let query =
        |batches| format!("SET apg_enable_function_migration = {batches}; SELECT {expression} FROM texts ORDER BY id");
    let (single, batched) = (session.rows(&query("off"), "")?, session.rows(&query("on"), "")?);
    assert!(single == batched, "a batch has changed a result");
    Ok(batched)
}

#[test]
fn a_pull_that_fails_or_is_killed_installs_nothing() -> Result<()> {
    let (mut cluster, hub) = (Cluster::up_without_reader("pull", &[])?, ModelServer::start()?);
    cluster.set_variable("HF_ENDPOINT", &hub.url());
    cluster.set_variable("NO_PROXY", "127.0.0.1");
    let refused = |options: &[&str], code: &str| -> Result<()> {
        let output = cluster.borealis_output(&[&["--json", "model", "pull"], options].concat())?;
        let text = String::from_utf8([output.stdout, output.stderr].concat())?;
        assert!(
            !output.status.success() && text.contains(&format!("\"{code}\"")),
            "{text}"
        );
        Ok(())
    };
    hub.fail_next(1, ModelFault::Hang);
    let mut pull = cluster.borealis_command(&["model", "pull", "embeddings"]).spawn()?;
    cluster.wait_for("the download has begun", SOON, |_| Ok(hub.hanging_count() == 1))?;
    refused(&["sentiment"], "busy")?;
    pull.kill().and_then(|()| pull.wait())?;

    refused(&["embeddings"], "corruption")?;
    hub.fail_next(1, ModelFault::Status(404));
    refused(&["embeddings"], "unavailable")?;
    let [missing, no_library] =
        ["missing", "cluster.json"].map(|name| cluster.directory().join(name).display().to_string());
    refused(&["embeddings", "--from", &missing], "invalid-argument")?;
    refused(&["embeddings", "--runtime", &no_library], "invalid-argument")?;
    refused(&["chat"], "invalid-argument")?;
    assert_eq!(hub.take_requests().len(), 3);
    assert_eq!(cluster.directory().join("models").read_dir()?.count(), 0);
    assert_eq!(cluster.borealis(&["--json", "model", "list"])?.trim(), "[]");
    Ok(())
}

#[test]
#[ignore = "downloads a model"]
fn embeddings_match_the_reference_run() -> Result<()> {
    let (cluster, session) = with_model("embeddings")?;
    let awkward = AWKWARD_TEXTS.join("$$), ($$");
    session.sql(&format!(
        "CREATE TABLE texts (id serial, body text); INSERT INTO texts (body) VALUES ($${awkward}$$)"
    ))?;
    session.sql(GENERATED_TEXTS)?;
    let vectors = values(&session, &format!("to_json({EMBEDDING})"))?;
    let reference = ReferenceRun::of(&cluster)?.embeddings;
    assert_eq!(vectors.len(), reference.len());
    let mut lowest = f64::MAX;
    for (index, (vector, (expected, _))) in vectors.iter().zip(&reference).enumerate() {
        let vector: Vec<f64> = serde_json::from_str(vector)?;
        let cosine: f64 = vector.iter().zip(expected).map(|(left, right)| left * right).sum();
        assert!((0.999..1.001).contains(&cosine), "text {index} has the cosine {cosine}");
        lowest = lowest.min(cosine);
    }
    println!("the lowest cosine of {} texts is {lowest}", vectors.len());
    let tokens_count = "SELECT sum((aws_bedrock.invoke_model('embeddings', 'application/json', 'application/json', \
                        json_build_object('inputText', body)::text)::json ->> 'inputTextTokenCount')::int) FROM texts";
    assert_eq!(
        session.sql(tokens_count)?.parse::<u64>()?,
        reference.iter().map(|(_, count)| count).sum::<u64>()
    );

    // A host that lacks the files says so, and takes them from another host's folder.
    let copy = cluster.directory().join("copy");
    std::fs::rename(cluster.directory().join("models"), &copy)?;
    cluster.kill_writer()?;
    let first = format!("SELECT to_json({EMBEDDING}) FROM texts WHERE id = 1");
    let session = Session::open(cluster.url())?;
    assert!(session.refusal(&first)?.contains("borealis model pull embeddings"));
    cluster.borealis(&["model", "pull", "embeddings", "--from", &copy.display().to_string()])?;
    assert_eq!(session.sql(&first)?, vectors[0]);
    Ok(())
}

#[test]
#[ignore = "downloads a model"]
fn sentiments_match_those_of_pytorch() -> Result<()> {
    let (_cluster, session) = with_model("sentiment")?;
    session.sql(REVIEWS)?;
    let wrong = "SELECT body, s.* FROM texts, aws_comprehend.detect_sentiment(body, language) s \
                 WHERE (sentiment = expected AND abs(confidence - probability) < 0.0001) IS NOT TRUE";
    assert_eq!(session.sql(wrong)?, "");
    session.sql("INSERT INTO texts SELECT n, 'en', 'It lasted ' || n || ' days' FROM generate_series(10, 30) n")?;
    session.sql("INSERT INTO texts VALUES (31, 'en', ''), (32, 'en', repeat('It broke at once. ', 1000))")?;
    values(&session, "aws_comprehend.detect_sentiment(body, language)")?;
    let refusal = session.refusal("SELECT aws_comprehend.detect_sentiment('良い', 'ja')")?;
    assert!(refusal.contains("de, en, es, fr, it, nl"), "{refusal}");
    Ok(())
}

#[test]
#[ignore = "downloads a model"]
fn llama_cpp_generates_text_for_sql() -> Result<()> {
    if !ChatServer::is_installed() {
        test_support::skip("llama-server is not installed");
        return Ok(());
    }
    let cluster = Cluster::up_without_reader("chat", &[])?;
    let server = ChatServer::start(&cluster)?;
    cluster.borealis(&[
        "model",
        "add",
        "chat",
        "--protocol",
        "openai",
        "--url",
        &server.url(),
        "--timeout",
        "5m",
    ])?;
    cluster.sql("CREATE EXTENSION aws_ml CASCADE")?;
    let titan = r#"{"inputText": "What is the capital of France?", "textGenerationConfig": {"maxTokenCount": 10, "temperature": 0}}"#;
    let openai = r#"{"messages": [{"role": "user", "content": "What is the capital of Italy?"}], "max_tokens": 10, "temperature": 0}"#;
    for (body, field, city) in [
        (titan, "/results/0/outputText", "Paris"),
        (openai, "/choices/0/message/content", "Rome"),
    ] {
        let call = format!("SELECT aws_bedrock.invoke_model('chat', 'application/json', 'application/json', '{body}')");
        let response: Value = serde_json::from_str(&cluster.sql(&call)?)?;
        let text = response.pointer(field).and_then(Value::as_str).unwrap_or_default();
        assert!(text.contains(city), "{response}");
        println!("{text}");
    }
    Ok(())
}
