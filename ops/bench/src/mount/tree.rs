//! A tree of small files, handled with the system calls that `tar x`, `git status`, `grep -r` and `rm -r` make. The library does the
//! same to a tree of its own, one file at a time.

use std::fs::{File, Permissions};
use std::io::{self, Write as _};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _, fchown};
use std::path::Path;
use std::time::SystemTime;

use anyhow::Result;

use super::{Bench, Goal, Mounted, SMALL, time_each};

/// Source trees have about this many files in a directory.
const FILES_PER_DIRECTORY: u64 = 8;

/// Returns the path of a file below the top of its tree. Paths ascend with the number, as in Git's index.
fn file(number: u64) -> String {
    format!("{}/{number:06}", directory(number))
}

fn directory(number: u64) -> String {
    format!("{:06}", number / FILES_PER_DIRECTORY)
}

impl Bench<'_> {
    /// Measures the four steps. Each gets a new mount below `mountpoints`, because caches have expired between such commands.
    pub(super) async fn tree(&mut self, mountpoints: &Path) -> Result<()> {
        let (client, count, top) = (self.client, self.arguments.count, self.path("round")?);
        let mount = |step: &str| Mounted::new(&top, mountpoints.join(step));
        let name = |number| format!("round/put/{}", file(number));
        let parent = |index| format!("round/put/{}", directory(index * FILES_PER_DIRECTORY));
        let paths = self.paths(count, name)?;
        let directories = self.paths(count.div_ceil(FILES_PER_DIRECTORY), parent)?;

        let library = time_each(&directories, async |path| client.create_dir_all(path).await).await?;
        let library = library + self.put_many(1, count, &SMALL, name).await?;
        let mut record =
            |what, ratio, library, seconds| self.record(what, count as f64, Goal::Ratio(ratio), library, seconds);
        let tar = move |top: &Path| unpack(&top.join("tree"), count);
        let seconds = mount("unpack")?.time(tar).await?;
        record("files unpacked, as by tar", 0.5, library, seconds);

        let library = time_each(&paths, async |path| client.stat(path).await).await?;
        let check = move |top: &Path| {
            (0..count).try_for_each(|number| top.join("tree").join(file(number)).symlink_metadata().map(drop))
        };
        let seconds = mount("status")?.time(check).await?;
        record("files checked, as by git status", 1.0, library, seconds);

        let library = time_each(&paths, async |path| client.read(path).await).await?;
        let seconds = mount("read")?.time(|top| read_all(&top.join("tree"))).await?;
        record("files read, as by grep -r", 0.3, library, seconds);

        let library = time_each(&paths, async |path| client.delete(path).await).await?;
        let remove = |top: &Path| std::fs::remove_dir_all(top.join("tree"));
        let seconds = mount("remove")?.time(remove).await?;
        record("files removed, as by rm -r", 0.5, library, seconds);
        Ok(())
    }
}

/// Creates `count` files as GNU tar does for root: the owner and the final mode are set before the file is closed.
fn unpack(top: &Path, count: u64) -> io::Result<()> {
    std::fs::create_dir(top)?;
    let own = top.metadata()?;
    for number in 0..count {
        if number % FILES_PER_DIRECTORY == 0 {
            std::fs::create_dir(top.join(directory(number)))?;
        }
        let mut new = File::options()
            .write(true)
            .create_new(true)
            .mode(0o600)
            .open(top.join(file(number)))?;
        new.write_all(&SMALL)?;
        new.set_modified(SystemTime::UNIX_EPOCH)?;
        fchown(&new, Some(own.uid()), Some(own.gid()))?;
        new.set_permissions(Permissions::from_mode(0o644))?;
    }
    Ok(())
}

fn read_all(top: &Path) -> io::Result<()> {
    for directory in top.read_dir()? {
        for file in directory?.path().read_dir()? {
            std::fs::read(file?.path())?;
        }
    }
    Ok(())
}
