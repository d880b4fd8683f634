//! Rehearsals: people try a writable copy of the target, while the mirror keeps running. The copy shares the target's chunks.

use gabion_protocol::messages::master::mirrors::{MirrorAction, MirrorRole, TakeoverAction};
use gabion_protocol::permissions::{Permissions, WINDOWS_ACL};

use super::end::End;
use crate::connections::masters::verbatim;
use crate::{
    AttributeChange, AttributeUpdate, ChangeOptions, Client, CopyOptions, DirOptions, Error, ErrorCode, FsPath, Ino,
    snapshot_path,
};

/// Marks the directory of a rehearsal, so that ending one cannot delete another directory of that name.
const MARK: &str = "gabion.rehearsal";

/// Returns the directory that stands for `/` in a rehearsal of the mirror `name`.
///
/// # Errors
/// [`ErrorCode::InvalidPath`] if no mirror can have that name.
pub fn rehearsal_directory(name: &str) -> Result<FsPath, Error> {
    Ok(FsPath::root().join(&format!("rehearsal-{name}"))?)
}

/// Returns whether `top` is the directory of a rehearsal, or `None` if it does not exist.
async fn is_marked(client: &Client, top: &FsPath) -> Result<Option<bool>, Error> {
    match client.attributes(top).await {
        Err(error) if error.is_not_found() => Ok(None),
        found => Ok(Some(found?.extended.iter().any(|(name, _)| name == MARK))),
    }
}

fn with_changes(changes: Vec<AttributeChange>) -> ChangeOptions {
    ChangeOptions {
        attributes: AttributeUpdate {
            changes,
            ..AttributeUpdate::default()
        },
        ..ChangeOptions::default()
    }
}

/// Copies the last complete round of `target`, and lets the other site's keys work in the copy. Returns its path. If you repeat this,
/// it continues with the same copy.
///
/// # Errors
/// [`ErrorCode::WrongRole`] unless the key is an operator's, [`ErrorCode::Conflict`] if the end is not a target with a complete round, and
/// [`ErrorCode::Exists`] if another directory is in the way.
pub async fn begin_rehearsal(target: &mut End) -> Result<FsPath, Error> {
    target.check_operator()?;
    let (client, top) = (target.client.clone(), rehearsal_directory(&target.info.state.name)?);
    if target.info.state.role != MirrorRole::Target {
        let message = "cannot begin a rehearsal: this end is not the target";
        return Err(Error::refused(ErrorCode::Conflict, message, "run this at the target"));
    }
    if target.info.state.received.is_none() {
        let message = "cannot begin a rehearsal: the first round is not complete";
        return Err(Error::refused(
            ErrorCode::Conflict,
            message,
            "wait for it, or run `gabion mirror run --once`",
        ));
    }
    let names = client.at(Ino::ROOT);
    if is_marked(&client, &top).await? != Some(true) {
        let (name, value) = (MARK.to_owned(), Vec::new());
        let mark = with_changes(vec![AttributeChange::Set { name, value }]);
        names.create_dir(&top, DirOptions::default(), mark).await?;
    }
    let (mut original, mut copy) = (FsPath::root(), top.clone());
    for name in target.info.path.clone().names() {
        (original, copy) = (original.join(name)?, copy.join(name)?);
        if is_marked(&client, &copy).await?.is_some() {
            continue;
        }
        if original == target.info.path {
            copy_base(target, &copy).await?;
        } else {
            // A private parent must keep the copy private too.
            let mode = client.stat(&original).await?.mode;
            let own = Permissions::with_attributes(mode, &client.attributes(&original).await?);
            let acls = own.attributes().into_iter().chain([(WINDOWS_ACL, own.windows_acl)]);
            let mut changes = Vec::from_iter(acls.filter_map(|(name, value)| {
                let name = name.to_owned();
                value.map(|value| AttributeChange::Set { name, value })
            }));
            let (owner, group) = (Some(own.owner), Some(own.group));
            changes.push(AttributeChange::Owner { owner, group });
            verbatim(names.create_dir(&copy, DirOptions::default().mode(mode), with_changes(changes))).await?;
        }
    }
    if !target.condition().await?.is_rehearsing {
        target
            .act(MirrorAction::Takeover(TakeoverAction::Rehearse(Some(top))))
            .await?;
    }
    Ok(copy)
}

async fn copy_base(target: &mut End, copy: &FsPath) -> Result<(), Error> {
    loop {
        let base = target.info.state.base.clone();
        let (from, options) = (
            snapshot_path(&target.info.path, &base.name)?,
            CopyOptions::default().keep_time(true),
        );
        let copied = Box::pin(target.client.copy_tree(&from, copy, options)).await;
        target.refresh().await?;
        // A round may have replaced the snapshot before the copy began.
        if !copied.as_ref().is_err_and(Error::is_not_found) || target.info.state.base == base {
            return copied.map(drop);
        }
    }
}

/// Ends the rehearsal of the mirror `name`, and deletes its copy with all its snapshots and its entries in the trash. Returns whether
/// there was one. The mirror need not exist any more.
///
/// # Errors
/// [`ErrorCode::WrongRole`] unless the key is an operator's.
pub async fn end_rehearsal(client: &Client, name: &str) -> Result<bool, Error> {
    let (top, mut has_found) = (rehearsal_directory(name)?, false);
    match End::find(client, name).await {
        Ok(mut end) if end.condition().await?.is_rehearsing => {
            end.act(MirrorAction::Takeover(TakeoverAction::Rehearse(None))).await?;
            has_found = true;
        }
        Ok(end) => end.check_operator()?,
        Err(error) if error.is_not_found() => {}
        Err(error) => return Err(error),
    }
    if is_marked(client, &top).await? != Some(true) {
        return Ok(has_found);
    }
    // The directory goes last, so that a second attempt finds it.
    for schedule in client.snapshot_schedules(None).await? {
        if top.holds(&schedule.directory) {
            client.set_snapshot_schedule(&schedule.directory, &[]).await?;
        }
    }
    for snapshot in client.snapshots(None).await? {
        if top.holds(&snapshot.directory) {
            client.remove_snapshot(&snapshot.directory, &snapshot.name).await?;
        }
    }
    let trash = client.trash_below(&[&top]).await?;
    let removed = Vec::from_iter(trash.iter().map(|entry| entry.id));
    client.empty_trash(&removed).await?;
    client.delete_all(&top).await?;
    Ok(true)
}
