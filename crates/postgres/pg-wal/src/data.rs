//! The records of tables and indexes as named types: their main data, and what they carry for each block.
//!
//! Each module has the operations of one resource manager, and says where each field stands in all versions. What finds the pages
//! that a record touches, and redo, read the fields by name. A number is that of a line pointer, from 1 on.

#![allow(
    missing_docs,
    reason = "a field is named for what it is, and its record says the rest"
)]

pub mod brin;
pub mod btree;
pub mod gin;
pub mod gist;
pub mod hash;
pub mod heap;
pub mod other;
pub mod spgist;

use crate::unaligned::{Data, take, take_u16};
pub use crate::unaligned::{Numbers, TooShort};
