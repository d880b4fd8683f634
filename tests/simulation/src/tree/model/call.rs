//! The ordinary calls of programs, and what each does to a plain directory.

use std::fmt;

use bytes::Bytes;

use super::image::{Image, Node, Permissions, SUPERUSER, USERS, ancestors, is_within};
use crate::data::content::{self, KIB};
use crate::faults::choose;
use crate::known::Facts;
use crate::operators::upgrade;
use crate::workload::{next_number, one_in};

pub(crate) const FILE_MODE: u32 = 0o644;
pub(crate) const DIRECTORY_MODE: u32 = 0o777;

#[derive(Clone)]
pub(crate) enum Action {
    Read,
    List,
    /// Creates or empties the file and then writes to it, as `>` does in a shell.
    Rewrite(Bytes),
    /// Creates or replaces the file in one step.
    Upload(Bytes),
    Append(Bytes),
    /// Writes the same bytes at each of these ascending offsets.
    Overwrite(Vec<usize>, Bytes),
    Truncate(usize),
    MakeDirectory,
    /// Removes a file or a tree, as `rm -r` does.
    Remove,
    /// Moves a file or a tree to this path, as `mv` does.
    Rename(String),
    /// Gives the file this further name.
    Link(String),
    SetMode(u32),
    /// Sets an ACL that allows the same as this mode.
    SetAcl(u32),
    SetOwner(u32),
}

#[derive(Clone)]
pub(crate) struct Call {
    pub(crate) path: String,
    pub(crate) action: Action,
}

/// Returns content that no other call has written.
pub(crate) fn new_content() -> Bytes {
    // Clients and chunkservers handle more than 128 KiB differently.
    let length = if one_in(16) {
        130 * KIB
    } else {
        fastrand::usize(..3 * KIB)
    };
    [&next_number().to_be_bytes()[..], &content::random(length)]
        .concat()
        .into()
}

/// Chooses one of the few paths that a file within `top` can have.
pub(crate) fn file_path(image: &Image, top: &str) -> String {
    let directory = image.any_directory(top).expect("the top directory exists");
    let long = "n".repeat(245);
    format!("{directory}/{}", if one_in(7) { &long } else { choose(&["f", "f g"]) })
}

/// Chooses a free path for a directory.
fn directory_path(image: &Image, top: &str) -> Option<String> {
    let path = format!("{}/{}", image.any_directory(top)?, choose(&["a", "b"]));
    (ancestors(&path).count() <= 2 && !image.0.contains_key(&path)).then_some(path)
}

impl Action {
    pub(crate) fn at(self, path: &str) -> Call {
        Call {
            path: path.to_owned(),
            action: self,
        }
    }

    /// Returns small writes all over a file of this `length`, which fragment it.
    pub(crate) fn scatter(length: usize) -> Self {
        let mut offsets = Vec::from_iter((0..fastrand::u8(1..8)).map(|_| fastrand::usize(..=length + 20)));
        offsets.sort_unstable();
        Self::Overwrite(offsets, content::random(fastrand::usize(1..40)))
    }

    /// Returns how many bytes the program writes.
    pub(crate) fn bytes(&self) -> usize {
        match self {
            Self::Rewrite(bytes) | Self::Upload(bytes) | Self::Append(bytes) => bytes.len(),
            Self::Overwrite(offsets, bytes) => offsets.len() * bytes.len(),
            _ => 0,
        }
    }

    /// Returns the name of the action, followed by the manual's more general terms for it.
    fn terms(&self) -> &'static [&'static str] {
        match self {
            Self::Read => &["read"],
            Self::List => &["list"],
            Self::Rewrite(_) => &["rewrite", "write", "any change"],
            Self::Upload(_) => &["upload", "any change"],
            Self::Append(_) => &["append", "write", "any change"],
            Self::Overwrite(..) => &["overwrite", "write", "any change"],
            Self::Truncate(_) => &["truncate", "write", "any change"],
            Self::MakeDirectory => &["mkdir", "any change"],
            Self::Remove => &["remove", "any change"],
            Self::Rename(_) => &["rename", "any change"],
            Self::Link(_) => &["link", "any change"],
            Self::SetMode(_) => &["chmod", "any change"],
            Self::SetAcl(_) => &["setfacl", "any change"],
            Self::SetOwner(_) => &["chown", "any change"],
        }
    }
}

impl Call {
    /// Chooses a call within the directory `top` that would succeed without any feature.
    pub(crate) fn random(image: &Image, top: &str) -> Self {
        loop {
            if let Some(call) = Self::propose(image, top) {
                return call;
            }
        }
    }

    fn propose(image: &Image, top: &str) -> Option<Self> {
        let (file, directory) = (image.any_file(top), image.any_directory(top)?);
        let length = file.as_ref().map_or(0, |file| image.0[file].length());
        Some(match fastrand::u8(..31) {
            0..3 => Action::Read.at(&file?),
            3 => Action::List.at(&directory),
            4..7 => Action::Rewrite(new_content()).at(&file_path(image, top)),
            7..11 => Action::Upload(new_content()).at(&file_path(image, top)),
            11..15 => Action::Append(new_content()).at(&file?),
            15..17 => Action::scatter(length).at(&file?),
            17 => Action::Truncate(fastrand::usize(..length + 100)).at(&file?),
            18..20 => Action::MakeDirectory.at(&directory_path(image, top)?),
            20 => Action::Remove.at(&file?),
            21 if directory != top => Action::Remove.at(&directory),
            22..24 => {
                let (from, to) = (file?, file_path(image, top));
                let is_same = image.names(image.0[&from].id).any(|name| *name == to);
                (!is_same).then(|| Action::Rename(to).at(&from))?
            }
            24..27 => {
                let to = directory_path(image, top).filter(|to| !is_within(to, &directory))?;
                Action::Rename(to).at(&directory)
            }
            27 => Action::SetMode(choose(&[0o600, 0o600, 0o666])).at(&file?),
            28 => Action::SetMode(choose(&[0o700, DIRECTORY_MODE])).at(&directory),
            29 => Action::SetOwner(choose(&USERS)).at(&choose(&[file?, directory])),
            30 if directory != top => Action::SetMode(0o700).at(&directory),
            _ => return None,
        })
    }

