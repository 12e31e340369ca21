//! The paths of the files that hold a cluster's data.

use std::path::Path;
use std::{fs, io};

use compute::files::at;
use pg_datadir::{origins, version};
use pg_wal::Major;

/// The folders with data, each with the number of levels below it.
const FOLDERS: [(&str, usize); 6] = [
    ("base", 2),
    ("global", 1),
    ("pg_commit_ts", 1),
    ("pg_multixact", 2),
    ("pg_twophase", 1),
    ("pg_xact", 1),
];
const WITHOUT_DATA: [&str; 2] = ["pgsql_tmp", "lost+found"];

/// Each path is relative to `data`, and comes with the file's length. Links are followed.
pub fn files(data: &Path, major: Major) -> io::Result<Vec<(String, u64)>> {
    let mut pending = Vec::from(FOLDERS.map(|(folder, levels)| (folder.to_owned(), levels)));
    pending.extend(tablespace_folders(data, major)?.into_iter().map(|folder| (folder, 2)));
    pending.extend(
        data.join(origins::PATH)
            .try_exists()?
            .then(|| (origins::PATH.to_owned(), 0)),
    );
    let mut found = Vec::new();
    while let Some((name, levels)) = pending.pop() {
        let path = data.join(&name);
        let facts = path.metadata().map_err(at(&path))?;
        if facts.is_dir() && 0 < levels {
            let children = names(&path)?
                .into_iter()
                .filter(|child| !WITHOUT_DATA.contains(&child.as_str()));
            pending.extend(children.map(|child| (format!("{name}/{child}"), levels - 1)));
        } else {
            found.push((name, facts.len()));
        }
    }
    found.sort();
    Ok(found)
}

/// This major's folder in each tablespace.
pub fn tablespace_folders(data: &Path, major: Major) -> io::Result<Vec<String>> {
    let folder = |(oid, _)| format!("pg_tblspc/{oid}/{}", version::tablespace_directory(major));
    Ok(tablespaces(data)?.into_iter().map(folder).collect())
}

/// The OID and the location of each tablespace. One that is in place has an empty location.
pub fn tablespaces(data: &Path) -> io::Result<Vec<(u32, Vec<u8>)>> {
    let folder = data.join("pg_tblspc");
    let location = |oid: u32| match folder.join(oid.to_string()) {
        link if link.is_symlink() => Ok((oid, link.read_link()?.into_os_string().into_encoded_bytes())),
        _ => Ok((oid, Vec::new())),
    };
    names(&folder)?
        .iter()
        .filter_map(|name| name.parse().ok())
        .map(location)
        .collect()
}

/// The names in a folder, sorted.
pub fn names(folder: &Path) -> io::Result<Vec<String>> {
    let name = |entry: io::Result<fs::DirEntry>| Ok(entry?.file_name().to_string_lossy().into_owned());
    let mut names: Vec<String> = fs::read_dir(folder)
        .and_then(|entries| entries.map(name).collect())
        .map_err(at(folder))?;
    names.sort();
    Ok(names)
}
