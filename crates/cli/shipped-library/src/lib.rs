//! The shared library of a dependency, as bytes inside the program that ships it.
//!
//! Cargo builds a dependency's shared library before the crate that depends on it, but has no stable way to name that file: artifact
//! dependencies are unstable. It does tell the compiler where the dependency's `.rlib` is, and puts both into one folder under one
//! name. So one `cargo build` or `cargo install` makes the program with its library, from the same sources, in the same profile.

use std::path::{Path, PathBuf};

use proc_macro::TokenStream;

/// `bytes!(borealis_mariadb)`: the shared library of that dependency, as a byte string.
///
/// Empty where nothing is linked, so that `cargo check`, clippy and editors do not have to build it. `bytes!(library, symbol)` is also
/// empty if the library lacks that symbol, because its sources were configured out.
#[proc_macro]
pub fn bytes(arguments: TokenStream) -> TokenStream {
    let mut names = arguments.into_iter().step_by(2).map(|name| name.to_string());
    let (library, symbol) = (names.next().expect("the name of a library"), names.next());
    let expression = match linked(&library, std::env::args()).map(|archive| archive.with_extension("so")) {
        Some(file) if symbol.is_none_or(|symbol| mentions(&file, &symbol)) => format!("include_bytes!({file:?})"),
        _ => "b\"\"".to_owned(),
    };
    expression.parse().expect("a macro's call or a literal")
}

fn mentions(file: &Path, symbol: &str) -> bool {
    let contents = std::fs::read(file).expect("cargo builds the shared library with the archive");
    contents.windows(symbol.len()).any(|bytes| bytes == symbol.as_bytes())
}

/// The archive that the compiler links for a dependency: `--extern NAME=PATH.rlib`. If it only checks, it is given `PATH.rmeta`.
fn linked(library: &str, compiler_arguments: impl Iterator<Item = String>) -> Option<PathBuf> {
    let paths = compiler_arguments.filter_map(|argument| {
        let (name, path) = argument.split_once('=')?;
        (name == library).then(|| PathBuf::from(path))
    });
    paths.into_iter().find(|path| path.extension() == Some("rlib".as_ref()))
}
