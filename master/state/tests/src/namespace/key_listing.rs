//! Listing by keys: the same as sorting all keys, from wherever a page begins and however little a query may read.

use std::cell::Cell;
use std::collections::BTreeSet;

use gabion_protocol::messages::encode;
use gabion_protocol::messages::master::{AttributeFilter, KeyQuery};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::attributes::set;
use super::links::{link, snapshot};
use crate::*;
use gabion_state::read::key_listing::{Budget, list};
use gabion_state::rows::{Row, Rows, RowsError};

const MARKER: &str = "marker";
const AMPLE: Budget = Budget {
    names: usize::MAX,
    bytes: usize::MAX,
};

/// Names that begin with each other and go on with bytes on both sides of the slash.
const NAMES: [&str; 8] = ["a", "a-", "a-.", "a.b", "a0", "a é", "é", "-"];

#[derive(Debug, Clone, Copy)]
enum Made {
    File,
    Directory,
    Marker,
}

/// The directory `/b`, and the keys that it holds.
struct Bucket {
    machine: Machine,
    client: Client,
    keys: BTreeSet<String>,
}

impl Bucket {
    fn new() -> Self {
        let machine = Machine::new();
        let (client, keys) = (Client::new(&machine, 1), BTreeSet::new());
        let mut bucket = Self { machine, client, keys };
        assert!(bucket.run(mkdir("/b")));
        bucket
    }

    fn run(&mut self, command: ClientCommand) -> bool {
        self.client.run(&mut self.machine, command).is_ok()
    }

    /// Makes `key`, unless something is in its way.
    fn make(&mut self, key: &str, made: Made) {
        let at = format!("/b/{key}");
        let path = path(&at);
        let command = match made {
            Made::File => ClientCommand::CreateFile {
                path,
                options: options(),
            },
            Made::Directory | Made::Marker => ClientCommand::Mkdir {
                path,
                parents: true,
                mode: 0o755,
            },
        };
        match (self.run(command), made) {
            (true, Made::File) => drop(self.keys.insert(key.to_owned())),
            (true, Made::Marker) => {
                assert!(self.run(set(&at, MARKER, b"")));
                self.keys.insert(format!("{key}/"));
            }
            _ => {}
        }
    }
}

fn query(prefix: &str, is_recursive: bool) -> KeyQuery {
    KeyQuery {
        prefix: prefix.to_owned(),
        is_recursive,
        marker_attribute: Some(MARKER.to_owned()),
        ..KeyQuery::default()
    }
}

/// Rows that count how many of them are read.
struct Counted<'a>(&'a MemoryRows, Cell<usize>);

impl Rows for Counted<'_> {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, RowsError> {
        self.1.update(|count| count + 1);
        self.0.get(key)
    }

    fn scan(&self, from: &[u8], to: &[u8], limit: usize) -> Result<Vec<Row>, RowsError> {
        let rows = self.0.scan(from, to, limit)?;
        self.1.update(|count| count + rows.len().max(1));
        Ok(rows)
    }
}

/// Returns the keys of all pages, common prefixes with a `*` at their end, and the most rows that a query read.
fn all_pages(bucket: &Bucket, top: &str, mut query: KeyQuery, budget: Budget) -> (Vec<String>, usize) {
    let (mut all, mut most) = (Vec::new(), 0);
    let rows = Counted(&bucket.machine.rows, Cell::new(0));
    loop {
        let page = list(&rows, &path(top), &query, budget).unwrap();
        most = most.max(rows.1.take());
        let bytes: usize = page.keys.iter().map(|listed| encode(listed).len()).sum();
        assert!(page.keys.len() <= query.limit as usize && (bytes <= budget.bytes || page.keys.len() == 1));
        let keys = page.keys.into_iter();
        all.extend(keys.map(|listed| listed.key + listed.metadata.map_or("*", |_| "")));
        if page.next.is_none() {
            return (all, most);
        }
        assert!(page.next > query.after, "no progress after {:?}", query.after);
        query.after = page.next;
    }
}

/// Returns what S3 lists of `keys`, in the form of [`all_pages`].
fn by_sorting(keys: &BTreeSet<String>, query: &KeyQuery) -> Vec<String> {
    let mut listed = BTreeSet::new();
    for key in keys {
        if let Some(rest) = key.strip_prefix(&query.prefix)
            && (query.marker_attribute.is_some() || !key.ends_with('/'))
        {
            listed.insert(match rest.find('/').filter(|_| !query.is_recursive) {
                Some(slash) => (&key[..=query.prefix.len() + slash], "*"),
                None => (key.as_str(), ""),
            });
        }
    }
    listed.retain(|(key, _)| Some(*key) > query.after.as_deref());
    listed.into_iter().map(|(key, mark)| format!("{key}{mark}")).collect()
}

