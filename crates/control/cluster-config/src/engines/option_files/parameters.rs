//! The rules for managed parameters that MariaDB and MySQL share.

use anyhow::Result;
use compute::memory::Room;
use compute_innodb::options::size;
use control_api::parameters::{DataType, Definition};
use control_api::require;

use crate::engines::require_boolean;

/// Refuses a value that the server would accept without the intended effect.
pub(in crate::engines) fn check_value(name: &str, value: &str, definition: &Definition) -> Result<()> {
    // The server takes any other word for off.
    if definition.data_type == DataType::Boolean {
        require_boolean(name, value)?;
    }
    if name == "innodb_buffer_pool_size" {
        let fits = |bytes| 16 << 20 <= bytes && Room::of_host().is_none_or(|room| bytes <= room.bytes);
        require!(
            size(value).is_some_and(fits),
            InvalidArgument,
            "{name} is a size between 16M and the host's memory"
        );
    }
    Ok(())
}

/// Whether it names a file or a port, or opens the server to others.
pub(in crate::engines) fn is_of_host(Definition { name, data_type, .. }: &Definition) -> bool {
    let is_path = name.starts_with("ssl_")
        || ["_file", "filename", "dir", "_priv"]
            .iter()
            .any(|end| name.ends_with(end));
    (is_path && *data_type == DataType::String)
        || ["extra_port", "skip_grant_tables", "proxy_protocol_networks"].contains(&name.as_str())
}
