//! The control files and scripts of the extensions, which are part of this library and not of PostgreSQL's installation.
//!
//! When PostgreSQL opens such a control file, it gets one from memory. That file's `directory` is a folder of the disposable data
//! directory, to which the script is written at the same moment.
//!
//! Invariants:
//! - An extension of the same name that is installed on the host takes precedence.
//! - The catalog refers to the library only as `borealis`, which every server finds through `dynamic_library_path`.
//!
//! Source: extension.c (`parse_extension_control_file`, `get_extension_script_directory`, `pg_available_extensions`) of PostgreSQL 15.

use std::ffi::{CStr, OsStr};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::{fs, io};

use pg_settings::roles::RDS_SUPERUSER;

use crate::binding::pg_sys::{self, Datum, FunctionCallInfo, PGFunction};
use crate::binding::{PgSqlErrorCode, guarded};
use crate::server::values;
use crate::server::{builtin_functions, c_string, errors, process};
use crate::sql::master_extensions;
use crate::sql::protected_roles::is_master_user;
use crate::version::tuples;

/// The extension that all others require.
const COMMONS: &str = "aws_commons";
/// The scripts' folder in the data directory.
const FOLDER: &str = "aws_extensions";

const EXTENSIONS: &[Extension] = &[
    Extension {
        name: COMMONS,
        version: "1.2",
        comment: "Common data types across AWS services",
        script: include_str!("commons.sql"),
    },
    Extension {
        name: "aws_lambda",
        version: "1.0",
        comment: "AWS Lambda integration",
        script: include_str!("lambda.sql"),
    },
    Extension {
        name: "aws_ml",
        version: "2.0",
        comment: "Machine learning integration",
        script: include_str!("ml.sql"),
    },
    Extension {
        name: "aws_s3",
        version: "1.2",
        comment: "Import from S3 and export to S3",
        script: include_str!("s3.sql"),
    },
];

/// The stock functions behind `pg_available_extensions` and `pg_available_extension_versions`.
static STOCK_LISTS: OnceLock<[PGFunction; 2]> = OnceLock::new();

struct Extension {
    name: &'static str,
    version: &'static str,
    comment: &'static str,
    script: &'static str,
}

/// Makes the extensions available. Runs in the postmaster.
pub fn install() {
    STOCK_LISTS.get_or_init(|| {
        builtin_functions::replace([
            (c"pg_available_extensions", list::<false>),
            (c"pg_available_extension_versions", list::<true>),
        ])
    });
}

/// Opens the control file of one of the extensions. For any other path it returns `None`.
///
/// # Safety
/// The frames between this call and PostgreSQL must have no destructors.
pub unsafe fn open_control_file(path: &CStr) -> Option<*mut libc::FILE> {
    let open = || {
        let extension = with_control_file(path)?;
        Some(extension.open().unwrap_or_else(|error| {
            let message = format!("cannot write the files of extension \"{}\": {error}", extension.name);
            let hint = "Check the free space in the instance's folder.";
            errors::raise(PgSqlErrorCode::ERRCODE_IO_ERROR, message, hint)
        }))
    };
    // SAFETY: see above.
    unsafe { guarded(open) }
}

/// Whether [`open_control_file`] would open this path. This raises no error.
pub fn is_control_file(path: &CStr) -> bool {
    with_control_file(path).is_some()
}

fn with_control_file(path: &CStr) -> Option<&'static Extension> {
    if !path.to_bytes().ends_with(b".control") || STOCK_LISTS.get().is_none() {
        return None;
    }
    provided().find(|extension| extension.control_path() == as_path(path))
}

/// The extensions that the host does not have.
fn provided() -> impl Iterator<Item = &'static Extension> {
    EXTENSIONS.iter().filter(|extension| !extension.control_path().exists())
}

fn as_path(path: &CStr) -> &Path {
    Path::new(OsStr::from_bytes(path.to_bytes()))
}

impl Extension {
    fn control_path(&self) -> PathBuf {
        let mut share = [0; pg_sys::MAXPGPATH as usize];
        // SAFETY: the postmaster has set the program's path, and the function writes a string of at most this size.
        let share = unsafe {
            pg_sys::get_share_path((&raw const pg_sys::my_exec_path).cast(), share.as_mut_ptr());
            CStr::from_ptr(share.as_ptr())
        };
        as_path(share).join(format!("extension/{}.control", self.name))
    }

    fn requirement(&self) -> Option<&'static str> {
        (self.name != COMMONS).then_some(COMMONS)
    }

    /// Writes the script, and opens the control file. Another backend may be reading the script, so it is replaced by a rename.
    fn open(&self) -> io::Result<*mut libc::FILE> {
        // SAFETY: the postmaster has set this absolute path.
        let folder = format!("{}/{FOLDER}", c_string::text(unsafe { pg_sys::DataDir }));
        let draft = format!("{folder}/{}.tmp", process::pid());
        fs::create_dir_all(&folder)?;
        fs::write(&draft, self.whole_script())?;
        fs::rename(draft, format!("{folder}/{}--{}.sql", self.name, self.version))?;
        let control = format!(
            "default_version = '{}'\ncomment = '{}'\nrequires = '{}'\ntrusted = {}\ndirectory = '{}'\n",
            self.version,
            self.comment,
            self.requirement().unwrap_or_default(),
            is_master_user(),
            folder.replace('\\', "\\\\").replace('\'', "''"),
        );
        master_extensions::stream_of(control.as_bytes())
    }

    /// The script runs as a superuser, so it must not find objects in the schema that the user has chosen.
    fn whole_script(&self) -> String {
        let privileges = self.requirement().map_or("", |_| include_str!("privileges.sql"));
        format!(
            "SET LOCAL search_path = pg_catalog, pg_temp;\n{}\n{privileges}",
            self.script
        )
        .replace("@extension@", self.name)
        .replace("@rds_superuser@", &RDS_SUPERUSER.to_string())
    }

    /// Its row in one of the two lists, as text.
    fn row(&self, is_version: bool) -> Vec<Option<String>> {
        let mut row = vec![Some(self.name.to_owned()), Some(self.version.to_owned())];
        if is_version {
            let (superuser, trusted, relocatable, schema) = (true, is_master_user(), false, None);
            row.extend([superuser, trusted, relocatable].map(|flag| Some(flag.to_string())));
            row.extend([schema, self.requirement().map(|name| format!("{{{name}}}"))]);
        }
        row.push(Some(self.comment.to_owned()));
        row
    }
}

/// Appends the extensions to a stock function's result. An error of that function passes over this frame as it was raised.
unsafe extern "C-unwind" fn list<const VERSIONS: bool>(call: FunctionCallInfo) -> Datum {
    let stock = STOCK_LISTS.get().and_then(|stock| stock[usize::from(VERSIONS)]);
    // SAFETY: the stock function has materialized its result, which has one column for each value of a row.
    unsafe {
        let returned = stock.expect("it was replaced")(call);
        guarded(|| {
            let result = &*(*call).resultinfo.cast::<pg_sys::ReturnSetInfo>();
            for extension in provided() {
                let columns = extension.row(VERSIONS).into_iter().zip(tuples::columns(result.setDesc));
                let row = columns.map(|(text, column)| text.map(|text| values::parse(column.atttypid, &text)));
                let tuple = values::tuple(result.setDesc, &Vec::from_iter(row));
                pg_sys::tuplestore_puttuple(result.setResult, tuple);
            }
        });
        returned
    }
}
