//! A mount stays within `--memory`, however many files it has seen.

use gabion_tests::mount::Mount;
use gabion_tests::{Cluster, MIB};

#[test]
fn a_million_files_fit_into_the_memory_of_a_mount() {
    needs!();
    let cluster = Cluster::plan().masters(1).start();
    let mount = Mount::start(&cluster, &["--write-back", "--memory", "256MiB"]);
    let script = "set +x; mkdir d; cd d; mkdir {1..1000}; for d in *; do (cd $d; touch file-number-{1..1000}); done
        [ $(find . -type f -size 0 | wc -l) = 1000000 ]";
    mount.run(script);
    let peak = mount.peak_memory();
    eprintln!("the mount took {} MiB", peak / MIB);
    assert!(peak <= 256 * MIB);
}
