//! Writes new files.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use gabion_client::buffered::Draft;
use gabion_client::{ChangeOptions, Client, CreateOptions, Error, ErrorCode, FsPath, Precondition};
use parking_lot::Mutex;
use pyo3::exceptions::PyRuntimeError;
use pyo3::prelude::*;
use tokio::task::JoinSet;

use crate::buffer::{Lender, Loan};
use crate::call::{Call, Meter, Output, Progress, Setup, task_failed};
use crate::convert::{self, Data, Entry, Failure, Path};
use crate::destination::{Destination, file_at};
use crate::exit::{self, Verdict};
use crate::runtime::Local;

/// Python's memory is copied in steps that fit into the processor's cache.
const STEP_BYTES: usize = 64 << 10;

#[derive(FromPyObject)]
pub(crate) struct Options {
    overwrite: bool,
    if_version: Option<String>,
    parents: bool,
    replicas: Option<u8>,
    /// The mode of the file that the new one is a copy of.
    source_mode: Option<u32>,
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
    let (source_mode, mut options, change) = (options.source_mode, options.file(), options.change()?);
    Call::start(async move {
        options.mode = source_mode.map(|mode| client.mode_for_copy(mode));
        let is_conditional = !options.replace || change.precondition.is_some();
        let (file, destination) = tokio::join!(
            Box::pin(Draft::create(&client, &path, options)),
            Box::pin(Destination::inspect(&client, &path))
        );
        let (file, destination) = (file?, destination?);
        if !destination.may_have_quota {
            file.skip_reservations();
        }
        Ok(Writer {
            file: Local::new(Arc::new(Mutex::new(Some(file)))),
            client: Local::new(client),
            change,
            is_conditional,
            unchanged: destination.unchanged,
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

/// Results in the new file, or in `None` if another writer's file was kept instead.
type Publication = BoxFuture<'static, Result<Option<Entry>, Error>>;

async fn publish(file: Box<Draft>, change: ChangeOptions) -> Result<Option<Entry>, Error> {
    Ok(Some(convert::entry(file.path().clone(), file.finish(change).await?)))
}

async fn publish_unless_superseded(
    client: Client,
    file: Box<Draft>,
    unchanged: Option<Precondition>,
) -> Result<Option<Entry>, Error> {
    let path = file.path().clone();
    if unchanged.is_none() && file_at(&client, &path).await?.is_some() {
        return file.abort().await.map(|()| None);
    }
    match publish(file, unchanged.map(ChangeOptions::from).unwrap_or_default()).await {
        // If no other file has taken the path, the data is lost rather than outdated.
        Err(error) if error.code() == ErrorCode::PreconditionFailed => {
            file_at(&client, &path).await?.map(|_| None).ok_or(error)
        }
        result => result,
    }
}

/// A new file. Each call takes the file out and returns it only on success.
#[pyclass(frozen)]
pub(crate) struct Writer {
    file: Local<Arc<Mutex<Option<Box<Draft>>>>>,
    client: Local<Client>,
    change: ChangeOptions,
    /// Whether the program's own condition already protects a newer file.
    is_conditional: bool,
    /// See [`Destination::unchanged`].
    unchanged: Option<Precondition>,
}

impl Writer {
    fn take(&self) -> PyResult<Box<Draft>> {
        let file = self.file.get()?.lock().take();
        file.ok_or_else(|| PyRuntimeError::new_err("an earlier write to this file has not completed"))
    }

    /// Returns the function that publishes the file. A forgotten file replaces only the version that it was opened over, or
    /// `predecessor`, which an older file of this process has published since.
    fn publisher(
        &self,
        is_forgotten: bool,
        predecessor: Option<&str>,
    ) -> PyResult<impl FnOnce(Box<Draft>) -> Publication + Send + use<>> {
        let (client, change) = (self.client.get()?.clone(), self.change.clone());
        let unchanged = convert::if_version(predecessor)?.precondition.or(self.unchanged);
        let yields = is_forgotten && !self.is_conditional;
        Ok(move |file: Box<Draft>| -> Publication {
            match yields {
                true => Box::pin(publish_unless_superseded(client, file, unchanged)),
                false => Box::pin(publish(file, change)),
            }
        })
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

    fn finish(&self, is_forgotten: bool, predecessor: Option<&str>) -> PyResult<Call> {
        Call::start(self.publisher(is_forgotten, predecessor)?(self.take()?))
    }

    fn finish_at_exit(&self, rank: i64, is_forgotten: bool, predecessor: Option<&str>) -> PyResult<()> {
        let (publish, file) = (self.publisher(is_forgotten, predecessor)?, self.take()?);
        let path = file.path().clone();
        exit::postpone(rank, path.to_string(), move |verdict| async move {
            if matches!(verdict, Verdict::Discard) {
                return file.abort().await;
            }
            if publish(file).await?.is_none() {
                let loss = format!("{path} was never closed, and another writer has changed it");
                exit::say(&loss);
                exit::record_loss(loss);
            }
            Ok(())
        });
        Ok(())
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
