//! With pooling off, no backend serves a second session, and sessions still survive a failover.

use std::collections::BTreeSet;

use anyhow::Result;
use harness::Cluster;
use harness::wire::{Wire, encrypted};
use serde_json::json;

use crate::pooling::shared_backends::value;
use crate::sessions::detached::{refusal, url_of};
use crate::sessions::kept_clients::proxy_says;

#[test]
fn every_session_has_its_own_backend_which_stays_reserved_through_a_failover() -> Result<()> {
    const PID: &str = "SELECT pg_backend_pid()";
    let cluster = Cluster::up("pooling-off", &["shared_buffers=16MB", "ssl=on"])?;
    cluster.sql("CREATE ROLE app LOGIN PASSWORD 'secret'")?;
    cluster.configure_proxy(json!({ "pooling": false, "backends_max": 2 }))?;
    proxy_says(&cluster, "proxy_connections_open", 0.0)?;
    let url = url_of(&cluster, "app", "postgres");
    let urls = [encrypted(&url, cluster.directory()), url];
    let (mut wires, mut pids) = (vec![Wire::open(&urls[0])?, Wire::open(&urls[1])?], BTreeSet::new());
    wires[0].sql("SET work_mem = '7MB'")?;
    for fails_over in [false, true] {
        if fails_over {
            cluster.replace_writer(&["failover"])?;
        }
        for url in &urls {
            assert!(refusal(url)?.contains("C53300"));
        }
        assert!(pids.insert(cluster.sql(PID)?), "a superuser gets a reserved backend");
        for wire in &mut wires {
            assert!(pids.insert(value(wire, PID)?));
        }
    }
    assert_eq!(value(&mut wires[0], "SELECT current_setting('work_mem')")?, "7MB");
    wires.pop();
    proxy_says(&cluster, "proxy_connections_open", 1.0)?;
    assert!(pids.insert(value(&mut Wire::open(&urls[1])?, PID)?));
    proxy_says(&cluster, "proxy_connections_moved_total", 2.0)
}