fn any_entries() -> impl Strategy<Value = Vec<(String, Made)>> {
    let key = prop::collection::vec(prop::sample::select(&NAMES[..]), 1..4).prop_map(|names| names.join("/"));
    let made = prop::sample::select(&[Made::File, Made::File, Made::Directory, Made::Marker][..]);
    prop::collection::vec((key, made), 1..16)
}

proptest! {
    #![proptest_config(ProptestConfig { cases: scaled(400), rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]
    #[test]
    fn pages_from_every_place_are_the_sorted_keys(
        entries in any_entries(),
        after_a_snapshot in prop::option::of(any_entries()),
        (limit, names, bytes) in (1u32..6, 0usize..30, 0usize..300),
        has_markers in prop::bool::weighted(0.8),
        prefix in any::<prop::sample::Index>(),
    ) {
        let mut bucket = Bucket::new();
        let mut places = BTreeSet::new();
        for (key, made) in &entries {
            bucket.make(key, *made);
            let starts = (0..=key.len()).filter_map(|end| key.get(..end));
            places.extend(starts.flat_map(|start| ["", "/", "\0"].map(|end| format!("{start}{end}"))));
        }
        let (keys, mut top) = (bucket.keys.clone(), "/b");
        if let Some(later) = after_a_snapshot {
            prop_assert!(bucket.run(snapshot("/b", "s")));
            top = "/b/.snapshot/s";
            for (key, made) in later {
                bucket.run(remove(&format!("/b/{key}"), true));
                bucket.make(&key, made);
            }
        }
        let places: Vec<&str> = places.iter().map(String::as_str).collect();
        let prefix = *prefix.get(&places);
        for place in places {
            for (prefix, after) in [("", Some(place)), (prefix, Some(place)), (place, None)] {
                for is_recursive in [true, false] {
                    let mut query = KeyQuery { after: after.map(str::to_owned), limit, ..query(prefix, is_recursive) };
                    query.marker_attribute.take_if(|_| !has_markers);
                    let (listed, _) = all_pages(&bucket, top, query.clone(), Budget { names, bytes });
                    prop_assert_eq!(listed, by_sorting(&keys, &query), "{:?}", query);
                }
            }
        }
    }
}

#[test]
fn a_query_reads_few_rows_however_many_hold_no_key() {
    let mut bucket = Bucket::new();
    bucket.make("d/z", Made::Marker);
    assert!(bucket.run(snapshot("/b", "s")));
    for number in 0..1000 {
        bucket.make(&format!("d/{number}"), Made::Directory);
    }
    for top in ["/b", "/b/.snapshot/s"] {
        for (query, expected) in [
            (query("", true), "d/z/"),
            (query("", false), "d/*"),
            (query("d/", false), "d/z/*"),
        ] {
            let (listed, rows) = all_pages(&bucket, top, query, Budget { names: 50, ..AMPLE });
            assert_eq!(listed, [expected]);
            assert!(rows < 600, "{rows} rows for {expected} in {top}");
        }
    }
}

#[test]
fn symlinks_are_not_keys_and_lead_nowhere() {
    let mut bucket = Bucket::new();
    bucket.make("d/f", Made::File);
    assert!(bucket.run(link("d", "/b/to-d")) && bucket.run(link("d/f", "/b/to-f")) && bucket.run(snapshot("/b", "s")));
    let listed = |query| all_pages(&bucket, "/b", query, AMPLE).0;
    assert_eq!(listed(query("", true)), ["d/f"]);
    assert_eq!(listed(query("", false)), ["d/*"]);
    for prefix in ["to-d/", "../b/", "./", "/", "d//", ".snapshot/s/"] {
        assert_eq!(listed(query(prefix, true)), [""; 0], "{prefix}");
    }
}

#[test]
fn a_full_last_page_ends_the_listing_and_has_the_attributes_asked_for() {
    let mut bucket = Bucket::new();
    bucket.make("d/f", Made::File);
    bucket.make("e", Made::Directory);
    assert!(bucket.run(set("/b/d/f", "wanted", b"old")) && bucket.run(set("/b/d/f", "other", b"")));
    assert!(bucket.run(snapshot("/b", "s")) && bucket.run(set("/b/d/f", "wanted", b"new")));
    let query = KeyQuery {
        attributes: AttributeFilter::Named(vec!["wanted".to_owned()]),
        limit: 1,
        ..KeyQuery::default()
    };
    for (top, value) in [("/b", b"new"), ("/b/.snapshot/s", b"old")] {
        let page = list(&bucket.machine.rows, &path(top), &query, AMPLE).unwrap();
        let found = page.keys[0].metadata.as_ref().unwrap();
        assert_eq!((found.entry.name.as_str(), &page.next), ("f", &None));
        assert_eq!(found.attributes.extended, [("wanted".to_owned(), value.to_vec())]);
    }
}
