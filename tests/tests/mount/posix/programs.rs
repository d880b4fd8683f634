//! Programs that need hard links, special files or exact times.

use gabion_tests::Cluster;
use gabion_tests::mount::Mount;

/// Creates the tree `$L/tree`, and defines `same A B`, which compares all that `stat` shows of two trees, and their content.
const TREE: &str = r#"mkdir -p $L/tree/{bin,share/empty}; pushd $L/tree
    seq 300000 > bin/program; ln bin/program bin/alias; ln bin/program share/third; echo x > $'share/caf\xe9'
    ln -s ../bin/program share/link; ln -P share/link second-link; mkfifo fifo; mknod null c 1 3
    find . -exec touch -hd '2020-02-02 02:02:02.123456789' {} +; popd
    describe() { (cd $1; find . -printf '%p %y %m %n %T@ %l\n' | sort; find . -type f | sort | xargs md5sum); }
    same() { diff -a <(describe $1) <(describe $2); }"#;

/// Runs `script`, and then `check` in another mount, whose kernel has nothing cached.
fn run(script: &str, check: &str) {
    let cluster = Cluster::borrowed();
    for script in [script, check] {
        Mount::start(&cluster, &[]).run(&format!("{TREE}\n{script}"));
    }
}

#[test]
fn tar_cp_and_rsync_keep_links_special_files_and_times() {
    needs!("tar", "rsync");
    run(
        "tar --format=posix -cC $L tree | tar -x; cp -a $L/tree copied; cp -a copied again; rsync -aH $L/tree/ synced",
        "for copy in tree copied again synced; do same $copy $L/tree; done; tar --format=posix -cC $L tree | tar -d",
    );
}

#[test]
fn rsync_keeps_backups_with_link_dest() {
    needs!("rsync");
    run(
        "rsync -aH $L/tree/ monday; echo new > $L/tree/new; rsync -aH --link-dest=../monday $L/tree/ tuesday
        cp -al tuesday wednesday; [ $(stat -c %h monday/bin/alias) = 9 ]; rm -r monday",
        "[ tuesday/bin/program -ef wednesday/share/third ]; [ $(stat -c %h tuesday/bin/alias) = 6 ]
        rm -r tuesday; rm wednesday/new; touch -r $L/tree wednesday; same wednesday $L/tree",
    );
}

#[test]
fn dpkg_unpacks_a_package() {
    needs!("dpkg");
    run(
        r"cp -a $L/tree $L/package; mkdir $L/package/DEBIAN
        printf 'Package: a\nVersion: 1\nArchitecture: all\nMaintainer: none\nDescription: none\n' > $L/package/DEBIAN/control
        dpkg -b $L/package a.deb; dpkg -x a.deb unpacked",
        "dpkg -x a.deb $L/unpacked; find {,$L/}unpacked -type d -exec touch -r $L/tree {} +; same unpacked $L/unpacked
        [ unpacked/bin/alias -ef unpacked/share/third ]",
    );
}

#[test]
fn git_clones_with_hard_links() {
    needs!("git");
    run(
        r#"git() { command git -c user.name=test -c user.email=test@example.invalid -c gc.auto=0 "$@"; }
        cp -a $L/tree origin; (cd origin; git init -q; git add bin share; git commit -qm one)
        git clone -q --local origin clone; [ -z "$(find clone/.git/objects -type f -links 1)" ]; rm -rf origin"#,
        "cd clone; git fsck --full; git status --porcelain | cmp - /dev/null; diff -r -x empty share $L/tree/share",
    );
}

#[test]
fn uv_installs_a_package_with_hard_links_from_its_cache() {
    needs!("uv");
    let cluster = Cluster::borrowed();
    for options in [&[][..], &["--write-back"]] {
        Mount::start(&cluster, options).run(
            r"pushd $L; mkdir sample sample-1.dist-info; echo 'print(42)' > sample/__main__.py; : > sample-1.dist-info/RECORD
            printf 'Metadata-Version: 2.1\nName: sample\nVersion: 1\n' > sample-1.dist-info/METADATA
            printf 'Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n' > sample-1.dist-info/WHEEL
            python3 -m zipfile -c sample-1-py3-none-any.whl sample sample-1.dist-info; popd
            export UV_CACHE_DIR=$M/cache UV_OFFLINE=1 UV_NO_CONFIG=1 UV_LINK_MODE=hardlink
            install() { uv venv $1; uv pip install -p $1 $L/*.whl; }
            install one & install two; wait $!
            [ one/lib/*/*/sample/__main__.py -ef two/lib/*/*/sample/__main__.py ]
            uv cache clean; [ $(two/bin/python -m sample) = 42 ]; rm -r one two",
        );
    }
}

#[test]
fn gpg_agent_listens_on_its_socket() {
    needs!("gpg-agent", "gpg-connect-agent");
    let cluster = Cluster::borrowed();
    // Where /run/user exists, the agent has to be redirected to its home directory.
    Mount::start(&cluster, &[]).run(
        "mkdir -m 700 home; export GNUPGHOME=$M/home; socket=$(gpgconf --list-dirs agent-socket)
        if [[ $socket != $M/* ]]; then printf '%%Assuan%%\\nsocket=%s\\n' $M/home/S > $socket; socket=$M/home/S; fi
        trap 'gpgconf --kill gpg-agent; gpgconf --remove-socketdir || true' EXIT
        gpg-connect-agent 'getinfo version' /bye | grep OK; [ -S $socket ]",
    );
}
