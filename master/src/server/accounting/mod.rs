//! Answers operators' questions about the use of space.

mod count;
pub(super) mod held_views;
pub(super) mod memory;

use gabion_protocol::error::WireError;
use gabion_protocol::limits::LIST_PAGE_MAX;
use gabion_protocol::messages::master::{Response, SpaceAnswer, SpaceRequest};
use gabion_protocol::process::wall_ms;

use super::requests::query::{cut, refused};
use super::shared::{Master, conflict, read_many, read_with};
use gabion_raft::store::state_db::View;
use gabion_state::events::usage_history;
use gabion_state::space::{quotas, removal};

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
            SpaceRequest::Breakdown => {
                let (last, is_counting) = self.space_breakdown(false).await;
                SpaceAnswer::Breakdown { last, is_counting }
            }
            SpaceRequest::Removal {
                snapshots,
                revision,
                cursor,
            } => {
                let revision = match revision {
                    Some(revision) => revision,
                    None => {
                        let (view, revision) = read_with(self.view().await?, View::applied_index).await?;
                        let revision = revision?;
                        self.memory.held_views.hold(revision, view, self.stopping.clone());
                        revision
                    }
                };
                let held = self.memory.held_views.get(revision).ok_or_else(|| {
                    let message = "the leader has changed, or the dry run was paused for too long";
                    conflict(message.to_owned(), "run the command again")
                })?;
                let step = read_many(view, move |_| {
                    let step = removal::step(&*held, &snapshots, wall_ms(), cursor, removal::BUDGET);
                    step.map_err(|error| refused("cannot remove the snapshots", error))
                });
                SpaceAnswer::Removal {
                    revision,
                    step: step.await?,
                }
            }
            SpaceRequest::Tree(path) => self.tree_space(path).await?,
            SpaceRequest::History => SpaceAnswer::History(read_many(view, |view| Ok(usage_history(view)?)).await?),
        };
        Ok(Response::Space(answer))
    }
}
