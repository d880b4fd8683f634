//! Chunkservers: their registration, the replicas that they removed, and reports of damaged replicas.

use gabion_protocol::ids::{ChunkId, ReplicaId, ReplicaNumber, ServerId};
use gabion_protocol::keys::{Identity, Role};
use gabion_protocol::limits::{BATCH_ROWS_MAX, NAME_BYTES_MAX};
use gabion_protocol::messages::master::{Damage as Found, Registration};
use gabion_protocol::text;

use super::{conditions, inventory};
use crate::access::keys::{self, Standing};
use crate::chunks;
use crate::cluster::roots;
use crate::migrate::levels::Added;
use crate::store::key::{ChunkKey, Damage, DamageKey, Named, Server, ServerKey, ServerNameKey};
use crate::store::reply::{Outcome, Refusal};
use crate::store::restored;
use crate::store::rows::RowsError;
use crate::store::tx::{ApplyError, Tx, at_most};

/// Bytes of a damage report's text that are stored.
pub const DAMAGE_TEXT_BYTES_MAX: usize = 200;

/// Registers a chunkserver, or admits a known one again. Its key was issued from the root key with the number `root`.
///
/// A directory is identified by its number, name and incarnation, and its boot counter only grows: a copied, older or
/// foreign directory is refused. An empty directory gets a new number, also under a known name: the old number is
/// retired, and what the masters know of its replicas stays. If the old directory comes back, it gets the name back and
/// the other one is retired: the empty directory may have been the mount point of a disk that was not mounted.
///
/// A directory whose key is revoked may return under a name that no chunkserver has, and keeps its number and its replicas. Only
/// the holder of the root key can issue the new key, so an operator cannot make locked data unreadable by revoking keys.
pub(crate) fn register(
    tx: &mut Tx<'_>,
    name: &str,
    root: u32,
    registration: &Registration,
) -> Result<Outcome, ApplyError> {
    let Registration { address, rack, .. } = registration;
    let fits = |text: &str| text.len() <= NAME_BYTES_MAX;
    if name.is_empty() || address.is_empty() || ![name, address, rack].into_iter().all(fits) {
        return Err(Refusal::ServerName.into());
    }
    let named = tx.get(&ServerNameKey(name.to_owned()))?;
    let known = match (registration.server, named) {
        // The answer to its first registration was lost.
        (None, Some(Named { server })) if tx.require(&ServerKey(server))?.incarnation == registration.incarnation => {
            Some(server)
        }
        (server, _) => server,
    };
    let server = match known {
        Some(server) => admit(tx, server, name, registration).map(|()| server)?,
        None => tx.next_server()?,
    };
    if let Some(Named { server: other }) = named.filter(|named| named.server != server) {
        let mut row = tx.require(&ServerKey(other))?;
        row.retired = true;
        tx.put(&ServerKey(other), &row);
    }
    let row = Server {
        name: name.to_owned(),
        incarnation: registration.incarnation,
        boot: registration.boot,
        address: address.clone(),
        rack: rack.clone(),
        retired: false,
    };
    tx.put(&ServerKey(server), &row);
    tx.put(&ServerNameKey(name.to_owned()), &Named { server });
    roots::set_for_server(tx, server, root)?;
    Ok(Outcome::Registered { server })
}

/// Refuses a directory that is not the one registered under the number `server`.
fn admit(tx: &mut Tx<'_>, server: ServerId, name: &str, registration: &Registration) -> Result<(), ApplyError> {
    let Some(known) = tx.get(&ServerKey(server))? else {
        if restored::may_have_joined(tx.rows(), server)? {
            return Ok(());
        }
        return Err(conditions::absent(tx, server)?.into());
    };
    if conditions::was_removed(tx.rows(), server)? {
        return Err(Refusal::ServerRemoved { server }.into());
    }
    let is_renamed = known.name != name;
    if known.incarnation != registration.incarnation || is_renamed && !may_rename(tx, &known.name, name)? {
        return Err(Refusal::ServerForeign { server }.into());
    }
    if registration.boot < known.boot {
        let boot = known.boot;
        return Err(Refusal::ServerStale { server, boot }.into());
    }
    // The former name of a retired server belongs to its replacement.
    if is_renamed && !known.retired {
        tx.delete(&ServerNameKey(known.name));
    }
    Ok(())
}

