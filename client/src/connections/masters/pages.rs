//! Reads a list that the masters return in pages.

use gabion_protocol::messages::Answer;
use gabion_protocol::messages::master::{Call, Response};

use super::Masters;

impl Masters {
    /// Returns all items of a list. `request` asks for the page after an item, or for the first one. `unpack` returns the items in an
    /// answer, and whether more may follow. An empty page always ends the list.
    pub(crate) async fn ask_for_all<T>(
        &self,
        request: impl Fn(Option<&T>) -> Call,
        unpack: impl Fn(Answer<Response>) -> Answer<(Vec<T>, bool)>,
    ) -> Answer<Vec<T>> {
        let mut all = Vec::new();
        loop {
            let call = request(all.last());
            let (page, more) = unpack(self.ask(call).await)?;
            let is_last = !more || page.is_empty();
            all.extend(page);
            if is_last {
                return Ok(all);
            }
        }
    }
}
