//! The check for harnesses in other languages: `crash-check DIRECTORY [DAEMON…]`.
//!
//! It prints each crash in the logs below the directory, and each restart that is not one of those daemons'.

fn main() -> std::io::Result<()> {
    let mut arguments = std::env::args().skip(1);
    let directory = arguments.next().expect("usage: crash-check DIRECTORY [DAEMON…]");
    arguments.for_each(|daemon| crash_check::expect_restart(&daemon));
    for finding in crash_check::findings(directory.as_ref())? {
        println!("{finding}");
    }
    Ok(())
}
