//! Writes new files.

use std::sync::Arc;

use gabion_client::{ChangeOptions, Client, CreateOptions, Error, FileWriter, FsPath};
use parking_lot::Mutex;
use pyo3::exceptions::PyRuntimeError;
use pyo3::prelude::*;
use tokio::task::JoinSet;

use crate::buffer::{Lender, Loan};
use crate::call::{Call, Meter, Progress, Setup, task_failed};
use crate::convert::{self, Entry, Failure, Path};
use crate::runtime::Local;

/// Python's memory is copied in steps that fit into the processor's cache.
const STEP_BYTES: usize = 64 << 10;

#[derive(FromPyObject)]
pub(crate) struct Options {
    overwrite: bool,
    if_version: Option<String>,
    parents: bool,
    replicas: Option<u8>,
}

impl Options {
    pub(crate) fn file(&self) -> CreateOptions {
        CreateOptions {
            replace: self.overwrite,
            parents: self.parents,
            replicas: self.replicas,
            ..CreateOptions::default()
        }
    }

    fn change(&self) -> PyResult<ChangeOptions> {
        convert::if_version(self.if_version.as_deref())
    }
}

pub(crate) fn create(client: Client, path: FsPath, options: &Options) -> PyResult<Call> {
    let (options, change) = (options.file(), options.change()?);
    Call::start(async move {
        let file = client.create(&path, options).await?;
        Ok(Writer {
            file: Local::new(Arc::new(Mutex::new(Some(file)))),
            change,
        })
    })
}

pub(crate) fn one(client: Client, path: FsPath, data: &Bound<'_, PyAny>, options: &Options) -> PyResult<Call> {
    let (lender, loan) = Lender::source(data)?;
    let meter = Progress::of_one_file(loan.length);
    let setup = Setup {
        lenders: vec![lender],
        meter: Some(Arc::clone(&meter)),
        ..Setup::default()
    };
    setup.start(store(client, path, loan, (options.file(), options.change()?), meter))
}

/// Starts to write `files`. The result is the first failure, after which no other file is started.
pub(crate) fn many(
    client: Client,
    files: Vec<(Path, Bound<'_, PyAny>)>,
    options: &Options,
    concurrency: usize,
) -> PyResult<Call> {
    let (mut setup, mut waiting, options) = (Setup::default(), Vec::new(), (options.file(), options.change()?));
    for (path, data) in files.into_iter().rev() {
        let (lender, loan) = Lender::source(&data)?;
        setup.lenders.push(lender);
        waiting.push((path.0, loan));
    }
    setup.start(async move {
        let (mut running, mut failure) = (JoinSet::new(), None);
        loop {
            while failure.is_none()
                && running.len() < concurrency.max(1)
                && let Some((path, loan)) = waiting.pop()
            {
                let storing = Box::pin(store(
                    client.clone(),
                    path.clone(),
                    loan,
                    options.clone(),
                    Meter::default(),
                ));
                running.spawn(async move { storing.await.err().map(|error| Failure(path.into(), error)) });
            }
            let Some(ended) = running.join_next().await else {
                return Ok(failure);
            };
            let failed = ended.map_err(task_failed)?;
            failure = failure.or(failed);
        }
    })
}

async fn store(
    client: Client,
    path: FsPath,
    data: Loan,
    (options, change): (CreateOptions, ChangeOptions),
    meter: Meter,
) -> Result<Entry, Error> {
    let mut file = client.create(&path, options.length_hint(data.length)).await?;
    let observed = Arc::clone(&meter);
    file.on_progress(move |bytes| {
        let mut progress = observed.lock();
        progress.bytes_done = progress.bytes_done.max(bytes);
    });
    copy(&data, &mut file).await?;
    let metadata = file.finish_with(change).await?;
    let mut progress = meter.lock();
    (progress.bytes_done, progress.files_done) = (data.length, 1);
    Ok(convert::entry(path, metadata))
}

async fn copy(data: &Loan, file: &mut FileWriter) -> Result<(), Error> {
    let mut left = data.length as usize;
    let mut step = vec![0; left.min(STEP_BYTES)];
    while left > 0 {
        step.truncate(left);
        if !data.take(&mut step) {
            return Err(Error::interrupted(format_args!("cannot write {}", file.path())));
        }
        file.write(&step).await?;
        left -= step.len();
    }
    Ok(())
}

/// A new file. Each write takes the file out and returns it only on success, so a file that lacks data cannot be finished.
#[pyclass(frozen)]
pub(crate) struct Writer {
    file: Local<Arc<Mutex<Option<FileWriter>>>>,
    change: ChangeOptions,
}

impl Writer {
    fn take(&self) -> PyResult<FileWriter> {
        let file = self.file.get()?.lock().take();
        file.ok_or_else(|| PyRuntimeError::new_err("an earlier write to this file has not completed"))
    }
}

#[pymethods]
impl Writer {
    fn write(&self, data: &Bound<'_, PyAny>) -> PyResult<Call> {
        let (lender, loan) = Lender::source(data)?;
        let (mut file, home) = (self.take()?, Arc::clone(self.file.get()?));
        let setup = Setup {
            lenders: vec![lender],
            ..Setup::default()
        };
        setup.start(async move {
            copy(&loan, &mut file).await?;
            *home.lock() = Some(file);
            Ok(())
        })
    }

    fn finish(&self) -> PyResult<Call> {
        let (file, change) = (self.take()?, self.change.clone());
        Call::start(async move { Ok(convert::entry(file.path().clone(), file.finish_with(change).await?)) })
    }

    fn abort(&self) -> PyResult<Call> {
        let file = self.file.get()?.lock().take();
        Call::start(async move {
            match file {
                // Its own task continues if the caller stops waiting.
                Some(file) => tokio::spawn(file.abort()).await.map_err(task_failed)?,
                None => Ok(()),
            }
        })
    }
}
