//! The scripts of the image, on hosts that share only the file of the join token.

use anyhow::{Result, ensure};
use harness::hosts::{self, DISK, Host, Network};

const ENTRY_POINT: &str = include_str!("../../../deploy/entrypoint.sh");
const READY: &str = include_str!("../../../deploy/ready.sh");
/// What Docker and containerd leave to root in a container.
const CAPABILITIES: &str = "-all,+audit_write,+chown,+dac_override,+fowner,+fsetid,+kill,+mknod,+net_bind_service,+net_raw,\
    +setfcap,+setgid,+setpcap,+setuid,+sys_chroot";

/// Starts the entry point as Compose does.
fn start(network: &Network, host: &Host) -> Result<()> {
    let (all, token) = (network.hosts(), network.shared_folder().join("token"));
    let members = Vec::from_iter(all.iter().map(|host| host.address().to_string())).join(",");
    std::fs::write(host.disk().join("entrypoint.sh"), ENTRY_POINT)?;
    host.shell(&format!(
        "BOREALIS_BACKUP=none BOREALIS_ZONE={} BOREALIS_ADVERTISE={} BOREALIS_FIRST_HOST={:?} BOREALIS_JOIN={members} BOREALIS_JOIN_TOKEN_FILE={} \
         setpriv --bounding-set {CAPABILITIES} setsid --fork sh {DISK}/entrypoint.sh --readers 2 </dev/null >>{DISK}/entrypoint.log 2>&1",
        host.zone(),
        host.address(),
        all[0],
        token.display()
    ))
    .map(drop)
}

/// The error says what the host lacks.
fn require_ready(host: &Host, option: &str) -> Result<bool> {
    let output = host.command("sh").args(["-c", READY, "ready", option]).output()?;
    let log = std::fs::read_to_string(host.disk().join("entrypoint.log"))?;
    ensure!(output.status.success(), "{host:?} is not ready: {output:?}\n{log}");
    Ok(true)
}

fn wait_until_ready(network: &Network) -> Result<()> {
    let wait = |host| network.wait_for("the readiness of a host", || require_ready(host, "--started"));
    network.hosts().iter().try_for_each(wait)
}

#[test]
fn hosts_form_a_cluster_alone_and_the_first_one_joins_again_without_its_volume() -> Result<()> {
    hosts::isolated(|network| {
        let [a, b, c] = network.add_three_hosts()?;
        [&c, &b, &a].into_iter().try_for_each(|host| start(network, host))?;
        wait_until_ready(network)?;
        let survived = |host: &Host| anyhow::Ok(host.status()?["fault_tolerance"]["service"].to_string());
        assert_eq!(survived(&b)?, r#"["host","zone"]"#);
        assert_eq!(b.status()?["instances"][0]["isolation"]["isolated"], true);
        b.borealis(&["sql", "-c", "CREATE TABLE kept AS SELECT generate_series(1, 1000)"])?;

        a.kill()?;
        std::fs::remove_dir_all(a.directory())?;
        for survivor in [&b, &c] {
            network.wait_for("the readiness of a survivor", || require_ready(survivor, ""))?;
        }
        a.boot()?;
        start(network, &a)?;
        wait_until_ready(network)?;
        assert_eq!(survived(&a)?, r#"["host","zone"]"#);
        assert_eq!(
            a.borealis(&["sql", "-Atc", "SELECT count(*) FROM kept"])?.trim(),
            "1000"
        );
        let names = a.borealis(&["host", "list"])?;
        ensure!(names.contains("host-4") && !names.contains("host-1"), "{names}");

        let status = c.status()?;
        let mut nodes = status["storage"].as_array().into_iter().flatten();
        let node = nodes
            .find(|node| node["zone"] == "c")
            .and_then(|node| node["name"].as_str());
        c.borealis(&["stop", node.expect("each zone has nodes")])?;
        ensure!(
            require_ready(&c, "").is_err(),
            "a host is ready without one of its nodes"
        );
        network.wait_for("the readiness of another host", || require_ready(&b, ""))
    })
}
