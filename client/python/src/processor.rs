//! Lets the package check the processor before it imports this module. The import itself could die of `SIGILL`.

use std::ffi::{CString, c_char};
use std::sync::LazyLock;

/// Returns why this build cannot run on this processor, or an empty string. `gabionfs/_processor.py` calls it through `ctypes`.
#[allow(unsafe_code, reason = "no other symbol has this name")]
#[unsafe(no_mangle)]
extern "C" fn gabion_processor_mismatch() -> *const c_char {
    static MESSAGE: LazyLock<CString> =
        LazyLock::new(|| CString::new(gabion_protocol::processor::mismatch().unwrap_or_default()).unwrap_or_default());
    MESSAGE.as_ptr()
}
