//! The forms of an import, and the files that it reads.

use std::io::Read;

use anyhow::Result;
use harness::bucket::{KEY, SECRET};
use harness::{Major, postgresql_major};

use super::site::{CSV, Site, import};

fn gzip(content: &[u8]) -> Result<Vec<u8>> {
    let mut packed = Vec::new();
    flate2::read::GzEncoder::new(content, flate2::Compression::fast()).read_to_end(&mut packed)?;
    Ok(packed)
}

fn utf16(text: &str) -> Vec<u8> {
    format!("\u{feff}{text}")
        .encode_utf16()
        .flat_map(u16::to_le_bytes)
        .collect()
}

pub fn every_overload_works(site: &Site) -> Result<()> {
    site.put("locked/two", b"1,a\n2,b\n")?;
    site.refuses(&import("t", "", CSV, "locked/two"), "403")?;
    let uri = "s3_info => aws_commons.create_s3_uri('backups', 'FILE', 'us-east-1')";
    let fields = "bucket => 'backups', file_path => 'FILE', region => 'us-east-1'";
    for (file, arguments) in [
        ("sql/two", uri.to_owned()),
        ("/sql/two", fields.to_owned()),
        (
            "sql/locked/two",
            format!("{uri}, credentials => aws_commons.create_aws_credentials('{KEY}', '{SECRET}', '')"),
        ),
        (
            "sql/locked/two",
            format!("{fields}, access_key => '{KEY}', secret_key => '{SECRET}'"),
        ),
    ] {
        let arguments = arguments.replace("FILE", file);
        let call = format!(
            "SELECT aws_s3.table_import_from_s3(table_name => 't', column_list => '', options => 'csv', {arguments})"
        );
        assert_eq!(
            site.sql(&call)?,
            format!("2 rows imported into relation \"t\" from file {file} of 8 bytes")
        );
        assert_eq!(site.take_rows()?, "1|a\n2|b");
    }
    site.sql(&import("public.\"t\"", "id, name", "DELIMITER ',' WHERE 1 < id", "two"))?;
    assert_eq!(site.take_rows()?, "2|b");
    site.put("empty", b"")?;
    assert!(site.sql(&import("t", "", CSV, "empty"))?.starts_with("0 rows"));
    site.refuses(
        "SELECT aws_s3.table_import_from_s3('t', '', '', NULL)",
        "bucket must not be null",
    )?;
    site.refuses(&import("t", "", CSV, "missing"), "404 NoSuchKey")
}

pub fn files_are_read_as_people_save_them(site: &Site) -> Result<()> {
    let (text, header) = ("id,name\r\n1,Zoë\r\n2,\"\\.\"\r\n", "(format csv, header match)");
    for (content, options) in [
        (text.into(), header),
        (text.trim_end().into(), header),
        (format!("\u{feff}{text}").into(), header),
        (utf16(text), header),
        ([gzip(&utf16(text)[..21])?, gzip(&utf16(text)[21..])?].concat(), header),
        (b"1\tZo\xeb\n2\t\\\\.\n\\.\n".into(), "encoding 'WIN1252'"),
    ] {
        site.put("saved", &content)?;
        site.sql(&import("t", "", options, "saved"))?;
        assert_eq!(site.take_rows()?, "1|Zoë\n2|\\.");
    }
    site.put("saved", &utf16("1,Zoë"))?;
    site.sql(&format!(
        "SET LOCAL client_encoding = latin1; {}",
        import("t", "", CSV, "saved")
    ))?;
    assert_eq!(site.take_rows()?, "1|Zoë");
    site.refuses(&import("t", "", "csv encoding 'latin1'", "saved"), "line 1 begins with")
}

pub fn a_bad_file_names_its_line_and_leaves_no_row(site: &Site) -> Result<()> {
    // From 18 on it is a value.
    let marker_in_csv = match postgresql_major() < Major::V18 {
        true => "rest of the file|COPY t, line 2",
        false => "COPY t, line 2, column id",
    };
    let (packed, marked) = (gzip(b"1,a\n")?, gzip(b"1\ta\n\\.\n")?);
    for (content, options, expected) in [
        (&b"1,a\nx,b\n"[..], CSV, "COPY t, line 2, column id"),
        (b"1,a\n2,\xe9t\n", CSV, "COPY t, line 2"),
        (b"1,a\n1,b\n", CSV, "COPY t, line 2|t_pkey"),
        (b"1,a\r\n\\.\r\n2,b\r\n", CSV, marker_in_csv),
        (b"1,a\n\\.\n", CSV, marker_in_csv),
        (b"1\ta\n\\.\n2", "", "rest of the file|COPY t, line 2"),
        (&utf16("1,a\n2,b")[..15], CSV, "UTF-16 character|COPY t, line 2"),
        (&packed[..packed.len() - 1], CSV, "truncated or corrupt"),
        (&marked[..marked.len() - 1], "", "truncated or corrupt"),
    ] {
        site.put("bad", content)?;
        site.refuses(&import("t", "", options, "bad"), expected)?;
        assert_eq!(site.take_rows()?, "");
    }
    Ok(())
}

/// The trigger starts an import within the import, and catches the error of the second one.
pub fn triggers_and_constraints_apply(site: &Site) -> Result<()> {
    site.sql(&format!(
        "CREATE TABLE child (id int REFERENCES t, name text, twice int GENERATED ALWAYS AS (2 * id) STORED) PARTITION BY LIST (id);
         CREATE TABLE children PARTITION OF child DEFAULT;
         CREATE FUNCTION load_parents() RETURNS trigger LANGUAGE plpgsql AS $body$ BEGIN
           PERFORM ({}); RETURN NEW;
         EXCEPTION WHEN unique_violation THEN NEW.name = 'caught'; RETURN NEW; END $body$",
        import("t", "", CSV, "two")
    ))?;
    site.refuses(&import("child", "", CSV, "two"), "23503")?;
    site.refuses(&import("child", "", "csv WHERE twice = 2", "two"), "generated columns")?;
    site.sql("CREATE TRIGGER parents BEFORE INSERT ON child FOR EACH ROW EXECUTE FUNCTION load_parents()")?;
    site.sql(&import("child", "", CSV, "two"))?;
    assert_eq!(
        site.sql("TABLE child ORDER BY id; DROP TABLE child")?,
        "1|a|2\n2|caught|4"
    );
    assert_eq!(site.take_rows()?, "1|a\n2|b");
    Ok(())
}
