//! The two borders between PostgreSQL, whose errors are a `siglongjmp`, and Rust, whose errors unwind.

use std::any::Any;
use std::backtrace::{Backtrace, BacktraceStatus};
use std::cell::Cell;
use std::io::Write;
use std::mem::{ManuallyDrop, MaybeUninit};
use std::panic::{self, AssertUnwindSafe, Location, catch_unwind};

use super::pg_sys::PgSqlErrorCode::ERRCODE_INTERNAL_ERROR;
use super::pg_sys::{self, MemoryContext};
use super::report::{ErrorReport, PgLogLevel};

thread_local! {
    /// A panic's payload lacks its location, so the hook leaves the whole report here.
    static LAST_PANIC: Cell<Option<ErrorReport>> = const { Cell::new(None) };
}

/// Turns a panic of `body` into an error of PostgreSQL. It executes no instruction without a panic.
///
/// # Safety
/// The error jumps over the frames between this call and PostgreSQL, so they must have no destructors.
#[inline(always)]
pub unsafe fn guarded<R>(body: impl FnOnce() -> R) -> R {
    // SAFETY: see above.
    catch_unwind(AssertUnwindSafe(body)).unwrap_or_else(|payload| unsafe { jump(payload) })
}

/// Turns an error of PostgreSQL in `call` into a panic. A call through a function pointer needs this.
///
/// # Safety
/// `call` must not panic or hold a value with a destructor.
#[inline(always)]
pub unsafe fn pg_guard_ffi_boundary<R>(call: impl FnOnce() -> R) -> R {
    // SAFETY: see above.
    unsafe {
        let context = pg_sys::CurrentMemoryContext;
        pg_try(call).unwrap_or_else(|| unwind(context))
    }
}

/// `PG_TRY` (elog.h). `None` means that `call` has raised an error, which is still on PostgreSQL's stack of errors.
///
/// # Safety
/// As for [`pg_guard_ffi_boundary`].
#[inline(always)]
pub unsafe fn pg_try<R>(call: impl FnOnce() -> R) -> Option<R> {
    let (call, mut result) = (ManuallyDrop::new(call), MaybeUninit::uninit());
    // SAFETY: the jump buffer is unregistered before PostgreSQL runs again. The result is written unless there was a jump.
    unsafe {
        let (handler, callbacks) = (pg_sys::PG_exception_stack, pg_sys::error_context_stack);
        let jumped = cee_scape::call_with_sigsetjmp(false, |buffer| {
            pg_sys::PG_exception_stack = std::ptr::from_ref(buffer).cast_mut().cast();
            result.write(ManuallyDrop::into_inner(call)());
            0
        });
        pg_sys::PG_exception_stack = handler;
        pg_sys::error_context_stack = callbacks;
        (jumped == 0).then(|| result.assume_init())
    }
}

/// Returns the error or panic of `body`. Nothing is rolled back, so the caller must abort the transaction, raise the error again, or
/// know that it has left nothing behind.
pub fn catch<R>(body: impl FnOnce() -> R) -> Result<R, ErrorReport> {
    catch_unwind(AssertUnwindSafe(body)).map_err(report_of)
}

/// Keeps the main thread's panics for PostgreSQL's log. Those of other threads are printed.
pub(super) fn note_panics() {
    let print = panic::take_hook();
    panic::set_hook(Box::new(move |panic| {
        if rustix::thread::gettid() != rustix::process::getpid() {
            return print(panic);
        }
        // An exception handler in SQL can discard the error, and the defect would leave no trace. A closed log cannot be reported.
        let _ = std::io::stderr().write_all(format!("WARNING:  the Borealis library {panic}\n").as_bytes());
        let report = report_of_panic(panic.location().unwrap_or(Location::caller()), panic.payload());
        let backtrace = Backtrace::capture();
        LAST_PANIC.set(Some(match backtrace.status() {
            BacktraceStatus::Captured => report.set_detail(format!("\n{backtrace}")),
            _ => report,
        }));
    }));
}

#[cold]
#[inline(never)]
unsafe fn jump(payload: Box<dyn Any + Send>) -> ! {
    // SAFETY: as in `guarded`. The only value of this frame has been moved.
    unsafe { report_of(payload).emit(PgLogLevel::ERROR) };
    unreachable!("ERROR does not return")
}

/// Takes the error off PostgreSQL's stack, because destructors may call PostgreSQL.
#[cold]
#[inline(never)]
unsafe fn unwind(context: MemoryContext) -> ! {
    // SAFETY: an error is pending, and the context is the one of the call that raised it.
    unsafe {
        pg_sys::CurrentMemoryContext = context;
        let error = pg_sys::CopyErrorData();
        let report = ErrorReport::copy(&*error);
        pg_sys::FreeErrorData(error);
        pg_sys::FlushErrorState();
        report.raise()
    }
}

fn report_of(payload: Box<dyn Any + Send>) -> ErrorReport {
    match payload.downcast() {
        Ok(report) => *report,
        Err(other) => LAST_PANIC
            .take()
            .unwrap_or_else(|| report_of_panic(Location::caller(), &*other)),
    }
}

fn report_of_panic(location: &Location, payload: &(dyn Any + Send)) -> ErrorReport {
    let message = match payload.downcast_ref::<String>() {
        Some(message) => message,
        None => *payload.downcast_ref::<&str>().unwrap_or(&"panic without a message"),
    };
    ErrorReport::at(location, ERRCODE_INTERNAL_ERROR, message.to_owned())
}
