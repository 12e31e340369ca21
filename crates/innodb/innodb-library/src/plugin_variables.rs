//! How a plugin declares a system variable.
//!
//! Source: include/mysql/plugin.h of MariaDB 10.11 and MySQL 8.4.

#![allow(missing_docs, reason = "the fields are those of the header")]

use std::ffi::{c_char, c_int};

/// The beginning of `MYSQL_PLUGIN_VAR_HEADER`.
#[repr(C)]
pub struct Variable {
    pub flags: c_int,
    pub name: *const c_char,
}

/// `DECLARE_MYSQL_SYSVAR_BASIC`.
#[repr(C)]
pub struct BasicVariable<T> {
    pub header: Variable,
    pub comment: *const c_char,
    pub check_and_update: [usize; 2],
    pub value: *mut T,
    pub default: T,
}
