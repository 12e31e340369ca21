//! The program `borealis`; everything is in the library of the same name.

use std::process::ExitCode;

fn main() -> ExitCode {
    borealis::main(build_version::text!())
}
