//! How the tables write sizes and times.

use std::time::Duration;

use storage_node::StorageConfig;

/// A number in the unit that the end of its name tells.
pub fn quantity(name: &str, number: u64) -> String {
    if name.contains("bytes_per_second") {
        format!("{}/s", size(number))
    } else if name.contains("_bytes") {
        size(number)
    } else if name.contains("_ms") {
        time(Duration::from_millis(number))
    } else if name.contains("_seconds") {
        time(Duration::from_secs(number))
    } else if name.contains("_percent") {
        format!("{number}%")
    } else {
        number.to_string()
    }
}

pub fn size(bytes: u64) -> String {
    let units = [(30, "GiB"), (20, "MiB"), (10, "KiB")];
    let unit = units
        .into_iter()
        .find(|(shift, _)| bytes != 0 && bytes.is_multiple_of(1 << shift));
    unit.map_or_else(
        || format!("{bytes} bytes"),
        |(shift, unit)| format!("{} {unit}", bytes >> shift),
    )
}

pub fn time(time: Duration) -> String {
    let units = [(3_600_000, "h"), (60_000, "min"), (1000, "s")];
    let millis = time.as_millis();
    let unit = units
        .into_iter()
        .find(|(unit, _)| millis != 0 && millis.is_multiple_of(*unit));
    unit.map_or_else(
        || format!("{millis} ms"),
        |(length, unit)| format!("{} {unit}", millis / length),
    )
}

/// A part of a storage node's memory.
pub fn share(node: &StorageConfig, bytes: u64) -> String {
    format!("`memory_bytes` / {}", node.memory_bytes / bytes)
}

#[test]
fn quantities_have_the_unit_of_their_name() {
    let shown = [
        ("a_bytes_max", 64 << 20),
        ("b_ms", 100),
        ("c_ms_max", 20_000),
        ("d_seconds", 600),
        ("e_bytes_per_second", 1536),
    ]
    .map(|(name, number)| quantity(name, number));
    assert_eq!(shown, ["64 MiB", "100 ms", "20 s", "10 min", "1536 bytes/s"]);
}
