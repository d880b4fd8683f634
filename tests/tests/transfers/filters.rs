//! `--exclude` and `--include` select the files that rsync selects, or are refused with the reason.

#![allow(clippy::unwrap_used, reason = "the helpers of tests are tests too")]

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use gabion_tests::cluster::Cluster;
use gabion_tests::command::{Outcome, Tool};
use gabion_tests::{scaled, skip};

const FILES: &[&str] = &[
    "a/a/a", "a/a/b.o", "a/b/1", "a/b/ab/a", "a/c", "ab", "b/a", "b/b/A", "b/é", "1", "B.o", ".a", "[a]", "a b", "-",
    "]", "*", "!a",
];

/// Creates the directory `name` with `files`.
fn tree(cluster: &Cluster, name: &str, files: &[&str]) -> PathBuf {
    let root = cluster.scratch(name);
    for name in files {
        let file = root.join(name);
        std::fs::create_dir_all(file.parent().unwrap()).unwrap();
        std::fs::write(file, name).unwrap();
    }
    root
}

/// Returns the files and directories that a dry run would create below `target`.
fn planned(outcome: &Outcome, target: &str) -> BTreeSet<String> {
    let plan = outcome.json();
    let files = plan["files"].as_array().unwrap().iter().map(|file| &file["target"]);
    let paths = files.chain(plan["directories"].as_array().unwrap());
    let below = paths.filter_map(|path| path.as_str().unwrap().strip_prefix(target)?.strip_prefix('/'));
    below.filter(|name| !name.is_empty()).map(str::to_owned).collect()
}

/// Returns the files and directories that rsync would copy to a new directory.
fn of_rsync(cluster: &Cluster, options: &[String], sources: &[PathBuf]) -> BTreeSet<String> {
    let rsync = Tool::new(Path::new("rsync")).env("LC_ALL", "C");
    let rsync = rsync.args(["-rn8", "--out-format=%n"]).args(options).args(sources);
    let listed = rsync.arg(cluster.scratch("absent/")).run().ok().text();
    let names = listed.lines().map(|name| name.trim_end_matches('/'));
    let names = names.filter(|name| *name != "." && !name.starts_with("created directory"));
    names.map(str::to_owned).collect()
}

fn has_rsync(test: &str) -> bool {
    skip::missing(&["rsync"]).inspect(|why| skip::skip(test, why)).is_none()
}

#[test]
fn patterns_select_what_rsync_selects() {
    if !has_rsync("patterns_select_what_rsync_selects") {
        return;
    }
    let cluster = Cluster::borrowed();
    let source = tree(&cluster, "source", FILES).join(".");
    let upload = cluster.gabion().args(["upload", "-r"]).arg(&source).arg("/stored");
    cluster.assert_stored(upload.run());
    let chosen = r"a/*** /a/b/*** a/***/ *** ab*** a/** **/a /**/a a/**/a **a a**a */a /*/a b/? b/?? [[:digit:]] [[:upper:]]*
        [![:alpha:]] [[:punct:]a] *[[:space:]]* [a\]] []-b] [a-] [b-a] [^a-b] [[:a] \[a] [a] \* !a {a,b}";
    let mut filters: Vec<Vec<String>> = chosen.split_whitespace().map(|one| vec![format!("- {one}")]).collect();
    for lines in [
        &["+ /a/", "+ /a/b/***", "*"][..],
        &["a", "!", "b"],
        &["+ */", "+ *.o", "*"],
    ] {
        filters.push(lines.iter().map(|line| (*line).to_owned()).collect());
    }
    let mut random = fastrand::Rng::with_seed(1);
    let names = [
        "a", "a", "b", "ab", "*", "*", "**", "***", "?", "a*", "**b", "*.o", "[ab]", "[!a]*",
    ];
    for _ in 0..scaled(30, 2000) {
        let lines = (0..random.usize(1..=3)).map(|_| {
            let path: Vec<_> = (0..random.usize(1..=3))
                .map(|_| random.choice(names).unwrap())
                .collect();
            let start = random.choice(["", "- ", "/", "+ ", "+ /"]).unwrap();
            format!("{start}{}{}", path.join("/"), random.choice(["", "", "/"]).unwrap())
        });
        filters.push(lines.collect());
    }
    let (file, back) = (cluster.scratch("patterns"), cluster.scratch("back"));
    for (number, lines) in filters.iter().enumerate() {
        std::fs::write(&file, lines.join(["\n", "\r\n", "\r"][number % 3])).unwrap();
        let options = match number % 4 {
            0 => lines.iter().map(|line| format!("--exclude={line}")).collect(),
            _ => vec![format!("--exclude-from={}", file.display())],
        };
        let expected = of_rsync(&cluster, &options, std::slice::from_ref(&source));
        let gabion = |verb| cluster.gabion().args([verb, "-rn", "-o", "json"]).args(&options);
        let up = gabion("upload").arg(&source).arg("/new").run().ok();
        assert_eq!(planned(&up, "/new"), expected, "upload with {lines:?}");
        let down = gabion("download").arg("/stored/.").arg(&back).run().ok();
        assert_eq!(
            planned(&down, back.to_str().unwrap()),
            expected,
            "download with {lines:?}"
        );
    }
}

/// The shell names every entry for `upload -r --exclude secrets * /backup/`.
#[test]
fn a_named_directory_is_excluded_as_by_rsync() {
    if !has_rsync("a_named_directory_is_excluded_as_by_rsync") {
        return;
    }
    let cluster = Cluster::borrowed();
    let home = tree(&cluster, "home", &["docs/a", "secrets/key"]);
    let sources = [home.join("docs"), home.join("secrets")];
    for pattern in ["secrets", "/secrets/", "sec*", "secrets/***"] {
        let options = [format!("--exclude={pattern}")];
        let upload = || cluster.gabion().args(["upload", "-rn", "-o", "json"]).args(&options);
        let both = upload()
            .args(&sources)
            .arg("/backup/")
            .run()
            .fails(0, &["secrets: excluded"]);
        assert_eq!(planned(&both, "/backup"), of_rsync(&cluster, &options, &sources));
        let alone = upload().arg(&sources[1]).arg("/backup/").run();
        alone.fails(2, &["excludes the directory itself"]);
    }
}

/// For `rsync -r project host:`, patterns begin with `project/`. Here they start inside that directory.
#[test]
fn a_pattern_that_begins_with_the_name_of_the_source_is_refused() {
    let cluster = Cluster::borrowed();
    let project = tree(&cluster, "project", &["code", "secret"]);
    let words = ["are relative to", "as in /secret"];
    for pattern in [
        "--exclude=/project/secret",
        "--exclude=project/secret",
        "--exclude=*/secret",
    ] {
        let gabion = |verb: &[&str]| cluster.gabion().args(verb).arg(pattern);
        gabion(&["upload", "-r"]).arg(&project).arg("/").run().fails(2, &words);
        gabion(&["sync"])
            .arg(&project)
            .arg("gabion:/project")
            .run()
            .fails(2, &words);
        assert_eq!(cluster.stat("/project"), None);
    }
    // This pattern changes nothing, wherever it starts.
    let upload = cluster.gabion().args(["upload", "-r", "--exclude=project/absent"]);
    cluster.assert_stored(upload.arg(&project).arg("/").run());
    let download = cluster
        .gabion()
        .args(["download", "-r", "--include=/project/secret", "--exclude=*"]);
    download
        .arg("/project")
        .arg(cluster.scratch("back"))
        .run()
        .fails(2, &words);
}
