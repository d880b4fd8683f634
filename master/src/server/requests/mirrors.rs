//! Queries about mirrors.

use gabion_protocol::error::WireError;
use gabion_protocol::health::Subjects;
use gabion_protocol::keys::Identity;
use gabion_protocol::messages::master::Response;
use gabion_protocol::messages::master::mirrors::{MirrorAnswer, MirrorQuery, MirrorState};
use gabion_protocol::process::wall_ms;
use gabion_protocol::text::rough_span;

use super::query::{PAGE_BYTES_MAX, refused};
use crate::server::access::Signer;
use crate::server::shared::Master;
use gabion_raft::store::state_db::View;
use gabion_state::key::Revision;
use gabion_state::mirrors::changes::{self, Budget};
use gabion_state::mirrors::ends;
use gabion_state::read::ReadError;

/// The limits of a page of changes. Each page costs a distant mirror one round trip.
const BUDGET: Budget = Budget {
    rows: 30_000,
    bytes: PAGE_BYTES_MAX,
};
/// The extents that come with each changed file. The mirror asks for further ones as any reader does.
const EXTENTS_MAX: u32 = 16;
/// The tickets that come with a page. They must fit the rest of the message.
const TICKETS_MAX: usize = 100;

impl Master {
    /// Answers `query` from `view`.
    pub(super) async fn mirror_query(
        &self,
        asker: &Identity,
        view: View,
        query: MirrorQuery,
    ) -> Result<Response, WireError> {
        let (keys, asker, fleet) = (self.keys.clone(), asker.clone(), self.fleet_now());
        let answer = move |view: &View| -> Result<MirrorAnswer, ReadError> {
            Ok(match &query {
                MirrorQuery::List { after } => MirrorAnswer::List(ends::list(view, *after)?),
                MirrorQuery::Show(end) => MirrorAnswer::End(Box::new(ends::show(view, *end)?)),
                MirrorQuery::Changes {
                    end,
                    from,
                    to,
                    after,
                    session,
                } => {
                    let (mut signer, at) = (Signer::new(&keys, view, &asker, *session)?, Some(Revision(to.revision)));
                    let mut locate =
                        |entry, offset| signer.locate_without_servers(entry, at, (offset, EXTENTS_MAX), &fleet);
                    let mut page = changes::page(view, *end, (from.as_ref(), to), after.as_ref(), BUDGET, &mut locate)?;
                    page.servers = signer.accesses();
                    page.servers.truncate(TICKETS_MAX);
                    MirrorAnswer::Changes(Box::new(page))
                }
            })
        };
        let read = move |view: &View| {
            answer(view)
                .map(Response::Mirror)
                .map_err(|error| refused("cannot read the mirror", error))
        };
        self.read_listing(view, Box::new(read)).await
    }

    /// Returns the ends of all mirrors, as this master knows them.
    pub(in crate::server) async fn mirror_states(&self) -> Result<Vec<MirrorState>, WireError> {
        let all = self.read_stale(|view| ends::all(view)).await?;
        Ok(all.into_iter().map(|(_, state)| state).collect())
    }

    /// Returns the mirrors whose lag exceeds its limit.
    pub(in crate::server) async fn late_mirrors(&self) -> Result<Subjects, WireError> {
        let (all, now) = (self.mirror_states().await?, wall_ms());
        let describe = |late: &MirrorState| {
            (
                late.name.clone(),
                format!("the copy is {} old", rough_span(late.lag(now))),
            )
        };
        Ok(all
            .iter()
            .filter(|mirror| mirror.is_behind(now))
            .map(describe)
            .collect())
    }
}
