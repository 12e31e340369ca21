//! The installation of the extensions, their privileges, and dumps.

use std::fs;

use anyhow::{Result, ensure};

use super::fixture::{Fixture, assert_refused};

const CALL: &str = "SELECT sum(aws_sagemaker.invoke_endpoint('echo', NULL, i)::int) FROM generate_series(1, 3) i";

pub fn listing(fixture: &Fixture) -> Result<()> {
    let session = &fixture.session;
    let versions = "SELECT name, version, installed, trusted, requires FROM pg_available_extension_versions
        WHERE name IN ('aws_commons', 'aws_ml', 'plpgsql') ORDER BY name";
    assert_eq!(
        session.sql(versions)?,
        "aws_commons|1.2|t|f|\naws_ml|2.0|t|f|{aws_commons}\nplpgsql|1.0|t|t|"
    );
    assert_eq!(
        session.sql("SELECT DISTINCT probin FROM pg_proc WHERE prosrc LIKE 'borealis_aws%'")?,
        "borealis"
    );
    // Only Debian's builds have this setting.
    assert_eq!(
        session.sql("SELECT setting FROM pg_settings WHERE name = 'extension_destdir'")?,
        ""
    );
    session.sql(
        "BEGIN; CREATE EXTENSION hstore; SELECT set_config(name, '/elsewhere', false) FROM pg_settings WHERE name = 'extension_destdir';
         DROP EXTENSION aws_lambda; CREATE EXTENSION aws_lambda; ALTER EXTENSION aws_ml UPDATE; ROLLBACK",
    )?;
    Ok(())
}

pub fn privileges_and_dumps(fixture: &Fixture) -> Result<()> {
    let cluster = &fixture.cluster;
    let mut command = cluster.borealis_command(&["password", "set-master", "master", "--restricted"]);
    ensure!(
        command
            .stdin(fs::File::open(cluster.directory().join("secrets/password"))?)
            .output()?
            .status
            .success()
    );
    fixture.session.sql("CREATE DATABASE shop OWNER master")?;
    let shop = fixture.session_in("shop")?;
    shop.sql(
        "SET SESSION AUTHORIZATION master; CREATE ROLE clerk ROLE master; GRANT CREATE ON DATABASE shop TO clerk",
    )?;
    assert_refused(
        &shop,
        "SET ROLE clerk; CREATE EXTENSION aws_ml CASCADE",
        "permission denied to create extension",
    )?;

    // The scripts would prefer this function to the built-in one if they searched the extension's schema.
    shop.sql("CREATE FUNCTION format(text, regnamespace) RETURNS text RETURN 'not SQL'")?;
    let created = shop.sql("CREATE EXTENSION aws_ml CASCADE; CREATE EXTENSION aws_lambda; SHOW search_path")?;
    assert!(created.ends_with("public"), "{created}");
    assert_eq!(shop.sql(CALL)?, "6");
    let public = "SELECT string_agg(proname, ' ' ORDER BY proname) FROM pg_proc
        WHERE pronamespace::regnamespace::text LIKE 'aws%' AND has_function_privilege('public', oid, 'EXECUTE')";
    for session in [&shop, &fixture.session] {
        assert_eq!(
            session.sql(public)?,
            "create_aws_credentials create_lambda_function_arn create_s3_uri"
        );
    }
    fixture.server.take_requests();
    for statement in [
        CALL,
        "SELECT s.* FROM pg_am, aws_comprehend.detect_sentiment(amname::text, 'en') s",
        "SELECT aws_lambda.invoke('notify', '1'::json)",
    ] {
        assert_refused(
            &shop,
            &format!("SET ROLE clerk; {statement}"),
            "permission denied for function",
        )?;
    }
    assert!(fixture.server.take_requests().is_empty());

    shop.sql(&format!(
        "GRANT EXECUTE ON ALL FUNCTIONS IN SCHEMA aws_sagemaker TO clerk; CREATE VIEW total AS {CALL}"
    ))?;
    let dump = cluster.directory().join("shop.dump").display().to_string();
    cluster.client("pg_dump", &["-U", "master", "-Fc", "-f", &dump, "shop"])?;
    shop.sql("DROP EXTENSION aws_commons CASCADE; DROP FUNCTION public.format")?;
    cluster.client("pg_restore", &["-U", "master", "--exit-on-error", "-d", "shop", &dump])?;
    assert_eq!(shop.sql(&format!("TABLE total; SET ROLE clerk; {CALL}"))?, "6\n6");
    Ok(())
}
