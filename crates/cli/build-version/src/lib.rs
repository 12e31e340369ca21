//! The version and commit of a build, as a macro.
//!
//! A build script that watched the repository would rebuild its whole package after every commit. With a macro, only the target
//! that expands it is rebuilt.

use std::path::Path;
use std::process::Command;

use proc_macro::TokenStream;

/// `text!()` is `"0.1.0 (1a2b3c4)"` in a checkout, and `"0.1.0"` where the sources have no history or git is missing.
#[proc_macro]
pub fn text(_: TokenStream) -> TokenStream {
    let mut version = env!("CARGO_PKG_VERSION").to_owned();
    if let Some(commit) = git(&["rev-parse", "--short", "HEAD"]) {
        version += &format!(" ({commit})");
    }
    // The reflog grows with every commit and checkout. Including it makes Cargo watch it; the unused constant is not linked.
    let reflog = git(&["rev-parse", "--git-path", "logs/HEAD"]).filter(|file| Path::new(file).exists());
    let dependency = reflog.map(|file| format!("const _: &[u8] = include_bytes!({file:?});"));
    let expression = format!("{{ {} {version:?} }}", dependency.unwrap_or_default());
    expression.parse().expect("a block that ends in a literal")
}

/// Queries only the project's own repository: sources that were unpacked inside another one do not belong to it.
fn git(arguments: &[&str]) -> Option<String> {
    let repository = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../.git");
    let mut git = Command::new("git");
    let output = git.arg("--git-dir").arg(repository).args(arguments).output().ok()?;
    let text = String::from_utf8(output.stdout).ok()?;
    (output.status.success() && !text.trim().is_empty()).then(|| text.trim().to_owned())
}
