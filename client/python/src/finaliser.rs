//! Runs Python code when an object is freed.

use pyo3::prelude::*;

/// Calls a function when it is freed. The argument is the exception that is propagating in this thread, or `None`.
///
/// `__del__` cannot see that exception. In a reference cycle, it may also run before the finalisers of objects that still use
/// its object, whereas this runs after all of them. The garbage collector cannot see the function, so the function must not refer
/// to the finaliser's owner.
#[pyclass(frozen)]
pub(crate) struct Finaliser(Py<PyAny>);

#[pymethods]
impl Finaliser {
    #[new]
    fn new(py: Python<'_>, function: Py<PyAny>) -> PyResult<Self> {
        // The function may fail when it is too late to import anything.
        crate::convert::error_builder(py)?;
        Ok(Self(function))
    }
}

impl Drop for Finaliser {
    fn drop(&mut self) {
        Python::attach(|py| {
            let propagating = PyErr::take(py);
            let argument = propagating.as_ref().map(|error| error.value(py));
            if let Err(error) = self.0.call1(py, (argument,)) {
                error.write_unraisable(py, None);
            }
            if let Some(error) = propagating {
                error.restore(py);
            }
        });
    }
}
