//! Converts arguments and results. Results are plain tuples, from which the package builds its own types.

use std::convert::Infallible;
use std::error::Error as _;
use std::io;

use bytes::Bytes;
use gabion_client::{ChangeOptions, EntryKind, Error, ErrorCode, FsPath, Metadata, PathError, Precondition};
use pyo3::exceptions::PyValueError;
use pyo3::prelude::*;
use pyo3::sync::PyOnceLock;
use pyo3::types::PyBytes;

/// Returns the Python exception for `error`.
pub(crate) fn exception(py: Python<'_>, error: &Error, path: Option<&str>) -> PyErr {
    let local = error
        .source()
        .and_then(|source| source.downcast_ref::<io::Error>()?.raw_os_error());
    let (errno, details) = (local.unwrap_or_else(|| error.errno()), error.details());
    let fields = (
        errno,
        &details.message,
        path,
        error.code().name(),
        &details.help,
        error.report(),
    );
    let built = error_builder(py).and_then(|build| build.call1(fields));
    built.map_or_else(|failure| failure, PyErr::from_value)
}

/// Returns the function that builds exceptions. It is kept, because imports fail while the interpreter exits.
pub(crate) fn error_builder(py: Python<'_>) -> PyResult<&Bound<'_, PyAny>> {
    static BUILD: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
    BUILD.import(py, "gabionfs._errors", "build")
}

/// An error that is returned instead of raised, with its file name.
pub(crate) struct Failure(pub(crate) String, pub(crate) Error);

impl<'py> IntoPyObject<'py> for Failure {
    type Target = PyAny;
    type Output = Bound<'py, PyAny>;
    type Error = Infallible;

    fn into_pyobject(self, py: Python<'py>) -> Result<Self::Output, Infallible> {
        Ok(exception(py, &self.1, Some(&self.0))
            .into_value(py)
            .into_any()
            .into_bound(py))
    }
}

/// A path in the cluster, as an argument.
pub(crate) struct Path(pub(crate) FsPath);

impl FromPyObject<'_, '_> for Path {
    type Error = PyErr;

    fn extract(object: Borrowed<'_, '_, PyAny>) -> PyResult<Self> {
        let text: &str = object.extract()?;
        FsPath::parse(text).map(Self).map_err(|why| {
            let code = match why {
                PathError::TooLong | PathError::NameTooLong | PathError::TooDeep => ErrorCode::InvalidPath,
                PathError::Relative | PathError::Nul | PathError::Dots | PathError::Root => ErrorCode::InvalidArgument,
            };
            let error = Error::new(code, format!("cannot use the path {text:?}: {why}"));
            exception(object.py(), &error, Some(text))
        })
    }
}

/// Returns the options of a change that requires `version`, if one is given.
pub(crate) fn if_version(version: Option<&str>) -> PyResult<ChangeOptions> {
    let version = version.map(str::parse).transpose().map_err(PyValueError::new_err)?;
    Ok(version
        .map(|version| Precondition::Version(version).into())
        .unwrap_or_default())
}

/// A result that becomes `bytes`.
pub(crate) struct Data(pub(crate) Bytes);

impl<'py> IntoPyObject<'py> for Data {
    type Target = PyBytes;
    type Output = Bound<'py, PyBytes>;
    type Error = Infallible;

    fn into_pyobject(self, py: Python<'py>) -> Result<Self::Output, Infallible> {
        Ok(PyBytes::new(py, &self.0))
    }
}

/// The fields of `gabionfs.Entry`.
pub(crate) type Entry = (String, u32, u64, u64, f64, f64, String, Option<u32>, u8, Option<String>);

pub(crate) fn entry(path: FsPath, metadata: Metadata) -> Entry {
    let (version, entry) = (metadata.version().to_string(), metadata.entry);
    let crc = entry.known_crc().filter(|_| entry.is_file());
    let (format, target) = match entry.kind {
        EntryKind::File => (0o100_000, None),
        EntryKind::Directory => (0o040_000, None),
        EntryKind::Link { target } => (0o120_000, Some(target)),
    };
    (
        path.into(),
        format | entry.mode,
        entry.ino.0,
        entry.length,
        seconds(entry.modified_ms),
        seconds(metadata.changed_ms),
        version,
        crc,
        entry.replicas,
        target,
    )
}

pub(crate) fn seconds(ms: i64) -> f64 {
    ms as f64 / 1000.0
}
