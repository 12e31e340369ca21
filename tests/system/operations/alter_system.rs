//! `ALTER SYSTEM` refuses a value with which PostgreSQL would not start.

use anyhow::{Result, ensure};
use harness::{Cluster, Session};

#[test]
fn a_value_that_would_prevent_the_next_start_is_refused() -> Result<()> {
    let mut cluster = Cluster::up("alter-system-refused", &["ssl=on"])?;
    let session = Session::open(cluster.url())?;
    session.sql("ALTER SYSTEM SET work_mem = '5MB'")?;
    let file = cluster.directory().join("postgresql.auto.conf");
    let before = std::fs::read_to_string(&file)?;
    for (setting, reason) in [
        ("shared_preload_libraries = nowhere", "could not access file"),
        (
            "shared_preload_libraries = 'auto_explain,pg_stat_statements'",
            "could not access file",
        ),
        ("shared_preload_libraries = ''", "could not access file"),
        ("max_connections = 2", "superuser_reserved_connections"),
        ("min_wal_size = '2MB'", "min_wal_size"),
        ("shared_buffers = '7TB'", "shared memory"),
        ("ssl_cert_file = '/nowhere.crt'", "nowhere.crt"),
        ("ssl_ciphers = 'none at all'", "cipher"),
        ("unix_socket_group = 'no such group'", "does not exist"),
    ] {
        let refusal = session.refusal(&format!("ALTER SYSTEM SET {setting}"))?;
        ensure!(
            refusal.contains("would not start") && refusal.contains(reason),
            "{setting}: {refusal}"
        );
        assert_eq!(std::fs::read_to_string(&file)?, before, "{setting}");
    }

    // A key is accepted before its certificate, and broken settings can be repaired one at a time.
    let other_key = cluster.directory().join("other.key");
    std::fs::hard_link(cluster.directory().join("tls/ca.key"), &other_key)?;
    session.sql(&format!("ALTER SYSTEM SET ssl_key_file = '{}'", other_key.display()))?;
    std::fs::write(
        &file,
        before + "max_connections = 2\nshared_preload_libraries = nowhere\n",
    )?;
    session.sql("ALTER SYSTEM RESET max_connections")?;
    session.sql("ALTER SYSTEM RESET shared_preload_libraries")?;
    cluster.borealis(&["down"])?;
    cluster.start()?;
    assert_eq!(cluster.sql("SHOW work_mem")?, "5MB");
    Ok(())
}
