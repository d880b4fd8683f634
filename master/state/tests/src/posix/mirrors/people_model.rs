//! Random changes to people and their credentials at two sites, compared with a model that only knows who has heard of what.
//!
//! A temporary credential has no row. It works exactly while a gateway lists its parent, so the keys stand for it too.

use std::collections::BTreeSet;

use gabion_protocol::access::Right;
use gabion_protocol::keys::Identity;
use gabion_protocol::messages::master::{
    KeyChange, ListedS3Key, PinState, PublicLink, PublicLinkChange, S3KeyChange, S3Owner, S3Scope, Verdict,
};
use gabion_state::public_links;

use super::people::{assign, pairing, record, with_bucket};
use super::takeover::{guest, takeover};
use super::*;
use crate::access::{grant, identity};
use crate::random::Random;

const HOME: usize = 0;
const AWAY: usize = 1;
const PEOPLE: [&str; 5] = ["ann", "bob", "eve", "joe", "kim"];

/// Some events, by their positions.
type Heard = BTreeSet<usize>;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Deed {
    Refuse,
    Confirm,
    Pin {
        was_refused: bool,
    },
    Revoke,
    /// Removes the credential at this position.
    Remove(usize),
}

/// Says when, where and for whom something was done.
#[derive(Debug, Clone)]
struct Origin {
    site: usize,
    person: &'static str,
    heard: Heard,
}

#[derive(Debug, Clone)]
struct Credential {
    origin: Origin,
    kind: Kind,
    /// Whether it belongs to the console user instead of the plain name.
    is_of_console: bool,
    /// Whether a round has taken it to the second site.
    is_delivered: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    Key,
    ServiceAccount { parent: usize },
    Link { switches: usize },
}

struct Model {
    sites: [World; 2],
    source: usize,
    switches: usize,
    /// Whether a round has completed since the last switch or pause.
    has_round: bool,
    is_paused: bool,
    events: Vec<(Origin, Deed)>,
    heard: [Heard; 2],
    credentials: Vec<Credential>,
    /// The people about whom the sites have decided independently. They may lose more than either site has taken.
    contested: BTreeSet<&'static str>,
}

fn user(site: usize, person: &str) -> Identity {
    [identity, guest][site](&format!("web/{person}"))
}

impl Model {
    fn new() -> Self {
        let (mut home, away) = with_bucket();
        put(&mut home, "/m/f", b"shared");
        home.machine.change_keys(grant("web", "/", Right::Write));
        for person in PEOPLE {
            for name in [person.to_owned(), user(HOME, person).id] {
                home.machine.change_keys(grant(&name, "/m", Right::Write));
            }
            record(&mut home, user(HOME, person), "first", Verdict::Confirmed);
        }
        let mut model = Self {
            sites: [home, away],
            source: HOME,
            switches: 0,
            has_round: false,
            is_paused: false,
            events: Vec::new(),
            heard: Default::default(),
            credentials: Vec::new(),
            contested: BTreeSet::new(),
        };
        model.round(100);
        model
    }

    fn source_and_target(&mut self) -> (&mut World, &mut World) {
        let [home, away] = &mut self.sites;
        if self.source == HOME {
            (home, away)
        } else {
            (away, home)
        }
    }

    fn round(&mut self, rows: usize) {
        if std::mem::take(&mut self.is_paused) {
            let pair = pairing(true, Some(S3Place::Parent));
            self.sites[AWAY].act(takeover(pair)).unwrap();
        }
        let (source, target) = self.source_and_target();
        target.follow_with_items(source, rows);
        let [at_home, at_away] = &mut self.heard;
        at_away.extend(at_home.iter());
        if self.source == AWAY {
            at_home.extend(at_away.iter());
        }
        for credential in &mut self.credentials {
            credential.is_delivered |= self.source == HOME && credential.origin.site == HOME;
        }
        self.has_round = true;
    }

    /// Promotes the target, and makes the source follow it. Only a planned switch has a last round.
    fn switch(&mut self, is_planned: bool) {
        if is_planned || !self.has_round {
            self.source_and_target().0.act(MirrorAction::Demote).unwrap();
            self.round(100);
        }
        let (source, target) = self.source_and_target();
        target.act(MirrorAction::Promote).unwrap();
        source.reverse(target);
        source.complete(target);
        (self.source, self.switches, self.has_round) = (1 - self.source, self.switches + 1, false);
    }

    fn pin(&self, site: usize, person: &str) -> PinState {
        name_pins::state(&self.sites[site].machine.rows, &user(site, person)).unwrap()
    }

