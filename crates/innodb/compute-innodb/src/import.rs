//! What a new volume begins with: the directory that a stock server makes and shuts down.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::{fs, io};

use bytes::Bytes;
use compute::catalog::Catalog;
use compute::database::FirstContents;
use compute::files;
use innodb_messages::DATA;
use innodb_page::{PAGE_BYTES, bytes as page};
use innodb_volume::FileId;
use server_user::impersonate;
use units::Lsn;
use wire_format::SentPage;

use crate::directory::{Entry, value_name};
use crate::flush::{blocks_of, encode_marks};
use crate::process::kill_left_in;

/// Where the volume's own log begins: above the LSNs that the first pages take.
const FIRST_LSN: u64 = 1 << 20;

/// Lets `make` create a data directory in a scratch folder below this instance's, and reads all but what is `left_out`.
pub fn first_contents(
    folder: &Path,
    left_out: &[&str],
    make: impl FnOnce(&Path) -> io::Result<()>,
) -> io::Result<FirstContents> {
    let scratch = folder.join("import");
    let data = scratch.join(DATA);
    kill_left_in(&data, "a first server that was left alone")?;
    files::remove(&scratch)?;
    impersonate(|| files::make(&data))?;
    let contents = make(&scratch).and_then(|()| impersonate(|| read(&data, left_out)));
    files::remove(&scratch)?;
    contents
}

fn read(data: &Path, left_out: &[&str]) -> io::Result<FirstContents> {
    let (end, mut catalog) = (Lsn::from_raw(FIRST_LSN), Catalog::default());
    let (mut pages, mut entries, mut innodb_lsn) = (Vec::new(), Vec::new(), 0);
    for (path, number) in paths(data, Path::new(""), left_out)?.iter().zip(1..) {
        let whole = data.join(OsStr::from_bytes(path));
        let mut bytes = if whole.is_dir() { Vec::new() } else { fs::read(&whole)? };
        let entry = Entry::new(path, whole.is_dir(), bytes.len() as u64);
        let is_tablespace = path.ends_with(b".ibd") || path.starts_with(b"ibdata") || path.starts_with(b"undo");
        let space = page::space(&bytes).filter(|_| is_tablespace);
        let file = space.map_or(FileId::Plain(number), FileId::Tablespace);
        catalog.set_blob(value_name(file), entry.value(), end, &mut entries);
        if !entry.is_folder {
            let blocks = blocks_of(entry.length).map_err(io::Error::other)?;
            catalog.set_fork(file.fork(), Some(blocks), end, &mut entries);
        }
        bytes.resize(bytes.len().next_multiple_of(PAGE_BYTES), 0);
        for (page, block) in bytes.chunks(PAGE_BYTES).zip(0..) {
            innodb_lsn = innodb_lsn.max(space.and(page::lsn(page)).unwrap_or(0));
            let page = SentPage::new(Bytes::copy_from_slice(page)).filter(|page| !page.is_zeroed());
            pages.extend(page.map(|page| (file.fork().page(block), page)));
        }
    }
    Ok(FirstContents {
        pages: Box::new(pages.into_iter().map(Ok)),
        catalog: entries,
        marks: encode_marks(innodb_lsn),
        end,
    })
}

/// All below a folder of the data directory.
fn paths(data: &Path, folder: &Path, left_out: &[&str]) -> io::Result<Vec<Vec<u8>>> {
    let mut found = Vec::new();
    for entry in fs::read_dir(data.join(folder))? {
        let path = folder.join(entry?.file_name());
        if left_out.iter().any(|name| path == Path::new(name)) {
            continue;
        }
        if data.join(&path).is_dir() {
            found.extend(paths(data, &path, left_out)?);
        }
        found.push(path.as_os_str().as_bytes().to_vec());
    }
    Ok(found)
}
