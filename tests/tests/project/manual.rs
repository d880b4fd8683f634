//! What the manual shows is what users get: the session on README's first page, and every link between pages.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use gabion_tests::Cluster;
use gabion_tests::binaries::binary;
use gabion_tests::cluster::Access;

/// Cargo runs tests where their package is.
pub(super) const TOP: &str = "..";
const SESSION: &str = "```console\n";

/// The words of some output, without what differs each time: how long something took, and how fast it was.
fn words(text: &str) -> Vec<String> {
    let mut words: Vec<String> = text.split_whitespace().map(str::to_owned).collect();
    for at in 1..words.len() {
        let unit = words[at].trim_matches(['(', ')', ',', ':']);
        if unit.ends_with("/s") || ["ms", "s"].contains(&unit) {
            words[at - 1] = "…".to_owned();
            words[at] = "…".to_owned();
        }
    }
    words
}

/// The commands of the first page's session, each with what it prints there.
fn session() -> Vec<(String, String)> {
    let readme = std::fs::read_to_string(Path::new(TOP).join("README.md")).expect("the first page can be read");
    let (_, rest) = readme.split_once(SESSION).expect("the first page shows a session");
    let (session, _) = rest.split_once("```").expect("the session ends");
    let mut steps: Vec<(String, String)> = Vec::new();
    for line in session.lines() {
        match (line.strip_prefix("$ "), steps.last_mut()) {
            (Some(command), _) => steps.push((command.to_owned(), String::new())),
            (None, Some((_, output))) => output.extend([line, "\n"]),
            (None, None) => panic!("the session does not begin with a command: {line}"),
        }
    }
    steps
}

#[test]
fn the_first_page_shows_what_happens() {
    let cluster = Cluster::plan().start();
    let access = Access {
        key_file: cluster.path().join("operator.key"),
        ..cluster.access()
    };
    let directory = cluster.scratch("session");
    std::fs::create_dir(&directory).expect("a directory can be made");
    let programs = binary("gabion").parent().expect("it lies in a directory").to_owned();
    let path = format!("{}:{}", programs.display(), std::env::var("PATH").unwrap_or_default());

    let steps = session();
    assert!(
        steps[0].0.contains("ops/cluster env"),
        "it begins by naming the cluster"
    );
    for (command, shown) in &steps[1..] {
        let outcome = access
            .tool(Path::new("/bin/bash"))
            .args(["-c", &format!("exec 2>&1; {command}")])
            .env("PATH", &path)
            .directory(&directory)
            .run()
            .ok();
        assert_eq!(words(&outcome.text()), words(shown), "$ {command}\n{}", outcome.text());
    }
}

/// The pages: those beside the first one, and all below `docs`.
pub(super) fn pages() -> Vec<PathBuf> {
    let below = |directory: &str, depth: usize| {
        walkdir::WalkDir::new(Path::new(TOP).join(directory))
            .max_depth(depth)
            .into_iter()
            .map(|entry| entry.expect("the pages can be listed").into_path())
            .filter(|path| path.extension().is_some_and(|extension| extension == "md"))
    };
    below("", 1).chain(below("docs", 9)).collect()
}

/// The names by which links reach the headings of a page.
fn anchors(page: &Path) -> BTreeSet<String> {
    let text = std::fs::read_to_string(page).expect("a page can be read");
    let anchor = |line: &str| {
        let heading = line.strip_prefix('#')?.trim_start_matches('#').trim().to_lowercase();
        let kept = heading
            .chars()
            .filter(|char| char.is_alphanumeric() || " -_".contains(*char));
        Some(kept.map(|char| if char == ' ' { '-' } else { char }).collect())
    };
    text.lines().filter_map(anchor).collect()
}

#[test]
fn every_link_leads_somewhere() {
    let (mut links, mut broken) = (0, Vec::new());
    for page in pages() {
        let text = std::fs::read_to_string(&page).expect("a page can be read");
        for link in text.split("](").skip(1).filter_map(|rest| rest.split(')').next()) {
            if link.starts_with("https://") {
                continue;
            }
            links += 1;
            let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
            let target = match file {
                "" => page.clone(),
                file => page.parent().expect("a page lies in a directory").join(file),
            };
            if !target.exists() || !(anchor.is_empty() || anchors(&target).contains(anchor)) {
                broken.push(format!("{}: {link}", page.display()));
            }
        }
    }
    assert!(links > 20, "links were found");
    assert_eq!(broken, [""; 0], "links that lead nowhere");
}

/// Returns the pages that `page` links to.
fn linked_pages(page: &Path) -> BTreeSet<PathBuf> {
    let text = std::fs::read_to_string(page).expect("a page can be read");
    let directory = page.parent().expect("a page lies in a directory");
    let links = text.split("](").skip(1).filter_map(|rest| rest.split(')').next());
    links
        .filter_map(|link| directory.join(link).canonicalize().ok())
        .collect()
}

fn canonical(path: impl AsRef<Path>) -> PathBuf {
    let path = Path::new(TOP).join(path);
    path.canonicalize()
        .unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

#[test]
fn the_table_of_contents_lists_every_page() {
    let contents = canonical("docs/SUMMARY.md");
    let mut pages: BTreeSet<_> = pages().iter().flat_map(|page| page.canonicalize()).collect();
    pages.retain(|page| *page != contents);
    assert_eq!(linked_pages(&contents), pages);
}

#[test]
fn the_code_names_only_current_pages() {
    let listed = linked_pages(&canonical("docs/SUMMARY.md"));
    let (mut count, mut outdated) = (0, Vec::new());
    let folders = ["master", "chunkserver", "client", "protocol", "ops"].map(canonical);
    let walk = |folder| {
        walkdir::WalkDir::new(folder)
            .into_iter()
            .filter_entry(|entry| entry.file_name() != "target")
    };
    for file in folders.iter().flat_map(walk).flatten() {
        let text = std::fs::read_to_string(file.path()).unwrap_or_default();
        for (start, _) in text.match_indices("docs/") {
            let mut words = text[start..].split(|char: char| !char.is_alphanumeric() && !"/-.".contains(char));
            let name = words.next().unwrap_or_default().trim_end_matches('.');
            if Path::new(name).extension().is_some_and(|extension| extension == "md") && name != "docs/SUMMARY.md" {
                count += 1;
                if !listed.contains(&canonical("").join(name)) {
                    outdated.push(format!("{}: {name}", file.path().display()));
                }
            }
        }
    }
    assert!(count > 10, "pages were found");
    assert_eq!(outdated, [""; 0]);
}
