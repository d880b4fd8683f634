//! POSIX ACLs behave as on a local disk, and survive every way in which a file is copied or brought back.

use gabion_tests::mount::Mount;
use gabion_tests::scaled;

use super::{FOLDER, has_servers, on_machine, small_cluster};

fn compare(options: &[&str], seed: u32, calls: u32) {
    let cluster = small_cluster();
    let mounts = [(); 2].map(|()| Mount::start(&cluster, &[&["--allow-other"], options].concat()));
    let script = format!("chmod 755 $M/.. $OTHER/..; python3 -I {FOLDER}/acls.py $L {seed} {calls} $M $OTHER");
    eprintln!(
        "{}",
        mounts[0]
            .shell(&script)
            .env("OTHER", mounts[1].path())
            .run()
            .ok()
            .text()
    );
}

#[test]
fn four_users_get_the_same_results_as_on_a_local_disk() {
    needs!();
    compare(&[], 1, scaled(3000, 100_000));
}

#[test]
fn write_back_predicts_what_the_masters_decide() {
    needs!();
    compare(&["--write-back"], 2, scaled(2000, 20_000));
}

/// Creates `$L/tree`, and defines `same DIRECTORY`, which compares the permissions there with that tree's.
const TREE: &str = r#"
    enter_own_mount; mkdir -p $L/tree/{shared,plain}; (cd $L/tree
    echo a > shared/older; echo b > plain/f; echo c > plain/private
    chown -R ann:lab shared; chmod 2770 shared; setfacl -d -m g:lab:rwx,u:eve:r-x shared; echo d > shared/newer
    chmod 600 plain/private; setfacl -m u:bob:rw plain/private)
    permissions() (cd $1; find . -mindepth 1 | sort | xargs getfacl)
    same() { diff <(permissions $L/tree) <(permissions $1); }
"#;

#[test]
fn acls_survive_transfers_copies_snapshots_and_restores() {
    if !has_servers() {
        return;
    }
    let cluster = small_cluster();
    let mount = Mount::start(&cluster, &["--allow-other"]);
    let script = r#"
        # Every copy arrives below a default ACL, which it must not inherit.
        mkdir open $L/open; setfacl -d -m u:eve:rwx open $L/open
        rsync -aAX $L/tree/ open/rsync; same open/rsync
        gabion upload -qr --preserve $L/tree /open/up; same open/up
        gabion sync -q --preserve $L/tree gabion:/open/sync; same open/sync
        gabion download -qr --preserve /open/up $L/open/down; same $L/open/down
        gabion cp -qr /open/up /open/copy; same open/copy

        gabion snapshot create /open/up@before; same open/up/.snapshot/before
        rm open/up/shared/older; setfacl -b open/up/plain/private; setfacl -m u:eve:r open/up/plain/f; setfacl -k open/up/shared
        gabion snapshot restore -n /open/up@before 2> $L/said; grep -e --old-permissions $L/said
        gabion snapshot restore --old-permissions /open/up@before; same open/up
        rm open/up/shared/newer; setfacl -d -m u:bob:r open/up/plain; rm open/up/plain/f
        gabion snapshot restore --old-permissions /open/up@before; same open/up

        gabion rm -r /open/copy/shared; gabion trash restore /open/copy/shared; same open/copy
    "#;
    on_machine(&mount, "", &format!("{TREE}{script}")).run().ok();
}

#[test]
fn dropping_an_acl_gives_nobody_access() {
    if !has_servers() {
        return;
    }
    let cluster = small_cluster();
    let mount = Mount::start(&cluster, &["--allow-other"]);
    let without = Mount::start(&cluster, &["--allow-other", "--no-acl"]);
    let script = r#"
        [ $(stat -c %a $L/tree/plain/private) = 660 ]
        gabion upload -qr $L/tree /plain; gabion sync -q $L/tree gabion:/synced; gabion sync -q $L/tree gabion:/synced
        rsync -aAX $L/tree/ kept; gabion cp /kept/plain/private /copied; gabion download -q /kept/plain/private $L/fetched
        [ "$(stat -c %a {plain,synced,$WITHOUT/kept}/plain/private copied $L/fetched | sort -u)" = 600 ]
        fails 'not supported' setfacl -m u:eve:r $WITHOUT/copied

        # A sync that does not preserve ACLs leaves those on the cluster alone, and then finds nothing to do.
        echo changed > $L/tree/plain/private; gabion sync -q $L/tree gabion:/kept; same kept
        gabion sync --dry-run $L/tree gabion:/kept > $L/plan; fails '' grep 'time or mode' $L/plan
        as bob cat kept/plain/private
        gabion chmod 600 /kept/plain/private; fails denied as bob cat kept/plain/private
    "#;
    on_machine(&mount, "", &format!("{TREE}{script}"))
        .env("WITHOUT", without.path())
        .run()
        .ok();
}
