//! `gabionfs._native`, the private extension module of the Python package. It starts calls of the client library, and the
//! package waits for them. `gabionfs/_native.pyi` declares its types, and `docs/design/python.md` explains the design.
//!
//! | module | task |
//! |---|---|
//! | [`runtime`] | the threads, and the state that a forked child must not touch |
//! | [`call`] | an operation in progress, and how its end reaches a thread or an event loop |
//! | [`buffer`] | lends Python's memory to the runtime's threads |
//! | [`finaliser`] | runs Python code when an object is freed |
//! | [`exit`] | ends the last files when the exit status is known |
//! | [`destination`] | the version and the quotas at the path of a new file |
//! | [`convert`] | paths, entries and errors |
//! | [`connection`] | settings, and the client |
//! | [`names`], [`read`], [`write`](mod@write), [`edit`], [`transfer`] | the operations |
//!
//! Invariant: the runtime's threads never call Python and own no Python object, so the interpreter can exit at any time.

// `cargo test --lib` ignores `test = false`, and its program must link without libpython.
#![cfg(not(test))]

mod buffer;
mod call;
mod clients;
mod connection;
mod convert;
mod destination;
mod edit;
mod exit;
mod finaliser;
mod names;
mod processor;
mod read;
mod runtime;
mod transfer;
mod write;

#[pyo3::pymodule]
mod _native {
    #[pymodule_export]
    use crate::call::{Call, Notifier};
    #[pymodule_export]
    use crate::connection::{Connection, Settings};
    #[pymodule_export]
    use crate::edit::Editor;
    #[pymodule_export]
    use crate::exit::{record_loss, settle, store_postponed, supersede_postponed, watch_exit};
    #[pymodule_export]
    use crate::finaliser::Finaliser;
    #[pymodule_export]
    use crate::names::Names;
    #[pymodule_export]
    use crate::read::{Blocks, Reader};
    #[pymodule_export]
    use crate::runtime::{abandon, start};
    #[pymodule_export]
    use crate::write::Writer;

    #[pymodule_export]
    const VERSION: &str = env!("CARGO_PKG_VERSION");
}
