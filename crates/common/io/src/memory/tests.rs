use super::*;

#[test]
fn a_power_cut_takes_what_was_not_synced() {
    let disk = MemoryDisk::new();
    disk.write_at("log/1", 0, b"synced").unwrap();
    disk.sync("log/1").unwrap();
    disk.sync_names("log").unwrap();
    disk.write_at("log/1", 6, b"torn off").unwrap();
    disk.write_at("log/2", 0, b"its name was never synced").unwrap();
    disk.sync("log/2").unwrap();
    disk.cut_power(4);
    assert_eq!(disk.list("log").unwrap(), ["1"]);
    assert_eq!(disk.read_all("log/1").unwrap(), b"syncedtorn");
}

#[test]
fn a_power_cut_takes_overwrites_that_were_not_synced() {
    let disk = MemoryDisk::new();
    disk.write_at("log", 0, &[b'.'; 1024]).unwrap();
    disk.sync("log").unwrap();
    disk.sync_names("").unwrap();
    disk.write_at("log", 4, b"torn off").unwrap();
    disk.cut_power(4);
    assert_eq!(disk.read_all("log").unwrap()[..12], *b"....torn....");
    disk.write_at("log", 0, &[b'!'; 1024]).unwrap();
    let mut sectors = [false, true, false].into_iter();
    disk.cut_power_anyhow(|| sectors.next().expect("two sectors and the names"));
    let content = disk.read_all("log").unwrap();
    assert_eq!(content[..12], *b"....torn....");
    assert_eq!(content[512..], [b'!'; 512]);
}

#[test]
fn a_full_disk_still_takes_overwrites() {
    let disk = MemoryDisk::new();
    disk.write_at("file", 0, b"sixsix").unwrap();
    disk.set_capacity(Some(4));
    disk.write_at("file", 0, b"tentwo").unwrap();
    assert!(disk.write_at("file", 6, b"!").is_err());
    assert_eq!(disk.read_all("file").unwrap(), b"tentwo");
}

#[test]
fn what_a_failed_sync_lost_is_read_until_the_power_goes() {
    let disk = MemoryDisk::new();
    disk.write_at("file", 0, b"content").unwrap();
    disk.sync_names("").unwrap();
    disk.fail_syncs(true);
    assert!(disk.sync("file").is_err());
    disk.fail_syncs(false);
    disk.sync("file").unwrap();
    assert_eq!(disk.read_all("file").unwrap(), b"content");
    disk.cut_power(100);
    assert_eq!(disk.read_all("file").unwrap(), b"");
}

#[test]
fn a_misdirected_write_is_found_elsewhere() {
    let disk = MemoryDisk::new();
    for name in ["layers/1", "layers/2"] {
        disk.write_at(name, 0, b"......").unwrap();
    }
    disk.misdirect_next_write("layers", "layers/1", 3);
    disk.write_at("journal/1", 0, b"log").unwrap();
    disk.write_at("layers/2", 0, b"ab").unwrap();
    assert_eq!(disk.read_all("layers/1").unwrap(), b"...ab.");
    assert_eq!(disk.read_all("layers/2").unwrap(), b"......");
    disk.write_at("layers/2", 0, b"ab").unwrap();
    assert_eq!(disk.read_all("layers/2").unwrap(), b"ab....");
}

#[test]
fn a_sync_that_lies_makes_nothing_durable() {
    let disk = MemoryDisk::new();
    disk.sync_names("").unwrap();
    disk.write_at("file", 0, b"content").unwrap();
    disk.sync_names("").unwrap();
    assert_eq!(disk.unsynced_bytes(), 7);
    disk.lie_about_syncs(true);
    disk.sync("file").unwrap();
    disk.cut_power(100);
    assert_eq!(disk.read_all("file").unwrap(), b"");
}

#[test]
fn a_torn_write_fails_once() {
    let disk = MemoryDisk::new();
    disk.tear_next_write(3);
    assert!(disk.write_at("file", 0, b"sixsix").is_err());
    assert_eq!(disk.read_all("file").unwrap(), b"six");
    disk.write_at("file", 0, b"sixsix").unwrap();
}

#[test]
fn a_full_disk_writes_what_fits_and_says_so() {
    let disk = MemoryDisk::new();
    disk.set_capacity(Some(4));
    let full = disk.write_at("file", 0, b"sixsix").unwrap_err();
    assert_eq!(full.kind(), io::ErrorKind::StorageFull);
    assert_eq!(disk.read_all("file").unwrap(), b"sixs");
}

#[test]
fn a_rename_that_was_not_synced_is_undone_by_a_power_cut() {
    let disk = MemoryDisk::new();
    for (name, content) in [("it", b"old"), ("next", b"new")] {
        disk.write_at(name, 0, content).unwrap();
        disk.sync(name).unwrap();
    }
    disk.sync_names("").unwrap();
    disk.rename("next", "it").unwrap();
    assert_eq!(disk.read_all("it").unwrap(), b"new");
    disk.cut_power(0);
    assert_eq!(disk.read_all("it").unwrap(), b"old");
    assert_eq!(disk.read_all("next").unwrap(), b"new");
}

#[test]
fn a_disk_that_stops_changes_nothing_more() {
    let disk = MemoryDisk::new();
    disk.stop_after(Some(1));
    disk.write_at("file", 0, b"first").unwrap();
    assert!(disk.write_at("file", 5, b"second").is_err());
    assert!(disk.remove("file").is_err());
    assert_eq!(disk.read_all("file").unwrap(), b"first");
    disk.stop_after(None);
    disk.remove("file").unwrap();
}
