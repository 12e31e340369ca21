//! What a new volume begins with: the directory that a stock server makes and shuts down.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use bytes::Bytes;
use compute::catalog::Catalog;
use compute::database::FirstContents;
use compute::files;
use innodb_log::page::{self, PAGE_BYTES};
use innodb_redo::FileId;
use mariadb_messages::accounts::ADMINISTRATOR;
use mariadb_messages::{DATA, LOG_FILE};
use mariadb_programs::Script;
use server_user::impersonate;
use units::Lsn;
use wire_format::SentPage;

use crate::config::Config;
use crate::directory::{Entry, value_name};
use crate::flush::{blocks_of, encode_marks};
use crate::local::make_file;
use crate::process::{kill_left_in, path_argument};
use crate::settings::UNDO_TABLESPACES;

/// Where the volume's own log begins: above the LSNs that the first pages take.
const FIRST_LSN: u64 = 1 << 20;

/// `root` gets in through the socket only, as the system's user of that name.
const BEFORE: &str = "CREATE DATABASE mysql;\nUSE mysql;\nSET @auth_root_socket = 'root';\n";
/// Nothing of that run has to outlive a power cut.
const ARGUMENTS: [&str; 9] = [
    "--no-defaults",
    "--bootstrap",
    "--silent-startup",
    "--debug-no-sync",
    "--innodb-flush-method=nosync",
    "--innodb-doublewrite=0",
    "--innodb-use-native-aio=0",
    "--innodb-log-file-size=32M",
    UNDO_TABLESPACES,
];
/// Files that no server of the volume needs.
const LEFT_OUT: [&str; 2] = [LOG_FILE, "ib_buffer_pool"];

pub(crate) fn first_contents(config: &Config) -> io::Result<FirstContents> {
    let scratch = config.folder().join("import");
    let data = scratch.join(DATA);
    kill_left_in(&data, "a first MariaDB that was left alone")?;
    files::remove(&scratch)?;
    impersonate(|| files::make(&data))?;
    let contents = make(config, &scratch).and_then(|()| impersonate(|| read(&data)));
    files::remove(&scratch)?;
    contents
}

fn make(config: &Config, scratch: &Path) -> io::Result<()> {
    let mut statements = make_file(&scratch.join("first.sql"))?;
    statements.write_all(BEFORE.as_bytes())?;
    let programs = config.major.programs();
    // The system tables stay Aria's: see `docs/internals/decisions/0009-mariadb-behind-its-system-calls.md`.
    for script in Script::ALL {
        let text = fs::read_to_string(programs.script(script))?;
        // No account follows the name of this host.
        let lines = text
            .split_inclusive('\n')
            .filter(|line| !line.contains("@current_hostname"));
        statements.write_all(lines.collect::<String>().as_bytes())?;
    }
    writeln!(
        statements,
        "\nFLUSH PRIVILEGES;\nCREATE USER {};\nGRANT ALL ON *.* TO {ADMINISTRATOR}@'%' WITH GRANT OPTION;",
        config.account_with_password()?
    )?;
    let output = server_user::command(programs.server())
        .args(ARGUMENTS)
        .arg(path_argument("basedir", &programs.base()))
        .arg(path_argument("datadir", &scratch.join(DATA)))
        .env("TMPDIR", scratch)
        .stdin(File::open(scratch.join("first.sql"))?)
        .output()?;
    let said = String::from_utf8_lossy(&output.stderr);
    let errors: Vec<&str> = said.lines().filter(|line| line.contains("ERROR")).collect();
    match output.status.success() {
        true => Ok(()),
        false => Err(io::Error::other(format!(
            "MariaDB ended ({}): {}",
            output.status,
            errors.join("; ")
        ))),
    }
}

fn read(data: &Path) -> io::Result<FirstContents> {
    let (end, mut catalog) = (Lsn::from_raw(FIRST_LSN), Catalog::default());
    let (mut pages, mut entries, mut innodb_lsn) = (Vec::new(), Vec::new(), 0);
    for (path, number) in paths(data, Path::new(""))?.iter().zip(1..) {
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
fn paths(data: &Path, folder: &Path) -> io::Result<Vec<Vec<u8>>> {
    let mut found = Vec::new();
    for entry in fs::read_dir(data.join(folder))? {
        let path = folder.join(entry?.file_name());
        if data.join(&path).is_dir() {
            found.extend(paths(data, &path)?);
        }
        found.push(path.as_os_str().as_bytes().to_vec());
    }
    found.retain(|path| !LEFT_OUT.iter().any(|name| path == name.as_bytes()));
    Ok(found)
}
