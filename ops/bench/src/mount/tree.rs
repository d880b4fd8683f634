//! A tree of small files, handled with the system calls that `tar x`, `git status`, `grep -r` and `rm -r` make. The library does the
//! same to a tree of its own, one file at a time.

use std::fs::{File, Permissions};
use std::io::{self, Write as _};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _, fchown};
use std::path::Path;
use std::time::SystemTime;

use anyhow::Result;

use super::{Bench, Goal, Mounted, SMALL, timed};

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
        let paths: Vec<_> = (0..count)
            .map(|number| self.path(&format!("round/put/{}", file(number))))
            .collect::<Result<_>>()?;

        let mut library = 0.0;
        for number in (0..count).step_by(FILES_PER_DIRECTORY as usize) {
            let path = self.path(&format!("round/put/{}", directory(number)))?;
            library += timed(async { Ok(client.create_dir_all(&path).await?) }).await?;
        }
        library += self
            .put_many(1, count, &SMALL, |number| format!("round/put/{}", file(number)))
            .await?;
        let seconds = mount("unpack")?
            .time(move |top| unpack(&top.join("tree"), count))
            .await?;
        self.record(
            "files unpacked, as by tar",
            count as f64,
            Goal::Ratio(0.5),
            library,
            seconds,
        );

        let library = timed(async {
            for path in &paths {
                client.stat(path).await?;
            }
            Ok(())
        });
        let library = library.await?;
        let check = move |top: &Path| {
            (0..count).try_for_each(|number| top.join("tree").join(file(number)).symlink_metadata().map(drop))
        };
        let seconds = mount("status")?.time(check).await?;
        self.record(
            "files checked, as by git status",
            count as f64,
            Goal::Ratio(1.0),
            library,
            seconds,
        );

        let library = timed(async {
            for path in &paths {
                client.read(path).await?;
            }
            Ok(())
        });
        let library = Box::pin(library).await?;
        let seconds = mount("read")?.time(|top| read_all(&top.join("tree"))).await?;
        self.record(
            "files read, as by grep -r",
            count as f64,
            Goal::Ratio(0.3),
            library,
            seconds,
        );

        let library = timed(async {
            for path in &paths {
                client.delete(path).await?;
            }
            Ok(())
        });
        let library = library.await?;
        let seconds = mount("remove")?
            .time(|top| std::fs::remove_dir_all(top.join("tree")))
            .await?;
        self.record(
            "files removed, as by rm -r",
            count as f64,
            Goal::Ratio(0.5),
            library,
            seconds,
        );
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
