//! Which files of a crate import which, and the circles that they form.
//!
//! A file imports another one if it names something that is defined there: in a `use`, or by a path in its code. To pass a name on
//! (`pub use`) is no import; who uses it imports the file that defines it. Test modules do not count.

use std::collections::{BTreeMap, BTreeSet};

use proc_macro2::{TokenStream, TokenTree};
use syn::visit::{Visit, visit_path};

/// The files that each file imports, by name.
pub(super) type Imports = BTreeMap<String, BTreeSet<String>>;

/// The segments of a path, of a module from the root of its crate.
type Path = Vec<String>;

/// Returns the imports among the files of the crate that begins with the file `root`; `read` returns the text of a file if there
/// is one.
///
/// # Panics
/// If a module has no file, or a file does not parse.
pub(super) fn imports(root: &str, read: &dyn Fn(&str) -> Option<String>) -> Imports {
    let mut modules = Modules::default();
    let directory = root.rsplit_once('/').map_or("", |(directory, _)| directory);
    modules.add_file(Path::new(), [root.to_owned()], directory, read);
    let mut imports = Imports::new();
    for (path, module) in &modules.0 {
        let imported = imports.entry(module.file.clone()).or_default();
        let defining = module.used.iter().filter_map(|used| modules.defining(path, used));
        let files = defining.map(|path| &modules.0[&path].file);
        imported.extend(files.filter(|file| **file != module.file).cloned());
    }
    imports
}

/// Returns the groups of files of which each imports all others of its group, directly or through others.
pub(super) fn circles(imports: &Imports) -> BTreeSet<BTreeSet<&str>> {
    let all: BTreeMap<&str, _> = imports
        .keys()
        .map(|file| (file.as_str(), reached(imports, file)))
        .collect();
    let mut circles = BTreeSet::new();
    for (file, reached) in &all {
        let circle: BTreeSet<&str> = reached
            .iter()
            .copied()
            .filter(|other| all[other].contains(file))
            .collect();
        if !circle.is_empty() {
            circles.insert(circle);
        }
    }
    circles
}

/// Returns the files that `file` imports, directly or through others.
fn reached<'a>(imports: &'a Imports, file: &'a str) -> BTreeSet<&'a str> {
    let (mut reached, mut next) = (BTreeSet::new(), vec![file]);
    while let Some(file) = next.pop() {
        next.extend(
            imports[file]
                .iter()
                .map(String::as_str)
                .filter(|other| reached.insert(*other)),
        );
    }
    reached
}

/// The modules of a crate.
#[derive(Default)]
struct Modules(BTreeMap<Path, Module>);

/// What the code of a module names.
#[derive(Default)]
struct Module {
    file: String,
    used: Vec<Path>,
    /// The names that its `use` items bring, and what they stand for.
    names: BTreeMap<String, Path>,
}

impl Modules {
    /// Adds the module `path` from that of `files` which exists, and its children, which lie in `directory`.
    fn add_file(
        &mut self,
        path: Path,
        files: impl IntoIterator<Item = String>,
        directory: &str,
        read: &dyn Fn(&str) -> Option<String>,
    ) {
        let found = files.into_iter().find_map(|file| Some((read(&file)?, file)));
        let (text, file) = found.unwrap_or_else(|| panic!("the module {} has no file", path.join("::")));
        let parsed = syn::parse_file(&text).unwrap_or_else(|error| panic!("{file}: {error}"));
        self.add(path, &file, &parsed.items, directory, read);
    }

    /// Adds the module `path`, which consists of `items`, and its children.
    fn add(
        &mut self,
        path: Path,
        file: &str,
        items: &[syn::Item],
        directory: &str,
        read: &dyn Fn(&str) -> Option<String>,
    ) {
        let mut module = Module {
            file: file.to_owned(),
            ..Module::default()
        };
        for item in items {
            let syn::Item::Mod(child) = item else {
                module.visit_item(item);
                continue;
            };
            if child.attrs.iter().any(is_for_tests) {
                continue;
            }
            let name = child.ident.to_string();
            let directory = format!("{directory}/{name}");
            let path = [&path[..], &[name]].concat();
            match &child.content {
                Some((_, items)) => self.add(path, file, items, &directory, read),
                None => {
                    let files = [format!("{directory}.rs"), format!("{directory}/mod.rs")];
                    self.add_file(path, files, &directory, read);
                }
            }
        }
        self.0.insert(path, module);
    }

    /// Returns the module that defines what the code of `module` calls `name`; `None` if that is not in this crate.
    fn defining(&self, module: &Path, name: &[String]) -> Option<Path> {
        let mut found = module.clone();
        for (at, segment) in name.iter().enumerate() {
            match segment.as_str() {
                "crate" => found.clear(),
                "self" => {}
                "super" => drop(found.pop()),
                _ => {
                    found.push(segment.clone());
                    if self.0.contains_key(&found) {
                        continue;
                    }
                    found.pop();
                    return match self.0[&found].names.get(segment) {
                        Some(whole) => self.defining(&found, &[whole, &name[at + 1..]].concat()),
                        None => (at > 0).then_some(found),
                    };
                }
            }
        }
        Some(found)
    }
}

