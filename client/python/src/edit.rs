//! Changes existing files.

use std::sync::Arc;

use bytes::Bytes;
use gabion_client::{Client, CreateOptions, Error, FsPath, buffered};
use pyo3::prelude::*;
use tokio::sync::{Mutex, OwnedMutexGuard};

use crate::call::{Call, Output, Setup};
use crate::convert::Data;
use crate::exit::{self, Verdict};
use crate::runtime::Local;

/// Returns an editor and the file's length. With `create`, a missing file is created.
pub(crate) async fn open(client: Client, path: FsPath, create: Option<CreateOptions>) -> Result<(Editor, u64), Error> {
    if let Some(options) = create {
        client.create_if_missing(&path, options).await?;
    }
    let editor = buffered::Editor::open(&client, &path).await?;
    let length = editor.length();
    Ok((Editor(Local::new(Arc::new(Mutex::new(editor)))), length))
}

/// Appends a record to a file, which is created if it is missing.
pub(crate) async fn append(client: Client, path: FsPath, record: Vec<u8>) -> Result<u64, Error> {
    let file = match client.open_file(&path).await {
        Err(error) if error.is_not_found() => {
            client.create_if_missing(&path, CreateOptions::default()).await?;
            client.open_file(&path).await?
        }
        opened => opened?,
    };
    file.append(record).await
}

/// A file that is changed in place. Each change returns the new length.
#[pyclass(frozen)]
pub(crate) struct Editor(Local<Arc<Mutex<buffered::Editor>>>);

impl Editor {
    fn call<T: Output, F>(
        &self,
        work: impl FnOnce(OwnedMutexGuard<buffered::Editor>) -> F + Send + 'static,
    ) -> PyResult<Call>
    where
        F: Future<Output = Result<T, Error>> + Send,
    {
        let editor = Arc::clone(self.0.get()?);
        let setup = Setup {
            is_eager: true,
            ..Setup::default()
        };
        setup.start(async move { work(editor.lock_owned().await).await })
    }
}

#[pymethods]
impl Editor {
    fn read(&self, offset: u64, length: u64) -> PyResult<Call> {
        self.call(move |mut file| async move { file.read(offset..offset.saturating_add(length)).await.map(Data) })
    }

    fn write(&self, offset: u64, data: &[u8]) -> PyResult<Call> {
        let data = Bytes::copy_from_slice(data);
        self.call(move |mut file| async move { file.write(offset, data).await.map(|()| file.length()) })
    }

    fn append(&self, record: &[u8]) -> PyResult<Call> {
        let record = Bytes::copy_from_slice(record);
        self.call(move |mut file| async move { file.append(record).await.map(|()| file.length()) })
    }

    fn truncate(&self, length: u64) -> PyResult<Call> {
        self.call(move |mut file| async move { file.truncate(length).await.map(|()| file.length()) })
    }

    fn quota_left(&self) -> PyResult<Call> {
        self.call(|file| async move { file.quota_left().await })
    }

    fn flush_at_exit(&self, rank: i64, path: String) -> PyResult<()> {
        let editor = Arc::clone(self.0.get()?);
        exit::postpone(rank, path, move |verdict| async move {
            match verdict {
                Verdict::Store => editor.lock_owned().await.close().await,
                Verdict::Discard => Ok(()),
            }
        });
        Ok(())
    }

    fn close(&self) -> PyResult<Call> {
        self.call(|mut file| async move { file.close().await.map(|()| file.length()) })
    }

    fn flush(&self) -> PyResult<Call> {
        self.call(|mut file| async move { file.flush().await.map(|()| file.length()) })
    }
}