    /// Returns the path of the call, and then that of its destination, if it has one.
    pub(crate) fn paths(&self) -> Vec<&str> {
        match &self.action {
            Action::Rename(to) | Action::Link(to) => vec![&self.path, to],
            _ => vec![&self.path],
        }
    }

    /// Returns whether the call must take effect completely or not at all.
    pub(crate) fn is_atomic(&self, image: &Image) -> bool {
        match self.action {
            Action::Rewrite(_) | Action::Append(_) | Action::Overwrite(..) => false,
            Action::Remove => !image.is_directory(&self.path),
            _ => true,
        }
    }

    /// Chooses a user whose permissions suffice for the call.
    pub(crate) fn choose_user(&self, image: &Image) -> u32 {
        let user = choose(&USERS);
        let may_write = |path: &str| image.allows(user, path, 0o6);
        let is_allowed = match self.action {
            Action::SetMode(_) | Action::SetAcl(_) | Action::SetOwner(_) => false,
            _ => self.paths().into_iter().all(may_write) && image.within(&self.path).all(|(path, _)| may_write(path)),
        };
        if is_allowed { user } else { SUPERUSER }
    }

    pub(crate) fn facts(&self) -> Facts {
        self.action.terms().iter().copied().collect()
    }

    /// Returns the states through which the call takes the tree. The last one is its result.
    pub(crate) fn states(&self, before: &Image, user: u32) -> Vec<Image> {
        let (mut image, path) = (before.clone(), self.path.clone());
        let owned = |mode| {
            Some(Permissions {
                owner: user,
                mode,
                has_acl: false,
            })
        };
        let mut states = Vec::new();
        match &self.action {
            Action::Read | Action::List => {}
            Action::Rewrite(bytes) => {
                image
                    .0
                    .entry(path)
                    .or_insert_with(|| Node::new(Some(Bytes::new()), owned(FILE_MODE)));
                self.edit(&mut image, Vec::clear);
                states.push(image.clone());
                self.edit(&mut image, |content| content.extend_from_slice(bytes));
            }
            Action::Upload(bytes) => {
                let kept = before
                    .0
                    .get(&path)
                    .filter(|_| !upgrade::is_pending())
                    .and_then(|old| old.permissions);
                image.0.insert(path, Node::new(Some(bytes.clone()), kept));
            }
            Action::Append(bytes) => self.edit(&mut image, |content| content.extend_from_slice(bytes)),
            Action::Overwrite(offsets, bytes) => {
                for &offset in offsets {
                    self.edit(&mut image, |content| {
                        content.resize(content.len().max(offset + bytes.len()), 0);
                        content[offset..][..bytes.len()].copy_from_slice(bytes);
                    });
                    states.push(image.clone());
                }
            }
            Action::Truncate(length) => self.edit(&mut image, |content| content.resize(*length, 0)),
            Action::MakeDirectory => drop(image.0.insert(path, Node::new(None, owned(DIRECTORY_MODE)))),
            Action::Remove => image.0.retain(|other, _| !is_within(other, &path)),
            Action::Rename(to) => {
                for (from, node) in before.within(&path) {
                    image.0.remove(from);
                    image.0.insert(from.replacen(&path, to, 1), node.clone());
                }
            }
            Action::Link(to) => drop(image.0.insert(to.clone(), before.0[&path].clone())),
            &Action::SetMode(mode) => self.change(&mut image, |node| {
                node.permissions = node.permissions.map(|old| Permissions { mode, ..old });
            }),
            &Action::SetAcl(mode) => self.change(&mut image, |node| {
                node.permissions = node.permissions.map(|old| Permissions {
                    mode,
                    has_acl: true,
                    ..old
                });
            }),
            &Action::SetOwner(owner) => self.change(&mut image, |node| {
                node.permissions = node.permissions.map(|old| Permissions { owner, ..old });
            }),
        }
        states.push(image);
        states
    }

    fn edit(&self, image: &mut Image, edit: impl FnOnce(&mut Vec<u8>)) {
        let mut content = image.content(&self.path).expect("the file exists").to_vec();
        edit(&mut content);
        let content = Bytes::from(content);
        self.change(image, |node| node.content = Some(content.clone()));
    }

    /// Changes the entry under all its names.
    fn change(&self, image: &mut Image, change: impl FnMut(&mut Node)) {
        let id = image.0[&self.path].id;
        image.0.values_mut().filter(|node| node.id == id).for_each(change);
    }
}

impl fmt::Display for Call {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.action.terms()[0])?;
        self.paths().iter().try_for_each(|path| write!(f, " '{path:.16}'"))?;
        match self.action.bytes() {
            0 => Ok(()),
            bytes => write!(f, " with {bytes} bytes"),
        }
    }
}