impl Visit<'_> for Module {
    fn visit_item_use(&mut self, item: &syn::ItemUse) {
        let is_passed_on = !matches!(item.vis, syn::Visibility::Inherited);
        self.import(&item.tree, &Path::new(), is_passed_on);
    }

    /// Where something may be used is no use of it.
    fn visit_visibility(&mut self, _: &syn::Visibility) {}

    fn visit_path(&mut self, path: &syn::Path) {
        self.name(path.segments.iter().map(|segment| segment.ident.to_string()).collect());
        visit_path(self, path);
    }

    fn visit_macro(&mut self, call: &syn::Macro) {
        self.visit_path(&call.path);
        self.scan(call.tokens.clone());
    }
}

impl Module {
    /// Adds a path in the code. A single name is one of this module, or one that a `use` brought.
    fn name(&mut self, path: Path) {
        if path.len() > 1 {
            self.used.push(path);
        }
    }

    /// Adds what `tree`, a part of a `use` item behind `prefix`, imports or passes on.
    fn import(&mut self, tree: &syn::UseTree, prefix: &Path, is_passed_on: bool) {
        let below = |name: &syn::Ident| [&prefix[..], &[name.to_string()]].concat();
        let (path, name) = match tree {
            syn::UseTree::Path(part) => return self.import(&part.tree, &below(&part.ident), is_passed_on),
            syn::UseTree::Group(group) => {
                let parts = group.items.iter();
                return parts.for_each(|part| self.import(part, prefix, is_passed_on));
            }
            syn::UseTree::Name(last) if last.ident == "self" => (prefix.clone(), prefix.last().cloned()),
            syn::UseTree::Name(last) => (below(&last.ident), Some(last.ident.to_string())),
            syn::UseTree::Rename(last) => (below(&last.ident), Some(last.rename.to_string())),
            _ => (prefix.clone(), None),
        };
        // A crate that is called like what is imported from it would stand for itself.
        if let Some(name) = name.filter(|name| Some(name) != path.first()) {
            self.names.insert(name, path.clone());
        }
        if !is_passed_on {
            self.name(path);
        }
    }

    /// Adds the paths in the arguments of a macro, which may be of any syntax.
    fn scan(&mut self, tokens: TokenStream) {
        let (mut path, mut colons) = (Path::new(), 0);
        for token in tokens {
            match token {
                TokenTree::Punct(punct) if punct.as_char() == ':' => colons += 1,
                TokenTree::Ident(ident) => {
                    if colons != 2 {
                        self.name(std::mem::take(&mut path));
                    }
                    path.push(ident.to_string());
                    colons = 0;
                }
                other => {
                    self.name(std::mem::take(&mut path));
                    if let TokenTree::Group(group) = other {
                        self.scan(group.stream());
                    }
                }
            }
        }
        self.name(path);
    }
}

/// Returns whether `attribute` is `#[cfg(test)]`.
fn is_for_tests(attribute: &syn::Attribute) -> bool {
    let is_test = |condition: syn::Ident| condition == "test";
    attribute.path().is_ident("cfg") && attribute.parse_args().is_ok_and(is_test)
}

/// Returns the circles among the files `sources`, of which the first one is the root.
fn found(sources: &[(&str, &str)]) -> Vec<String> {
    let read = |file: &str| {
        let source = sources.iter().find(|(name, _)| *name == file);
        source.map(|(_, text)| (*text).to_owned())
    };
    let imports = imports(sources[0].0, &read);
    let circles = circles(&imports).into_iter();
    circles
        .map(|circle| circle.into_iter().collect::<Vec<_>>().join(" "))
        .collect()
}

#[test]
fn files_that_import_each_other_are_a_circle() {
    let root = ("src/lib.rs", "mod a; mod b; mod c; mod d;");
    let a = ("src/a.rs", "use super::b::{self, B};");
    let b = ("src/b/mod.rs", "mod inner; struct B; fn f() { crate::c::f() }");
    let inner = ("src/b/inner.rs", "use std::a;");
    let c = ("src/c.rs", "fn f() { assert!(g(1, crate::a::A::new())) }");
    let d = ("src/d.rs", "use crate::{a, c as e}; fn f() { e::f() }");
    assert_eq!(found(&[root, a, b, inner, c, d]), ["src/a.rs src/b/mod.rs src/c.rs"]);
    let c = ("src/c.rs", "fn f() { assert!(a::A == 1) }");
    assert_eq!(found(&[root, a, b, inner, c, d]), [""; 0], "another crate's");
}

#[test]
fn a_name_is_imported_from_where_it_is_defined() {
    let root = ("lib.rs", "mod a; mod b; pub use a::A as Renamed; pub use b::B;");
    let a = ("/a.rs", "use crate::B; pub struct A;");
    let b = ("/b.rs", "pub(in crate::a) struct B;");
    assert_eq!(found(&[root, a, b]), [""; 0]);
    let b = ("/b.rs", "pub struct B(crate::Renamed);");
    assert_eq!(found(&[root, a, b]), ["/a.rs /b.rs"]);
    let b = ("/b.rs", "pub struct B(crate::C);");
    let root = ("lib.rs", "mod a; mod b; pub use b::B; struct C; fn f() { b::f() }");
    assert_eq!(found(&[root, a, b]), ["/b.rs lib.rs"]);
}

#[test]
fn tests_do_not_count() {
    let root = (
        "src/lib.rs",
        "mod a { use crate::b; } mod b; #[cfg(test)] mod not_read;",
    );
    let b = ("src/b.rs", "struct B; #[cfg(test)] mod tests { use crate::a; }");
    assert_eq!(found(&[root, b]), [""; 0]);
    let b = ("src/b.rs", "struct B; #[cfg(unix)] mod inner { use crate::a::A; }");
    assert_eq!(found(&[root, b]), ["src/b.rs src/lib.rs"]);
}
