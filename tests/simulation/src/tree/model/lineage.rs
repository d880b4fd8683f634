//! What has become of an entry since the state that a restore brings back. `docs/reference/permissions.md` has the rules.

use std::collections::{BTreeMap, BTreeSet};

use super::image::{Image, Node, SUPERUSER, ancestors};

pub(crate) struct Lineage<'a> {
    pub(crate) old: &'a Node,
    /// The last states of the entry, and of those that have taken one of its names.
    last: Vec<(u64, &'a Image)>,
    /// The last states of the directories that have been on the way to one of those names.
    ways: BTreeMap<u64, &'a Image>,
}

/// A path from a directory, or from the top.
type Place<'a> = (Option<u64>, &'a str);

/// Returns the paths that lead from a directory with these `places` to those that are `taken`.
fn names_below<'a>(places: &[Place<'a>], taken: &BTreeSet<Place<'a>>) -> Vec<&'a str> {
    let mut rests = Vec::new();
    for &(top, directory) in places {
        let within = taken.iter().filter(|place| place.0 == top);
        rests.extend(within.filter_map(|&(_, path)| path.strip_prefix(directory)));
    }
    rests.retain(|rest| rest.starts_with('/'));
    rests
}

impl<'a> Lineage<'a> {
    /// Follows `old` through the `states` of the tree. If it `has_versions`, each name and content has a last state of its own.
    pub(crate) fn new(old: &'a Node, states: &[&'a Image], has_versions: bool) -> Self {
        let (mut ids, mut taken, mut last) = (BTreeSet::from([old.id]), BTreeSet::new(), BTreeMap::new());
        let mut ways = BTreeMap::new();
        for &image in states {
            for (path, node) in &image.0 {
                // A name stays the same if a directory above it is renamed.
                let below =
                    ancestors(path).filter_map(|above| Some((Some(image.0.get(above)?.id), &path[above.len()..])));
                let places = Vec::from_iter(below.chain([(None, path.as_str())]));
                if node.content.is_none() {
                    let rests = names_below(&places, &taken);
                    if !rests.is_empty() || ways.contains_key(&node.id) {
                        ways.insert(node.id, image);
                    }
                    taken.extend(rests.into_iter().map(|rest| (Some(node.id), rest)));
                }
                let is_alike = node.content.is_some() == old.content.is_some();
                if ids.contains(&node.id) || is_alike && places.iter().any(|place| taken.contains(place)) {
                    ids.insert(node.id);
                    taken.extend(places);
                    last.insert((node.id, has_versions.then_some((path, &node.content))), image);
                }
            }
        }
        let last = Vec::from_iter(last.into_iter().map(|((id, _), image)| (id, image)));
        Self { old, last, ways }
    }

    /// Returns each name in each last state.
    fn names(&self) -> impl Iterator<Item = (&'a Image, &'a String)> {
        self.last
            .iter()
            .flat_map(|&(id, image)| image.names(id).map(move |name| (image, name)))
    }

    pub(crate) fn last(&self) -> impl Iterator<Item = &'a Node> {
        self.names().map(|(image, name)| &image.0[name])
    }

    /// Returns whether a directory above the entry has opened between the `source` and the `result`, in which the entry is at `path`.
    /// It may also have moved into a closed one.
    pub(crate) fn may_be_private(&self, path: &str, source: &Image, result: &Image) -> bool {
        let is_closed =
            |image: &Image, directory: &str| image.0.get(directory).is_some_and(|node| node.mode() & 0o001 == 0);
        let has_opened =
            |directory: &str| !(ancestors(path).any(|above| above == directory) && is_closed(result, directory));
        let was_hidden = |(image, name): (&Image, &String)| {
            // A hard link that it already had in a closed directory does not count.
            let is_old_link = name != path && source.0.get(name).is_some_and(|node| node.id == image.0[name].id);
            let counts = |above: &str| is_closed(image, above) && !(is_old_link && is_closed(source, above));
            ancestors(name).any(|above| counts(above) && has_opened(above))
        };
        let hides = |(&id, &image): (&u64, &&Image)| {
            let counts = |directory: &str| is_closed(image, directory) && has_opened(directory);
            image.names(id).any(|name| counts(name) || ancestors(name).any(counts))
        };
        ancestors(path).any(|above| is_closed(source, above) && has_opened(above))
            || self.names().any(was_hidden)
            || self.ways.iter().any(hides)
    }

    /// Returns whether the user must choose between the old owner and a new one.
    pub(crate) fn has_new_owner(&self) -> bool {
        let is_open_directory = |node: &Node| node.content.is_none() && node.mode() & 0o005 == 0o005;
        let differs = |last: &Node| match (self.old.owner(), last.owner()) {
            (Some(old), None) => old != SUPERUSER && !is_open_directory(last),
            (None, Some(_)) => !self.keeps_first_owner(),
            (old, last) => old != last,
        };
        self.old.permissions.is_none() || self.last().any(differs)
    }

    /// Returns whether the entry had no owner, and keeps one that it has got since.
    pub(crate) fn keeps_first_owner(&self) -> bool {
        self.old.is_ownerless && self.old.mode() & 0o004 != 0
    }
}
