//! An unnamed statement that has moved to another backend behaves like one that stayed.

use anyhow::Result;
use harness::Cluster;
use harness::wire::{Wire, execute, message, parse};
use serde_json::json;

use crate::pooling::shared_backends::value;

#[test]
fn an_unnamed_statement_keeps_its_described_types_and_is_analysed_only_when_it_is_used() -> Result<()> {
    let cluster = Cluster::up("unnamed", &["shared_buffers=16MB"])?;
    cluster.configure_proxy(json!({ "moves_always": true }))?;
    let (mut wire, mut admin) = (Wire::open(cluster.url())?, Wire::open(cluster.url())?);
    let describe = || message(b'D', b"S\0");
    let binary_1000 = [
        &b"\0\0\0\x01\0\x01\0\x01\0\0\0\x08"[..],
        &1000_i64.to_be_bytes(),
        b"\0\0",
    ]
    .concat();
    // The last one does not fit on the slate, and pins its session.
    for padding in [0, 100_000, 9 << 20].map(|bytes| " ".repeat(bytes)) {
        admin.sql("DROP TABLE IF EXISTS t; CREATE TABLE t (n bigint)")?;
        let insert = parse("", &format!("INSERT INTO t{padding} VALUES ($1)"));
        assert_eq!(wire.ask(&[insert, describe()])?, "1, t, n, Z I");
        admin.sql("ALTER TABLE t ALTER n TYPE float8")?;
        assert_eq!(wire.ask(&[describe()])?, "t, n, Z I");
        assert_eq!(
            wire.ask(&[message(b'B', &binary_1000), message(b'E', &[0; 5])])?,
            "2, C INSERT 0 1, Z I"
        );
        assert_eq!(value(&mut admin, "TABLE t")?, "1000");

        assert_eq!(
            wire.ask(&[parse("", &format!("TABLE{padding} t")), describe()])?,
            "1, t, T, Z I"
        );
        admin.sql("ALTER TABLE t ADD m int")?;
        assert_eq!(wire.ask(&[execute("")])?, "E 0A000, Z I");
    }
    for (text, answer) in [
        ("", "2, I, Z I"),
        ("SHOW array_nulls", "2, D on, C SHOW, Z I"),
        // The parser's notice about the long name is not repeated.
        (&format!("SELECT 1 AS {}", "x".repeat(70)), "2, D 1, C SELECT 1, Z I"),
    ] {
        wire.ask(&[parse("", text)])?;
        assert_eq!(wire.ask(&[execute("")])?, answer);
        assert_eq!(admin.ask(&[execute("")])?, "E 26000, Z I");
    }

    wire.ask(&[parse("one", "SELECT 1"), parse("", "SELECT n FROM t")])?;
    cluster.replace_writer(&["failover"])?;
    assert_eq!(admin.sql("BEGIN; LOCK t")?, "C BEGIN, C LOCK TABLE, Z T");
    assert_eq!(wire.ask(&[execute("one")])?, "2, D 1, C SELECT 1, Z I");
    admin.sql("COMMIT")?;
    assert_eq!(wire.ask(&[execute("gone"), execute("")])?, "E 26000, Z I");
    assert_eq!(wire.ask(&[execute("")])?, "2, D 1000, C SELECT 1, Z I");
    Ok(())
}