    /// Returns the events about `person` that are among `heard`.
    fn about(&self, person: &str, heard: &Heard) -> Vec<(usize, &Origin, Deed)> {
        let all = heard.iter().map(|&at| (at, &self.events[at].0, self.events[at].1));
        all.filter(|(_, origin, _)| origin.person == person).collect()
    }

    fn log(&mut self, origin: Origin, deed: Deed) {
        self.heard[origin.site].insert(self.events.len());
        self.events.push((origin, deed));
    }

    fn change_pin(&mut self, origin: Origin, is_move: bool) {
        let Origin { site, person, .. } = origin;
        let (own, other) = (self.pin(site, person), self.pin(1 - site, person));
        let subject = own.account.clone().unwrap().subject;
        // A console needs a working key, and a name that an account has.
        if !is_move && (subject.is_empty() || site == AWAY && self.source == HOME) {
            return;
        }
        let unheard = self.about(person, &(&self.heard[1 - site] - &self.heard[site]));
        let differs = (&own.account, own.is_ended) != (&other.account, other.is_ended);
        if unheard.iter().any(|(.., deed)| !matches!(deed, Deed::Remove(_))) || site == AWAY && differs {
            self.contested.insert(person);
        }
        let (world, user, was_refused) = (&mut self.sites[site], user(site, person), own.is_ended);
        let deed = if is_move {
            assign(world, user, &format!("account {}", self.events.len()));
            Deed::Pin { was_refused }
        } else if was_refused {
            record(world, user, &subject, Verdict::Confirmed);
            Deed::Confirm
        } else {
            record(world, user, &subject, Verdict::Refused);
            Deed::Refuse
        };
        self.log(origin, deed);
    }

    fn add(&mut self, origin: Origin, kind: Kind, is_of_console: bool) {
        let (world, id) = (&mut self.sites[origin.site], self.credentials.len());
        match kind {
            Kind::Key => {
                // An operator uses the usual names at both sites.
                let owner = if is_of_console {
                    user(HOME, origin.person)
                } else {
                    identity(origin.person)
                };
                let is_wide = origin.site == AWAY && id % 2 == 0;
                let scope = if is_wide {
                    S3Scope::AllBuckets
                } else {
                    S3Scope::Bucket("m".to_owned())
                };
                world.add_s3_key_for(&id.to_string(), S3Owner::Person(owner), scope);
            }
            Kind::ServiceAccount { parent } => {
                let name = parent.to_string();
                let found = world.listed_s3_keys().into_iter().find(|key| key.name() == name);
                let Some(ListedS3Key::Own(name, stored)) = found else {
                    return;
                };
                world.add_s3_key(
                    &id.to_string(),
                    S3Owner::Key {
                        name,
                        number: stored.number,
                    },
                );
            }
            Kind::Link { .. } => {
                let link = PublicLink {
                    id: id as u64,
                    path: path("/m/f"),
                    content: world.stat(Ino::ROOT, "/m/f").unwrap().version(),
                    until_ms: 86_400_000,
                    sealed_token: String::new(),
                };
                let change = Box::new(PublicLinkChange::Create { link, account: None });
                let command = ClientCommand::ChangePublicLinks(change);
                world.run_as(user(origin.site, origin.person), command).unwrap();
            }
        }
        self.credentials.push(Credential {
            origin,
            kind,
            is_of_console,
            is_delivered: false,
        });
    }

    fn step(&mut self, random: &mut Random) {
        let (site, person) = (random.below(2), PEOPLE[random.below(PEOPLE.len())]);
        let origin = Origin {
            site,
            person,
            heard: self.heard[site].clone(),
        };
        let is_revoked = self
            .about(person, &origin.heard)
            .iter()
            .any(|(.., deed)| *deed == Deed::Revoke);
        let is_valid = !self.pin(site, person).is_ended;
        match random.below(40) {
            0..7 => self.round(1 + random.below(20)),
            7..10 => self.switch(random.one_in(2)),
            10 if self.source == HOME && !self.is_paused => {
                self.sites[AWAY].act(takeover(TakeoverAction::Unpair)).unwrap();
                (self.is_paused, self.has_round) = (true, false);
            }
            11..21 if is_valid => self.add(origin, Kind::Key, random.one_in(2)),
            _ if is_revoked || self.is_paused && site == AWAY => {}
            21..24 if is_valid && site == self.source => self.add(
                origin,
                Kind::Link {
                    switches: self.switches,
                },
                true,
            ),
            24..28 => {
                let keys = self
                    .working(site)
                    .into_iter()
                    .filter(|&id| self.credentials[id].kind == Kind::Key);
                let Some(id) = random.pick(keys) else { return };
                let parent = self.credentials[id].clone();
                if random.one_in(3) {
                    self.sites[site].change_s3_key(S3KeyChange::Remove(id.to_string()));
                    self.log(
                        Origin {
                            person: parent.origin.person,
                            ..origin
                        },
                        Deed::Remove(id),
                    );
                } else {
                    let origin = Origin { site, ..parent.origin };
                    self.add(origin, Kind::ServiceAccount { parent: id }, parent.is_of_console);
                }
            }
            28..35 => self.change_pin(origin, false),
            35..39 => self.change_pin(origin, true),
            39 => {
                self.sites[site]
                    .machine
                    .change_keys(KeyChange::RevokePerson(person.to_owned()));
                self.log(origin, Deed::Revoke);
            }
            _ => {}
        }
    }

