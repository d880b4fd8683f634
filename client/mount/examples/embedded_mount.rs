//! Mounts the cluster at the given directory from within another program, until it is unmounted.

use gabion_client::terminal::Failure;
use gabion_client::{Config, FsPath};
use gabion_mount::{MountOptions, mount};

fn main() -> Result<(), Failure> {
    let missing = || Failure::usage("the mount point is missing", "name an empty directory");
    let mountpoint = std::env::args_os().nth(1).ok_or_else(missing)?;
    let options = MountOptions::new(Config::discover()?, FsPath::root(), mountpoint);
    mount(options)?.serve(futures_util::stream::empty())
}
