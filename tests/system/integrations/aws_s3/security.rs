//! Privileges, the limits of the arguments, and credentials in logs.

use std::process::Command;

use anyhow::Result;
use harness::SOON;
use harness::bucket::SECRET;

use super::site::{CSV, Site, export, import};
use crate::query::server::has_library;

pub fn the_checks_of_copy_apply(site: &Site) -> Result<()> {
    let [load, unload] = [import("t", "", CSV, "two"), export("TABLE t", "", "visible")]
        .map(|call| format!("SET LOCAL ROLE app; {call}"));
    let public = "SELECT count(*) FROM pg_proc WHERE pronamespace = 'aws_s3'::regnamespace AND has_function_privilege('public', oid, 'EXECUTE')";
    assert_eq!(site.sql(public)?, "0");
    site.sql("CREATE ROLE app")?;
    site.refuses(&load, "permission denied for function")?;
    site.sql("GRANT EXECUTE ON ALL FUNCTIONS IN SCHEMA aws_s3 TO app; GRANT INSERT (id), SELECT (id) ON t TO app")?;
    site.refuses(&load, "permission denied for table t")?;
    site.refuses(&unload, "permission denied for table t")?;
    site.sql("GRANT INSERT (name), SELECT (name) ON t TO app")?;
    site.refuses(&format!("SET TRANSACTION READ ONLY; {load}"), "25006")?;
    site.sql(&load)?;
    site.sql("ALTER TABLE t ENABLE ROW LEVEL SECURITY; CREATE POLICY second ON t USING (id = 2)")?;
    site.refuses(&load, "row-level security")?;
    site.sql(&unload)?;
    assert_eq!(site.get("visible")?.as_deref(), Some("2\tb\n"));
    site.take_rows().map(drop)
}

pub fn arguments_stay_in_their_place(site: &Site) -> Result<()> {
    for call in [
        import("t FROM '/dev/null' --", "", "", "two"),
        import("t FROM PROGRAM 'true' /*", "", "*/", "two"),
        import("t", "id) FROM STDIN; DROP TABLE t; COPY t (id", "", "two"),
        import("t", "", "csv; DROP TABLE t", "two"),
        import("(SELECT 1)", "", "", "two"),
        export("SELECT 1) TO PROGRAM 'true' /*", "*/ (header", "no"),
        export("SELECT 1; DROP TABLE t", "", "no"),
        export("DROP TABLE t", "", "no"),
        export("SELECT 1", "header); DROP TABLE t; SELECT (1", "no"),
    ] {
        site.refuses(&call, "42601")?;
    }
    site.refuses(&export("SELECT 1", "", "../outside"), "file_path is not valid")?;
    site.refuses(&export("SELECT 1", "", "locked/a"), "only for imports")?;
    site.refuses(
        &import("t", "", CSV, "two").replace("sql/", "sql2/"),
        "no registered bucket",
    )
}

pub fn no_log_has_a_credential(site: &Site) -> Result<()> {
    let call =
        |credentials: &str| format!("aws_s3.table_import_from_s3('t', '', 'csv', '(backups,sql/two,)', {credentials})");
    let literal = call("'(hushkey,hushvalue,)'");
    site.sql(&format!("PREPARE indirect AS SELECT {}", call("$1")))?;
    site.refuses("EXECUTE indirect('(hushkey,hushvalue,)')", "403")?;
    site.sql("SET log_statement = 'all'; SET log_min_duration_statement = 0; SET pgaudit.log = 'all'")?;
    site.sql("SELECT aws_commons.create_aws_credentials('hushkey', 'hushvalue', 'hushtoken')")?;
    site.refuses(&format!("SELECT {literal}"), "403")?;
    site.refuses(&format!("DO $$ BEGIN PERFORM {literal}; END $$"), "hushvalue")?;
    site.refuses(
        &format!("SELECT {}", call("'(hushkey,hushvalue)'")),
        "malformed record literal: \"(hushkey",
    )?;
    site.refuses(&format!("SELECT {}", call("'hushkey, 'hushvalue'")), "42601")?;
    site.sql("SET pgaudit.log = 'write'")?;
    site.sql(&import("public.t", "", CSV, "two"))?;
    let search = |pattern: &str, folder: &str| -> Result<String> {
        let mut grep = Command::new("grep");
        let found = grep
            .args(["-raF", pattern])
            .arg(site.cluster.directory().join(folder))
            .output()?;
        Ok(String::from_utf8_lossy(&found.stdout).into_owned())
    };
    for folder in ["log"].into_iter().chain(has_library("pgaudit").then_some("audit")) {
        site.cluster.wait_for("the audited import", SOON, |_| match folder {
            "log" => Ok(!search("SET pgaudit.log = 'write'", folder)?.is_empty()),
            _ => Ok(!search("COPY public.t", folder)?.is_empty()),
        })?;
        assert_ne!(search("table_import_from_s3(?)", folder)?, "");
        assert_eq!(
            search(&["hushkey", "hushvalue", "hushtoken", SECRET].join("\n"), folder)?,
            ""
        );
    }
    Ok(())
}
