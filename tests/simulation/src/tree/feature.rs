//! What a feature provides in order to join the shared tree.

use futures_util::future::LocalBoxFuture;

use super::state::{Record, Tree};

/// A feature's operations and promises. Its value holds whatever it must remember to check them.
pub(super) trait Feature: Default + 'static {
    const NAME: &'static str;

    /// Turns the feature on, or uses it once, and checks the result. It calls [`Tree::meet`] for the files that it has acted on.
    async fn step(&mut self, tree: &mut Tree);

    /// Learns of a call, after the step in which it was made.
    fn notice(&mut self, _tree: &mut Tree, _record: &Record) {}

    /// Checks at the end of the seed that the earlier promises still hold.
    async fn check(&mut self, _tree: &mut Tree) {}
}

/// A [`Feature`] as a trait object.
pub(super) trait AnyFeature {
    fn name(&self) -> &'static str;
    fn step<'a>(&'a mut self, tree: &'a mut Tree) -> LocalBoxFuture<'a, ()>;
    fn notice(&mut self, tree: &mut Tree, record: &Record);
    fn check<'a>(&'a mut self, tree: &'a mut Tree) -> LocalBoxFuture<'a, ()>;
}

impl<F: Feature> AnyFeature for F {
    fn name(&self) -> &'static str {
        F::NAME
    }

    fn step<'a>(&'a mut self, tree: &'a mut Tree) -> LocalBoxFuture<'a, ()> {
        Box::pin(Feature::step(self, tree))
    }

    fn notice(&mut self, tree: &mut Tree, record: &Record) {
        Feature::notice(self, tree, record);
    }

    fn check<'a>(&'a mut self, tree: &'a mut Tree) -> LocalBoxFuture<'a, ()> {
        Box::pin(Feature::check(self, tree))
    }
}