/// Returns whether the chunkserver named `old` may continue as `new`.
fn may_rename(tx: &Tx<'_>, old: &str, new: &str) -> Result<bool, RowsError> {
    let (role, id) = (Role::Chunkserver, old.to_owned());
    Ok(!tx.predates(Added::RenamedServers)
        && keys::standing(tx.rows(), &Identity { role, id })? == Standing::Revoked
        && tx.get(&ServerNameKey(new.to_owned()))?.is_none())
}

/// Deletes the rows of replicas that a chunkserver has removed as ordered.
pub(crate) fn dropped(tx: &mut Tx<'_>, server: ServerId, done: &[ReplicaId]) -> Result<Outcome, ApplyError> {
    at_most(done.len(), BATCH_ROWS_MAX)?;
    for (chunk, number) in done {
        chunks::dropped(tx, server, *chunk, *number)?;
        inventory::forget_dropped(tx, server, *chunk, *number)?;
    }
    Ok(Outcome::Done)
}

/// Stores reports of damage that a chunkserver found in its own replicas.
pub(crate) fn damage_found(tx: &mut Tx<'_>, server: ServerId, found: &[Found]) -> Result<Outcome, ApplyError> {
    at_most(found.len(), BATCH_ROWS_MAX)?;
    for damage in found {
        store_report(tx, damage.chunk, server, damage.replica, &damage.what, true)?;
    }
    Ok(Outcome::Done)
}

/// Deletes reports about replicas that their chunkserver has read again and found intact.
pub(crate) fn damage_cleared(tx: &mut Tx<'_>, server: ServerId, intact: &[ReplicaId]) -> Result<Outcome, ApplyError> {
    at_most(intact.len(), BATCH_ROWS_MAX)?;
    for (chunk, number) in intact {
        let report = DamageKey { chunk: *chunk, server };
        if tx.get(&report)?.is_some_and(|damage| damage.number == *number) {
            tx.delete(&report);
        }
    }
    Ok(Outcome::Done)
}

/// Stores reports of damage that chunkservers met in the replicas of others while they copied from them. They count
/// until the replicas' own servers have read them again.
pub(crate) fn damage_suspected(tx: &mut Tx<'_>, found: &[(ServerId, Found)]) -> Result<Outcome, ApplyError> {
    at_most(found.len(), BATCH_ROWS_MAX)?;
    for (server, damage) in found {
        store_report(tx, damage.chunk, *server, damage.replica, &damage.what, false)?;
    }
    Ok(Outcome::Done)
}

/// Stores a client's report about a damaged replica.
pub(crate) fn report_damage(
    tx: &mut Tx<'_>,
    chunk: ChunkId,
    server: ServerId,
    number: ReplicaNumber,
    what: &str,
) -> Result<Outcome, RowsError> {
    store_report(tx, chunk, server, number, what, false)?;
    Ok(Outcome::Done)
}

/// Stores a report about a replica, unless the chunk does not have that replica, or as good a report is there already.
/// `confirmed` says whether the replica's own server found the damage.
fn store_report(
    tx: &mut Tx<'_>,
    id: ChunkId,
    server: ServerId,
    number: ReplicaNumber,
    what: &str,
    confirmed: bool,
) -> Result<(), RowsError> {
    let held = tx.get(&ChunkKey(id))?.is_some_and(|chunk| chunk.keeps(server, number));
    let key = DamageKey { chunk: id, server };
    let known = tx.get(&key)?.is_some_and(|damage| damage.confirmed || !confirmed);
    if held && !known {
        let damage = Damage {
            number,
            confirmed,
            what: text::cut(what, DAMAGE_TEXT_BYTES_MAX).to_owned(),
        };
        tx.put(&key, &damage);
    }
    Ok(())
}
