//! Writes new files.

use std::sync::Arc;

use gabion_client::buffered::Draft;
use gabion_client::{ChangeOptions, Client, CreateOptions, Error, FsPath};
use parking_lot::Mutex;
use pyo3::exceptions::PyRuntimeError;
use pyo3::prelude::*;
use tokio::task::JoinSet;

use crate::buffer::{Lender, Loan};
use crate::call::{Call, Meter, Output, Progress, Setup, task_failed};
use crate::convert::{self, Data, Entry, Failure, Path};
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
        let file = Draft::create(&client, &path, options).await?;
        Ok(Writer {
            is_seekable: file.is_seekable(),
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
    let mut steps = Steps::of(data);
    while let Some(step) = steps.next(&path)? {
        file.write(step).await?;
    }
    let metadata = file.finish_with(change).await?;
    let mut progress = meter.lock();
    (progress.bytes_done, progress.files_done) = (metadata.entry.length, 1);
    Ok(convert::entry(path, metadata))
}

/// Copies lent memory a step at a time.
struct Steps {
    data: Loan,
    left: usize,
    step: Vec<u8>,
}

impl Steps {
    fn of(data: Loan) -> Self {
        let left = data.length as usize;
        let step = vec![0; left.min(STEP_BYTES)];
        Self { data, left, step }
    }

    /// Returns the next bytes for the file at `path`, or `None` at the end.
    fn next(&mut self, path: &FsPath) -> Result<Option<&[u8]>, Error> {
        self.step.truncate(self.left);
        self.left -= self.step.len();
        if !self.data.take(&mut self.step) {
            return Err(Error::interrupted(format_args!("cannot write {path}")));
        }
        Ok((!self.step.is_empty()).then_some(self.step.as_slice()))
    }
}

/// A new file. Each call takes the file out and returns it only on success.
#[pyclass(frozen)]
pub(crate) struct Writer {
    file: Local<Arc<Mutex<Option<Box<Draft>>>>>,
    change: ChangeOptions,
    #[pyo3(get)]
    is_seekable: bool,
}

impl Writer {
    fn take(&self) -> PyResult<Box<Draft>> {
        let file = self.file.get()?.lock().take();
        file.ok_or_else(|| PyRuntimeError::new_err("an earlier write to this file has not completed"))
    }

    fn call<T: Output, F>(&self, setup: Setup, work: impl FnOnce(Box<Draft>) -> F) -> PyResult<Call>
    where
        F: Future<Output = Result<(Box<Draft>, T), Error>> + Send + 'static,
    {
        let (work, home) = (Box::pin(work(self.take()?)), Arc::clone(self.file.get()?));
        setup.start(async move {
            let (file, result) = work.await?;
            *home.lock() = Some(file);
            Ok(result)
        })
    }
}

#[pymethods]
impl Writer {
    fn reserve(&self, length: u64) -> PyResult<Call> {
        self.call(Setup::default(), |file| file.reserve(length))
    }

    fn write(&self, mut offset: u64, data: &Bound<'_, PyAny>) -> PyResult<Call> {
        let (lender, loan) = Lender::source(data)?;
        let setup = Setup {
            lenders: vec![lender],
            ..Setup::default()
        };
        self.call(setup, |mut file| async move {
            let mut steps = Steps::of(loan);
            while let Some(step) = steps.next(file.path())? {
                file = file.write(offset, step).await?;
                offset += step.len() as u64;
            }
            Ok((file, ()))
        })
    }

    fn read(&self, offset: u64, length: u64) -> PyResult<Call> {
        self.call(Setup::default(), |file| async move {
            let (file, bytes) = file.read(offset..offset.saturating_add(length)).await?;
            Ok((file, Data(bytes)))
        })
    }

    fn truncate(&self, length: u64) -> PyResult<Call> {
        self.call(Setup::default(), |file| async move {
            Ok((file.truncate(length).await?, ()))
        })
    }

    fn finish(&self) -> PyResult<Call> {
        let (file, change) = (self.take()?, self.change.clone());
        Call::start(async move { Ok(convert::entry(file.path().clone(), file.finish(change).await?)) })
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
