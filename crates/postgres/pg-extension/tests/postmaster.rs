//! The check for the postmaster's death. A thread stands for the postmaster, because the kernel keeps a robust list for each thread.

#[path = "../src/server/postmaster.rs"]
mod postmaster;

use std::ffi::c_int;

#[unsafe(export_name = "postmaster_alive_fds")]
static mut PIPE: [c_int; 2] = [-1; 2];

#[test]
fn the_pipe_and_the_futex_both_report_the_death() {
    // SAFETY: there is room for two descriptors, which only this test uses.
    unsafe {
        assert_eq!(libc::pipe2((&raw mut PIPE).cast(), libc::O_NONBLOCK), 0);
        assert!(postmaster::is_alive());
        libc::close(PIPE[1]);
    }
    assert!(!postmaster::is_alive());

    let owner = std::thread::spawn(|| postmaster::install().map(|()| postmaster::is_alive()));
    assert!(owner.join().unwrap().unwrap());
    assert!(!postmaster::is_alive());
}
