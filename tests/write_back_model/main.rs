//! The protocol of delegations, explored state by state: one mount with `--write-back`, another client, and masters that elect
//! new leaders. Messages may be delayed, repeated, reordered or lost, and the mount may pause at any point.
//!
//! The model states the rules of `docs/design/write-back.md` by itself. `master/state/tests/src/write_back.rs` checks which
//! requests conflict, and the system tests check the mount. Each rule is also broken on purpose, and must then be missed.

mod protocol;

use stateright::{Checker as _, Model, Property};

use protocol::{Action, Bug, State};

const PREFIX: &str = "the cluster holds a prefix of the changes that includes the last fsync";
const VISIBLE: &str = "other clients see everything that was closed, unless the mount was evicted";
const CURRENT: &str = "the mount never answers from memory after another client's change";

struct WriteBack(Option<Bug>);

impl Model for WriteBack {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        vec![State::default()]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        actions.extend(state.actions());
    }

    fn next_state(&self, state: &State, action: Action) -> Option<State> {
        let mut next = state.clone();
        next.take(action, self.0)?;
        (next != *state).then_some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::<Self>::always(PREFIX, |_, state| state.is_prefix()),
            Property::<Self>::always(VISIBLE, |_, state| !state.has_missed_change),
            Property::<Self>::always(CURRENT, |_, state| !state.is_outdated()),
            Property::<Self>::sometimes("a recall lets another client see queued changes", |_, state| {
                state.is_handed_over()
            }),
            Property::<Self>::sometimes("an eviction loses changes", |_, state| state.has_lost_changes()),
        ]
    }
}

#[test]
fn every_order_keeps_the_promises() {
    let checker = WriteBack(None).checker().spawn_bfs().join();
    eprintln!("{} states", checker.unique_state_count());
    checker.assert_properties();
}

#[test]
fn every_rule_is_needed() {
    for (bug, promise) in [
        (Bug::MutationsNotNumbered, PREFIX),
        (Bug::ReturnsBeforeStoring, VISIBLE),
        (Bug::StepsWithoutVersions, VISIBLE),
        (Bug::TrustsFromAnswer, CURRENT),
        (Bug::HearsCondemnedHolder, CURRENT),
        (Bug::EvictsInLaterTerm, CURRENT),
    ] {
        let until = stateright::HasDiscoveries::AnyOf([promise].into());
        let checker = WriteBack(Some(bug)).checker().finish_when(until).spawn_bfs().join();
        assert!(checker.discovery(promise).is_some(), "{bug:?}");
    }
}
