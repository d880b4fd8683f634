//! Replaces functions of the C library for the simulated threads.
//!
//! The linker prefers a program's own definition of a symbol to that of a shared library. This also holds for the calls that
//! Rust's standard library, RocksDB and the C++ library make.

use std::cell::Cell;
use std::ffi::{c_int, c_void};
use std::sync::atomic::{AtomicPtr, Ordering::Relaxed};

thread_local! {
    /// Whether the calls of this thread go to the simulation.
    pub(crate) static IS_SIMULATED: Cell<bool> = const { Cell::new(false) };
}

/// Defines functions of the C library. The bodies run only on simulated threads, and can call the original as `NAME::real`.
///
/// A variadic function is declared with all the arguments that it can take. On x86-64 and AArch64, Linux passes integers in the
/// same way to both kinds of function.
macro_rules! override_libc {
    ($($(#[$attribute:meta])* fn $name:ident($($argument:ident: $type:ty),* $(,)?) -> $result:ty $body:block)*) => {$(
        #[allow(non_camel_case_types)]
        pub(crate) enum $name {}

        impl $name {
            pub(crate) unsafe fn real($($argument: $type),*) -> $result {
                static ORIGINAL: $crate::overrides::Original = $crate::overrides::Original::new(concat!(stringify!($name), "\0"));
                type Function = unsafe extern "C" fn($($type),*) -> $result;
                // SAFETY: The declaration matches the C library's, and the caller keeps the function's contract.
                unsafe { std::mem::transmute::<*mut std::ffi::c_void, Function>(ORIGINAL.address())($($argument),*) }
            }
        }

        $(#[$attribute])*
        #[unsafe(no_mangle)]
        unsafe extern "C" fn $name($($argument: $type),*) -> $result {
            // SAFETY: The caller keeps the contract of the C function, and the body relies on nothing else.
            unsafe { if $crate::overrides::IS_SIMULATED.get() $body else { $name::real($($argument),*) } }
        }
    )*};
}

/// A function of the C library that this crate hides. It takes no lock, because locks are among those functions.
pub(crate) struct Original {
    name: &'static str,
    address: AtomicPtr<c_void>,
}

impl Original {
    pub(crate) const fn new(name: &'static str) -> Self {
        assert!(matches!(name.as_bytes(), [.., 0]));
        Self {
            name,
            address: AtomicPtr::new(std::ptr::null_mut()),
        }
    }

    pub(crate) fn address(&self) -> *mut c_void {
        if self.address.load(Relaxed).is_null() {
            // SAFETY: The name ends with a zero.
            let address = unsafe { libc::dlsym(libc::RTLD_NEXT, self.name.as_ptr().cast()) };
            assert!(!address.is_null(), "the C library lacks {}", self.name);
            self.address.store(address, Relaxed);
        }
        self.address.load(Relaxed)
    }
}

/// Runs `work` with the real C library. It must neither wait for a simulated thread nor wake one.
pub fn outside<T>(work: impl FnOnce() -> T) -> T {
    let was_simulated = IS_SIMULATED.replace(false);
    let result = work();
    IS_SIMULATED.set(was_simulated);
    result
}

/// Sets `errno`, and returns the -1 of a failed call.
pub(crate) fn fail<T: From<i8>>(errno: c_int) -> T {
    // SAFETY: Each thread has its own `errno`.
    unsafe { *libc::__errno_location() = errno };
    T::from(-1)
}
