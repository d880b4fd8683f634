//! Lends the memory of a Python object to the runtime's threads, so that they can copy without the GIL.
//!
//! A [`Lender`] keeps the memory valid and stays with Python. Its [`Loan`] goes to a task. Each copy holds a lock, and the
//! lender empties the region under that lock before it releases the memory.
#![allow(unsafe_code, reason = "Python's buffers are raw memory")]

use std::ptr;
use std::sync::Arc;

use parking_lot::Mutex;
use pyo3::buffer::PyUntypedBuffer;
use pyo3::exceptions::{PyBufferError, PyTypeError};
use pyo3::ffi;
use pyo3::prelude::*;
use rustix::mm::{Advice, madvise};

const HUGE_PAGE_BYTES: usize = 2 << 20;

/// The part of the memory that has not been copied yet.
struct Region {
    next: *mut u8,
    left: usize,
    is_writable: bool,
}

// SAFETY: any thread may access the memory for as long as the lender keeps it.
unsafe impl Send for Region {}

impl Region {
    /// Removes up to `wanted` bytes from the front, and returns their address and number.
    fn advance(&mut self, wanted: usize) -> (*mut u8, usize) {
        let (address, len) = (self.next, wanted.min(self.left));
        (self.next, self.left) = (address.wrapping_add(len), self.left - len);
        (address, len)
    }
}

/// Keeps lent memory valid. Nothing touches the memory after this is dropped.
pub(crate) struct Lender {
    region: Arc<Mutex<Region>>,
    _buffer: PyUntypedBuffer,
    /// The object, if it is a new `bytes` that Python must not see before it is full.
    unfilled: Option<Py<PyAny>>,
}

/// Sequential access to lent memory.
pub(crate) struct Loan {
    region: Arc<Mutex<Region>>,
    pub(crate) length: u64,
}

impl Lender {
    /// Lends the memory of `object` for reading.
    pub(crate) fn source(object: &Bound<'_, PyAny>) -> PyResult<(Self, Loan)> {
        Self::lend(PyUntypedBuffer::get(object)?, false, None)
    }

    /// Lends the memory of `object` for writing.
    pub(crate) fn target(object: &Bound<'_, PyAny>) -> PyResult<(Self, Loan)> {
        let buffer = PyUntypedBuffer::get(object)?;
        if buffer.readonly() {
            return Err(PyTypeError::new_err("cannot read into a read-only buffer"));
        }
        Self::lend(buffer, true, None)
    }

    /// Creates a `bytes` object, and lends it for writing. [`Self::into_bytes`] returns it.
    pub(crate) fn new_bytes(py: Python<'_>, length: u64) -> PyResult<(Self, Loan)> {
        let size = length.try_into()?;
        // SAFETY: the call returns a new reference or null. Without a source, it leaves the content for its caller to write.
        let bytes = unsafe { Bound::from_owned_ptr_or_err(py, ffi::PyBytes_FromStringAndSize(ptr::null(), size)) }?;
        let buffer = PyUntypedBuffer::get(&bytes)?;
        // Huge pages save most of the page faults of a large read. NumPy asks for them too.
        let skipped = buffer.buf_ptr().align_offset(HUGE_PAGE_BYTES);
        let pages = buffer.len_bytes().saturating_sub(skipped) / HUGE_PAGE_BYTES;
        if pages > 1 {
            // SAFETY: the range is inside the object, and this advice does not change its content.
            let _ = unsafe {
                madvise(
                    buffer.buf_ptr().add(skipped),
                    pages * HUGE_PAGE_BYTES,
                    Advice::LinuxHugepage,
                )
            };
        }
        Self::lend(buffer, true, Some(bytes.unbind()))
    }

    fn lend(buffer: PyUntypedBuffer, is_writable: bool, unfilled: Option<Py<PyAny>>) -> PyResult<(Self, Loan)> {
        if !buffer.is_c_contiguous() {
            return Err(PyBufferError::new_err("the buffer is not C-contiguous"));
        }
        let (next, left) = (buffer.buf_ptr().cast(), buffer.len_bytes());
        let region = Arc::new(Mutex::new(Region {
            next,
            left,
            is_writable,
        }));
        let loan = Loan {
            region: Arc::clone(&region),
            length: left as u64,
        };
        Ok((
            Self {
                region,
                _buffer: buffer,
                unfilled,
            },
            loan,
        ))
    }

    /// Returns the object that [`Self::new_bytes`] created, if it created one.
    pub(crate) fn into_bytes(mut self) -> Option<Py<PyAny>> {
        let bytes = self.unfilled.take()?;
        assert_eq!(self.region.lock().left, 0, "a read that succeeds fills its range");
        Some(bytes)
    }
}

impl Drop for Lender {
    fn drop(&mut self) {
        self.region.lock().left = 0;
    }
}

impl Loan {
    /// Writes the next bytes. They are ignored once the loan has ended.
    pub(crate) fn put(&self, bytes: &[u8]) {
        let mut region = self.region.lock();
        assert!(region.is_writable, "the memory was lent for reading");
        if let (target, len @ 1..) = region.advance(bytes.len()) {
            // SAFETY: the region is valid while it is locked, and `bytes` is not Python's memory.
            unsafe { ptr::copy_nonoverlapping(bytes.as_ptr(), target, len) };
        }
    }

    /// Fills `copy` with the next bytes. Returns false if the loan has ended.
    #[must_use]
    pub(crate) fn take(&self, copy: &mut [u8]) -> bool {
        let mut region = self.region.lock();
        let (source, len) = region.advance(copy.len());
        if len > 0 {
            // SAFETY: the region is valid while it is locked, and `copy` is not Python's memory.
            unsafe { ptr::copy_nonoverlapping(source, copy.as_mut_ptr(), len) };
        }
        len == copy.len()
    }
}