    fn working(&self, site: usize) -> BTreeSet<usize> {
        let world = &self.sites[site];
        let keys = world
            .s3_key_names()
            .into_iter()
            .map(|name| name.parse::<usize>().unwrap());
        let links = public_links::working(&world.machine.rows).unwrap();
        keys.chain(links.into_iter().map(|(_, link)| link.id as usize))
            .collect()
    }

    /// Returns whether the credential `id` must work at `site`; `None` if either is right.
    fn expected(&self, site: usize, id: usize) -> Option<bool> {
        let Credential {
            origin,
            kind,
            is_of_console,
            is_delivered,
        } = &self.credentials[id];
        let is_link = matches!(kind, Kind::Link { .. });
        if site != origin.site && (is_link || !is_delivered || self.source != site) {
            return Some(false);
        }
        let (events, before) = (
            self.about(origin.person, &self.heard[site]),
            self.about(origin.person, &origin.heard),
        );
        let is_pin = |deed: &Deed| matches!(deed, Deed::Pin { .. });
        let has_ended = events.iter().any(|(at, event, deed)| match *deed {
            Deed::Revoke => true,
            Deed::Remove(key) => key == id || *kind == Kind::ServiceAccount { parent: key },
            // The credential must not have been made for a later account.
            Deed::Pin { was_refused } => {
                (*is_of_console || was_refused)
                    && before
                        .iter()
                        .all(|(at, _, deed)| !is_pin(deed) || event.heard.contains(at))
            }
            Deed::Refuse => is_link && event.site == site && !origin.heard.contains(at),
            Deed::Confirm => false,
        });
        if has_ended {
            return Some(false);
        }
        let news = Vec::from_iter(events.into_iter().filter(|(.., deed)| !matches!(deed, Deed::Remove(_))));
        // Only a sign-in or a pin at the first site lifts a refusal at both.
        let is_lifted = |refusal: &usize| {
            let mut later = news
                .iter()
                .filter(|(_, event, _)| event.site == HOME && event.heard.contains(refusal));
            later.any(|(.., deed)| *deed != Deed::Refuse)
        };
        let is_clear = match kind {
            _ if self.contested.contains(origin.person) => false,
            _ if news.last().is_some_and(|(.., deed)| *deed == Deed::Refuse) => return Some(false),
            Kind::Link { switches } => {
                *switches == self.switches && news.iter().all(|(at, ..)| origin.heard.contains(at))
            }
            _ => news.iter().all(|(at, _, deed)| *deed != Deed::Refuse || is_lifted(at)),
        };
        is_clear.then_some(true)
    }
}

#[test]
fn access_that_has_ended_at_either_site_never_works_again_and_nobody_else_loses_any() {
    let mut outcomes = BTreeSet::new();
    for seed in 0..12 {
        let (mut random, mut model) = (Random(seed), Model::new());
        for step in 0..60 {
            model.step(&mut random);
            // A site whose takeover is turned off knows no guests.
            for site in [HOME, AWAY]
                .into_iter()
                .filter(|site| *site == HOME || !model.is_paused)
            {
                let working = model.working(site);
                for (id, credential) in model.credentials.iter().enumerate() {
                    let Some(expected) = model.expected(site, id) else {
                        continue;
                    };
                    let events = model.about(credential.origin.person, &model.heard[site]);
                    assert_eq!(
                        working.contains(&id),
                        expected,
                        "seed {seed}, step {step}, site {site}: {credential:?} after {events:?}"
                    );
                    outcomes.insert((site, credential.origin.site, expected));
                }
            }
        }
    }
    // The first site accepts no keys of the second one.
    assert_eq!(outcomes.len(), 7, "{outcomes:?}");
}
