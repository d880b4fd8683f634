//! Chooses how many replicas a file has on the target.
//!
//! A file with the source's default gets the target's default, because the sites may differ on purpose. Any other number is kept, as
//! far as the target has chunkservers for it.

use gabion_protocol::hello::LEVEL_MAX;
use gabion_protocol::messages::master::AttributeFilter;
use gabion_protocol::messages::master::mirrors::ContentChange;

use super::end::End;
use super::pages::Changes;
use super::paths::{below, in_snapshot};
use crate::Error;

pub(super) struct Replicas<'a> {
    changes: Changes<'a>,
    source_default: u8,
    target_default: u8,
    /// The most replicas that the target can store.
    most: u8,
    /// Whether the target's masters can change the number of an existing file.
    can_change: bool,
}

impl<'a> Replicas<'a> {
    pub(super) async fn new(changes: Changes<'a>, target: &End) -> Result<Self, Error> {
        let at_source = changes.end.client.defaults().await;
        let status = target.client.operator().status().await?;
        let target_default = target.client.defaults().await?.replicas;
        Ok(Self {
            changes,
            source_default: at_source.map_err(|error| changes.end.blame(error))?.replicas,
            target_default,
            most: target_default.max(u8::try_from(status.servers.len()).unwrap_or(u8::MAX)),
            can_change: status.level >= LEVEL_MAX,
        })
    }

    /// Returns the number for the file that begins with `first`, if the source has reported one.
    pub(super) fn of_new(&self, first: &ContentChange) -> Option<u8> {
        Some(match first.located.as_ref()?.entry.replicas {
            asked if asked == self.source_default => self.target_default,
            asked => asked.min(self.most),
        })
    }

    /// Returns the number for an adopted file, unless it has that as its `own` already.
    pub(super) fn of_adopted(&self, first: &ContentChange, own: u8) -> Option<u8> {
        self.of_new(first).filter(|wanted| self.can_change && *wanted != own)
    }

    /// Does the same for a file that has changed. It keeps its `own` number unless the source's has changed too, so a failback does
    /// not bring home the limits of a smaller site.
    pub(super) async fn of_changed(&self, first: &ContentChange, own: u8) -> Result<Option<u8>, Error> {
        let (Changes { end, from, .. }, wanted) = (self.changes, self.of_adopted(first, own));
        // A path at the limits does not fit below `.snapshot`.
        let former = from
            .zip(first.former.as_ref())
            .and_then(|(from, former)| in_snapshot(from, former).ok());
        let former = former.filter(|path| below(&end.info.path, path.as_str()).is_ok());
        let (Some(_), Some(path), Some(located)) = (wanted, former, &first.located) else {
            return Ok(wanted);
        };
        let names = end.client.at(end.info.end.root);
        let before = names
            .stat(&path, AttributeFilter::entry_only())
            .await
            .map_err(|error| end.blame(error))?
            .entry;
        Ok(wanted.filter(|_| before.replicas != located.entry.replicas))
    }
}
