//! Lets the package check the processor before it imports this module. The import itself could die of `SIGILL`.

use std::ffi::c_char;
use std::sync::LazyLock;

/// Returns why this build cannot run on this processor, or an empty string. `gabionfs/_processor.py` calls it through `ctypes`.
#[allow(unsafe_code, reason = "no other symbol has this name")]
#[unsafe(no_mangle)]
extern "C" fn gabion_processor_mismatch() -> *const c_char {
    // `CString::new` would search the text for a NUL, and the shipped build does that with SSE 4.1.
    static MESSAGE: LazyLock<String> =
        LazyLock::new(|| gabion_protocol::processor::mismatch().unwrap_or_default() + "\0");
    MESSAGE.as_ptr().cast()
}
