//! Marks the request during which this backend crashes, so that it crashes no second server.

use std::ffi::c_int;
use std::ptr::null_mut;

use super::attachment;

/// PostgreSQL handles none of these. It turns `SIGFPE` into an error.
const SIGNALS: [c_int; 5] = [libc::SIGSEGV, libc::SIGBUS, libc::SIGILL, libc::SIGABRT, libc::SIGTRAP];
/// The handler needs a stack of its own after a stack overflow.
const STACK_BYTES: usize = 64 << 10;

/// Runs once, in a backend that gets an attached client.
pub(super) fn watch() {
    let memory = Box::leak(Box::<[u8]>::new_uninit_slice(STACK_BYTES));
    let stack = libc::stack_t {
        ss_sp: memory.as_mut_ptr().cast(),
        ss_flags: 0,
        ss_size: STACK_BYTES,
    };
    // SAFETY: the stack is never freed, and zeros are an action without flags.
    unsafe {
        let mut action: libc::sigaction = std::mem::zeroed();
        (action.sa_sigaction, action.sa_flags) = ((handle as *const ()).addr(), libc::SA_ONSTACK | libc::SA_RESETHAND);
        libc::sigfillset(&mut action.sa_mask);
        assert_eq!(libc::sigaltstack(&stack, null_mut()), 0);
        for signal in SIGNALS {
            assert_eq!(libc::sigaction(signal, &action, null_mut()), 0);
        }
    }
}

extern "C" fn handle(signal: c_int) {
    attachment::with(|attachment| {
        if attachment.prologue.is_some() || attachment.shared_state.conversation().has_request() {
            attachment.shared_state.note_crash();
        }
    });
    // SAFETY: the signal has its default action again, which ends the process when this handler returns.
    unsafe { libc::raise(signal) };
}
