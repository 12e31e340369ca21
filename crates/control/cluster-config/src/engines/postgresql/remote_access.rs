//! Keeps a marked block in `pg_hba.conf` that lets the allowed networks log in with a password.
//!
//! Invariant: no line outside the block changes. A new block goes to the end, so the operator's own rules take precedence.

use std::fs;
use std::io::ErrorKind;

use anyhow::{Context, Result};
use cluster_records::global;
use cluster_records::layout::{Layout, write_atomically};
use cluster_records::network::Network;
use compute_postgresql::settings_files::SettingsFiles;
use control_api::{fail, require};
use proxy::ProxyConfig;

use super::inheritance::inherited_hba;

const BEGIN: &str = "# BEGIN borealis up --allow: this block is regenerated; put your own rules above it.";
const END: &str = "# END borealis up --allow";

pub(super) fn prepare(layout: &Layout, network: &Network) -> Result<Option<String>> {
    let warning = if network.is_remote() {
        check_settings(layout, network)?
    } else {
        None
    };
    let (mut admitted, forwarded) = (network.clone(), global::forwarded_networks(layout)?);
    admitted
        .allow
        .extend(forwarded.iter().filter(|one| !network.allow.contains(one)));
    update_rules(layout, &admitted)?;
    Ok(warning)
}

fn update_rules(layout: &Layout, network: &Network) -> Result<()> {
    let path = match inherited_hba(layout) {
        inherited if inherited.try_exists()? => inherited,
        _ => layout.directory().join("pg_hba.conf"),
    };
    let block = block(network);
    let text = match fs::read(&path) {
        // There is nothing to add, and the server's start reports a file that it cannot read.
        Err(error) if block.is_empty() && matches!(error.kind(), ErrorKind::NotFound | ErrorKind::PermissionDenied) => {
            return Ok(());
        }
        text => text.with_context(|| format!("read {}", path.display()))?,
    };
    let updated = with_block(&text, &block).with_context(|| format!("update {}", path.display()))?;
    if updated != text {
        let (target, permissions) = (fs::canonicalize(&path)?, fs::metadata(&path)?.permissions());
        write_atomically(&target, &updated)?;
        fs::set_permissions(&target, permissions)?;
    }
    Ok(())
}

/// Returns a warning if the settings lock remote clients out.
fn check_settings(layout: &Layout, network: &Network) -> Result<Option<String>> {
    let path = layout.config_file("proxy");
    let read = || anyhow::Ok(serde_json::from_slice::<ProxyConfig>(&fs::read(&path)?)?);
    let proxy = read().with_context(|| format!("read {}", path.display()))?;
    require!(proxy.handover_socket.is_some(), InvalidConfiguration, "remote access needs handover_socket in {}", path.display();
        "set it, or use --listen none");
    let files = SettingsFiles::read(layout.directory());
    // PostgreSQL accepts any unique prefix of a Boolean.
    let is_off = |value: &str| {
        ["of", "f", "n", "0"]
            .iter()
            .any(|off| value.to_lowercase().starts_with(off))
    };
    let ssl_off = files
        .find("ssl")
        .filter(|ssl| network.require_tls && is_off(&ssl.value));
    Ok(ssl_off.map(|ssl| format!("{} turns ssl off, so no remote client can log in", ssl.file.display())))
}

fn block(network: &Network) -> String {
    if network.listen.is_empty() || network.allow.is_empty() {
        return String::new();
    }
    let kind = if network.enforces_tls() { "hostssl" } else { "host" };
    let rules: String = network
        .allow
        .iter()
        .map(|allowed| format!("{kind} all all {allowed} scram-sha-256\n"))
        .collect();
    format!("{BEGIN}\n{rules}{END}\n")
}

fn with_block(text: &[u8], block: &str) -> Result<Vec<u8>> {
    let mut lines: Vec<&[u8]> = text.split_inclusive(|byte| *byte == b'\n').collect();
    let find = |marker: &str| lines.iter().position(|line| line.trim_ascii() == marker.as_bytes());
    match (find(BEGIN), find(END)) {
        (Some(begin), Some(end)) if begin < end => drop(lines.splice(begin..=end, [block.as_bytes()])),
        (None, None) if block.is_empty() || text.ends_with(b"\n") => lines.push(block.as_bytes()),
        (None, None) => lines.extend([b"\n", block.as_bytes()]),
        _ => {
            fail!(InvalidConfiguration, "the `borealis up --allow` block lacks its BEGIN or END line"; "delete the rest of the block")
        }
    }
    Ok(lines.concat())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_block_changes() -> Result<()> {
        let [old, new] = ["old", "new"].map(|rule| format!("{BEGIN}\n{rule}\n{END}\n"));
        assert_eq!(with_block(b"own \xff", "")?, b"own \xff");
        assert_eq!(with_block(b"own", &old)?, format!("own\n{old}").as_bytes());
        let edited = format!("above\n{old}below\n").replace('\n', "\r\n");
        assert_eq!(
            with_block(edited.as_bytes(), &new)?,
            format!("above\r\n{new}below\r\n").as_bytes()
        );
        assert_eq!(with_block(edited.as_bytes(), "")?, b"above\r\nbelow\r\n");
        assert!(with_block(edited.replace(END, "").as_bytes(), &new).is_err());
        Ok(())
    }
}
