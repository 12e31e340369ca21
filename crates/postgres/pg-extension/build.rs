//! Links the library without debug information: it travels inside the program, and is a tenth in size. Panics name their file and
//! line all the same.

fn main() {
    println!("cargo:rerun-if-changed=build.rs");
    println!("cargo:rustc-link-arg-cdylib=-Wl,--strip-debug");
}
