//! The directories `state/<n>/` and the pointer `state/CURRENT`, which names the current one.
//!
//! A snapshot is installed beside the old rows and becomes current by one rename. Readers of the old rows keep them;
//! their directory is removed when the last of these readers has finished.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::RwLock;

use super::damage::DamageAlarm;
use super::memory::Memory;
use super::state_db::StateDb;
use super::{StoreError, durable};

/// The current state rows of a master, replaceable while in use.
#[derive(Debug)]
pub struct States {
    root: PathBuf,
    memory: Memory,
    pub(crate) alarm: DamageAlarm,
    current: RwLock<(u64, Arc<StateDb>)>,
}

fn pointer(root: &Path) -> PathBuf {
    root.join("CURRENT")
}

/// Returns the number of the current directory, or `None` if the pointer does not exist.
pub(crate) fn current_number(root: &Path) -> Result<Option<u64>, StoreError> {
    let path = pointer(root);
    let Some(bytes) = durable::read_file(&path)? else {
        return Ok(None);
    };
    let text = String::from_utf8_lossy(&bytes);
    let number = text.trim_end().parse().map(Some);
    number.map_err(|_| StoreError::damaged(path, format!("{text:?} is not a number")))
}

/// Fails if there are rows although the pointer is missing. The pointer is written before the first row, so it was lost
/// then, and this is not a first start.
fn refuse_data_without_pointer(root: &Path) -> Result<(), StoreError> {
    for name in durable::list(root)? {
        if name.parse::<u64>().is_ok() && root.join(&name).join("CURRENT").exists() {
            let why = format!("this file is missing, although there is a metadata database in {name}/");
            return Err(StoreError::damaged(pointer(root), why));
        }
    }
    Ok(())
}

impl States {
    /// Opens the current rows below `root`; creates an empty database on the first start.
    pub fn open(root: &Path, memory: &Memory) -> Result<Self, StoreError> {
        durable::create_dir(root)?;
        durable::remove_leftovers(root)?;
        let number = match current_number(root)? {
            Some(number) => number,
            None => {
                refuse_data_without_pointer(root)?;
                durable::create_dir(&root.join("1"))?;
                durable::write_file(&pointer(root), b"1\n")?;
                1
            }
        };
        let current = root.join(number.to_string());
        if !current.is_dir() {
            // RocksDB would create an empty one, and this master would have forgotten what it applied.
            return Err(StoreError::damaged(
                current,
                "this directory is missing, although the CURRENT file refers to it",
            ));
        }
        for name in durable::list(root)? {
            if name.parse::<u64>().is_ok_and(|other| other != number) {
                durable::remove_dir(&root.join(name))?;
            }
        }
        let alarm = DamageAlarm::default();
        let db = StateDb::open(&current, memory)?.with_alarm(&alarm);
        Ok(Self {
            root: root.to_owned(),
            memory: memory.clone(),
            alarm,
            current: RwLock::new((number, Arc::new(db))),
        })
    }

    /// Returns the current rows.
    pub fn current(&self) -> Arc<StateDb> {
        Arc::clone(&self.current.read().1)
    }

    /// Copies the complete database in `source` and makes the copy the current rows, if `check` accepts it.
    ///
    /// # Errors
    /// [`StoreError`]; the former rows then stay current.
    pub(crate) fn install(
        &self,
        source: &Path,
        check: impl FnOnce(&StateDb) -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        let number = self.current.read().0 + 1;
        let target = self.root.join(number.to_string());
        let temporary = durable::temporary_name(&target);
        durable::remove_dir(&temporary)?;
        durable::remove_dir(&target)?;
        durable::clone_database(source, &temporary)?;
        durable::publish(&temporary, &target)?;
        let db = StateDb::open(&target, &self.memory)?.with_alarm(&self.alarm);
        check(&db)?;
        durable::write_file(&pointer(&self.root), format!("{number}\n").as_bytes())?;
        let mut current = self.current.write();
        let (_, old) = std::mem::replace(&mut *current, (number, Arc::new(db)));
        old.remove_when_unused();
        Ok(())
    }
}
