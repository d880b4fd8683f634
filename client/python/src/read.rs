//! Reads files.

use std::sync::{Arc, Once, Weak};
use std::time::Duration;

use futures_util::StreamExt as _;
use gabion_client::buffered::ReadAhead;
use gabion_client::{AttributeFilter, Client, Error, FileReader, FileStream, FsPath, Ino};
use gabion_protocol::limits::PACKET_BYTES;
use pyo3::prelude::*;
use tokio::sync::{Mutex, Semaphore};

use crate::buffer::{Lender, Loan};
use crate::call::{Call, Progress, Setup};
use crate::convert::{self, Data, Entry, Failure};
use crate::runtime::Local;

/// A result of up to this length is copied while the GIL is held.
const SHORT_BYTES: u64 = PACKET_BYTES as u64;
/// How often an open file checks whether its read-ahead is idle.
const SWEEP: Duration = Duration::from_secs(2);

/// A client, and the memory that its open files share for reading ahead.
#[derive(Clone)]
pub(crate) struct Source {
    pub(crate) client: Client,
    memory: Arc<Semaphore>,
}

#[derive(IntoPyObject)]
pub(crate) enum Content {
    Short(Data),
    /// The file, offset and length for a second call, which reads directly into Python's memory.
    Long(Reader, u64, u64),
}

#[derive(IntoPyObject)]
pub(crate) enum Attempt {
    Read(Data),
    Failed(Failure),
}

impl Source {
    pub(crate) fn new(client: Client, memory_bytes_max: u64) -> Self {
        let bytes = (memory_bytes_max / 2).min(Semaphore::MAX_PERMITS as u64);
        let memory = Arc::new(Semaphore::new(bytes as usize));
        Self { client, memory }
    }

    pub(crate) async fn open(self, path: FsPath) -> Result<(Reader, Entry), Error> {
        let (file, metadata) = self.client.at(Ino::ROOT).open(&path, AttributeFilter::None).await?;
        Ok((self.reader(file), convert::entry(path, metadata)))
    }

    pub(crate) fn open_bookmark(self, bookmark: &str) -> Result<Reader, Error> {
        self.client.open_bookmark(bookmark).map(|file| self.reader(file))
    }

    /// Reads a range. A negative `offset` counts from the end.
    pub(crate) async fn read(self, path: FsPath, offset: i64, length: Option<u64>) -> Result<Content, Error> {
        let file = self.client.open(&path).await?;
        let size = file.entry().length;
        let offset = u64::try_from(offset).unwrap_or_else(|_| size.saturating_add_signed(offset));
        Ok(match available(&file, offset, length.unwrap_or(size)) {
            length @ ..=SHORT_BYTES => Content::Short(Data(file.read_at(offset, length).await?)),
            length => Content::Long(self.reader(file), offset, length),
        })
    }

    pub(crate) async fn read_many(
        self,
        paths: Vec<FsPath>,
        concurrency: usize,
        stops_at_failure: bool,
    ) -> Result<Vec<Attempt>, Error> {
        let mut reads = self.client.read_many(paths.clone(), concurrency);
        let mut attempts = Vec::with_capacity(paths.len());
        while let Some(read) = reads.next().await {
            let is_last = read.is_err() && stops_at_failure;
            attempts.push(match read {
                Ok(bytes) => Attempt::Read(Data(bytes)),
                Err(error) => Attempt::Failed(Failure(paths[attempts.len()].to_string(), error)),
            });
            if is_last {
                break;
            }
        }
        Ok(attempts)
    }

    fn reader(self, file: FileReader) -> Reader {
        Reader(Local::new(Arc::new(OpenFile {
            file,
            ahead: ReadAhead::default(),
            memory: self.memory,
            sweeper: Once::new(),
        })))
    }
}

/// Returns how many of `length` bytes at `offset` the file has.
fn available(file: &FileReader, offset: u64, length: u64) -> u64 {
    file.entry().length.saturating_sub(offset).min(length)
}

struct OpenFile {
    file: FileReader,
    ahead: ReadAhead,
    memory: Arc<Semaphore>,
    sweeper: Once,
}

async fn sweep(file: Weak<OpenFile>) {
    while file.upgrade().inspect(|file| file.ahead.free_if_idle()).is_some() {
        tokio::time::sleep(SWEEP).await;
    }
}

/// A file that is open for reading. Python keeps the position.
#[pyclass(frozen)]
pub(crate) struct Reader(Local<Arc<OpenFile>>);

impl Reader {
    fn fill(&self, (lender, loan): (Lender, Loan), offset: u64, reads_ahead: bool) -> PyResult<Call> {
        let open = Arc::clone(self.0.get()?);
        let length = available(&open.file, offset, loan.length);
        // A read of the whole file has nothing ahead of it, and verifies the file's checksum.
        let reads_ahead = reads_ahead && length < open.file.entry().length;
        let meter = Progress::of_one_file(length);
        let setup = Setup {
            lenders: vec![lender],
            meter: Some(Arc::clone(&meter)),
            is_eager: length <= SHORT_BYTES,
            ..Setup::default()
        };
        setup.start(async move {
            let sink = |bytes: &[u8]| {
                loan.put(bytes);
                meter.lock().bytes_done += bytes.len() as u64;
            };
            if reads_ahead {
                open.sweeper
                    .call_once(|| drop(tokio::spawn(sweep(Arc::downgrade(&open)))));
                open.ahead
                    .read_into(&open.file, offset..offset + length, &open.memory, sink)
                    .await?;
            } else {
                open.file.read_into(offset, length, sink).await?;
            }
            meter.lock().files_done = 1;
            Ok(length)
        })
    }
}

#[pymethods]
impl Reader {
    fn bookmark(&self) -> PyResult<String> {
        Ok(self.0.get()?.file.bookmark())
    }

    fn read(&self, py: Python<'_>, offset: u64, length: u64, reads_ahead: bool) -> PyResult<Call> {
        let length = available(&self.0.get()?.file, offset, length);
        self.fill(Lender::new_bytes(py, length)?, offset, reads_ahead)
    }

    fn read_into(&self, buffer: &Bound<'_, PyAny>, offset: u64, reads_ahead: bool) -> PyResult<Call> {
        self.fill(Lender::target(buffer)?, offset, reads_ahead)
    }

    fn read_ranges(&self, ranges: Vec<(u64, u64)>) -> PyResult<Call> {
        let file = self.0.get()?.file.clone();
        let ranges = Vec::from_iter(
            ranges
                .into_iter()
                .map(|(offset, length)| offset..offset.saturating_add(length)),
        );
        Call::start(async move { Ok(Vec::from_iter(file.read_ranges(&ranges).await?.into_iter().map(Data))) })
    }

    fn blocks(&self, offset: u64, length: u64) -> PyResult<Blocks> {
        let file = &self.0.get()?.file;
        let stream = file.stream_range(offset, available(file, offset, length));
        Ok(Blocks(Local::new(Arc::new(Mutex::new(stream)))))
    }
}

/// The pieces of a range, in order.
#[pyclass(frozen)]
pub(crate) struct Blocks(Local<Arc<Mutex<FileStream>>>);

#[pymethods]
impl Blocks {
    fn next(&self) -> PyResult<Call> {
        let stream = Arc::clone(self.0.get()?);
        let setup = Setup {
            is_eager: true,
            ..Setup::default()
        };
        setup.start(async move { Ok(stream.lock().await.next().await?.map(Data)) })
    }
}
