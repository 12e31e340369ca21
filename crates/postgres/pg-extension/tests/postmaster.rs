//! The check for the postmaster's death, with real processes.

#[path = "../src/server/postmaster.rs"]
mod postmaster;

use std::ffi::c_int;

#[unsafe(export_name = "postmaster_alive_fds")]
static mut PIPE: [c_int; 2] = [-1; 2];

/// Forks a postmaster, whose child kills it. Returns what the child finds before the kill, and as soon as the pipe has ended.
fn is_alive_around_kill(uses_futex: bool) -> [bool; 2] {
    let (mut report, mut found) = ([-1; 2], [false; 2]);
    // SAFETY: the forked processes only make system calls with valid arguments, and never return. The report consists of booleans.
    unsafe {
        assert_eq!(libc::pipe(report.as_mut_ptr()), 0);
        let postmaster = libc::fork();
        if postmaster == 0 {
            let (pid, mut pipe) = (libc::getpid(), [-1; 2]);
            libc::pipe2(pipe.as_mut_ptr(), libc::O_NONBLOCK);
            // Only one of the two means is available.
            match uses_futex {
                true => postmaster::install().unwrap_or_else(|_| libc::_exit(1)),
                false => PIPE = pipe,
            }
            if libc::fork() == 0 {
                libc::close(pipe[1]);
                found[0] = postmaster::is_alive();
                libc::kill(pid, libc::SIGKILL);
                while libc::read(pipe[0], [0_u8].as_mut_ptr().cast(), 1) != 0 {}
                found[1] = postmaster::is_alive();
                libc::write(report[1], found.as_ptr().cast(), found.len());
            }
            libc::wait(std::ptr::null_mut());
            libc::_exit(0);
        }
        libc::close(report[1]);
        assert_eq!(libc::read(report[0], found.as_mut_ptr().cast(), found.len()), 2);
        libc::close(report[0]);
        libc::waitpid(postmaster, std::ptr::null_mut(), 0);
    }
    found
}

#[test]
fn a_kill_is_noticed_no_later_than_the_end_of_the_pipe() {
    for uses_futex in [true, false].repeat(10) {
        assert_eq!(is_alive_around_kill(uses_futex), [true, false], "futex: {uses_futex}");
    }
}
