//! Answers operators' questions about the use of space.

use gabion_protocol::error::WireError;
use gabion_protocol::limits::LIST_PAGE_MAX;
use gabion_protocol::messages::master::{Response, SpaceAnswer, SpaceRequest};

use super::requests::query::cut;
use super::shared::{Master, read_many};
use gabion_state::space::quotas;

impl Master {
    /// Answers `request`. The work for each request is bounded.
    pub(super) async fn space_request(&self, request: SpaceRequest) -> Result<Response, WireError> {
        let view = self.view().await?;
        let answer = match request {
            SpaceRequest::Quotas { after } => {
                let page = read_many(view, move |view| Ok(quotas::page(view, after, LIST_PAGE_MAX)?));
                let (mut quotas, mut next) = page.await?;
                if cut(&mut quotas) {
                    next = quotas.last().map(|last| last.directory);
                }
                SpaceAnswer::Quotas { quotas, next }
            }
        };
        Ok(Response::Space(answer))
    }
}
