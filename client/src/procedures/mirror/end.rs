//! The requests to one end of a mirror.

use std::time::Duration;

use gabion_protocol::config::Span;
use gabion_protocol::messages::master::mirrors::{
    KEPT_PREFIX, MirrorAction, MirrorAnswer, MirrorCommand, MirrorCondition, MirrorEnd, MirrorInfo, MirrorPeer,
    MirrorQuery, MirrorRole, NewMirror, RoundAction,
};
use gabion_protocol::messages::master::{Op, Query, Response};

use crate::base::error::unpack;
use crate::{Client, Error, ErrorCode, FsPath, Right};

/// Begins the errors of an end that [`End::peer`] has found.
const AT_PEER: &str = "at the other site";

/// One end of a mirror, with its state as it was last seen.
#[derive(Debug, Clone)]
pub struct End {
    pub(super) client: Client,
    pub(super) info: Box<MirrorInfo>,
    /// Whether the end is in the other cluster, as the caller sees it.
    is_peer: bool,
}

pub(super) async fn ask(client: &Client, query: MirrorQuery) -> Result<MirrorAnswer, Error> {
    let answer = client.state.masters.query(Query::Mirror(Box::new(query))).await;
    Ok(unpack!(answer, Response::Mirror(answer) => answer)?)
}

pub(super) async fn send(client: &Client, end: MirrorEnd, action: MirrorAction) -> Result<MirrorAnswer, Error> {
    let answer = Box::pin(
        client
            .state
            .masters
            .command(Op::Mirror(Box::new(MirrorCommand { end, action }))),
    )
    .await;
    Ok(unpack!(answer, Response::Mirror(answer) => answer)?)
}

pub(super) fn unexpected() -> Error {
    crate::base::error::unexpected_from_master().into()
}

/// Returns the ends in the cluster of `client` whose directories its key may read.
///
/// # Errors
/// Any error of reaching the masters.
pub async fn list(client: &Client) -> Result<Vec<End>, Error> {
    let mut all: Vec<End> = Vec::new();
    loop {
        let after = all.last().map(|last| last.info.end);
        match ask(client, MirrorQuery::List { after }).await? {
            MirrorAnswer::List(page) if page.is_empty() => return Ok(all),
            MirrorAnswer::List(page) => all.extend(page.into_iter().map(|info| End {
                client: client.clone(),
                info: Box::new(info),
                is_peer: false,
            })),
            _ => return Err(unexpected()),
        }
    }
}

/// Creates a mirror between two existing directories, and returns the target's end. It copies nothing yet.
///
/// # Errors
/// [`ErrorCode::NotEmpty`] if the target has entries, [`ErrorCode::Exists`] if the name is taken, and [`ErrorCode::WrongRole`] unless
/// both keys may manage their directories.
pub async fn create(
    name: &str,
    source: (&Client, &FsPath),
    target: (&Client, &FsPath),
    max_lag: Duration,
) -> Result<End, Error> {
    match register(name, source, target, max_lag, false).await {
        Err(error) if error.code() == ErrorCode::NotEmpty => Err(Error::refused(
            ErrorCode::NotEmpty,
            format!("cannot create the mirror: {} is not empty", target.1),
            "choose an empty directory, or add --adopt if this one holds an earlier copy",
        )),
        created => created,
    }
}

/// Does what [`create`] does, but accepts a target that has entries, and saves them in a snapshot. The first round keeps the files
/// that equal the source's, and replaces or deletes all others.
///
/// # Errors
/// As [`create`].
pub async fn adopt(
    name: &str,
    source: (&Client, &FsPath),
    target: (&Client, &FsPath),
    max_lag: Duration,
) -> Result<End, Error> {
    register(name, source, target, max_lag, true).await
}

async fn register(
    name: &str,
    source: (&Client, &FsPath),
    target: (&Client, &FsPath),
    max_lag: Duration,
    adopts: bool,
) -> Result<End, Error> {
    let (from, to) = (locate(source).await.map_err(at_source)?, locate(target).await?);
    let new = |role, peer: &MirrorPeer| {
        MirrorAction::Create(NewMirror {
            name: name.to_owned(),
            role,
            peer: peer.clone(),
            max_lag_ms: Span(max_lag).millis(),
            adopts,
        })
    };
    // An interrupted attempt may have left the source's end.
    let is_left = |End { info, .. }: &End| {
        info.state.role == MirrorRole::Source
            && info.state.name == name
            && info.end.root == from.root
            && info.state.peer == to
    };
    let left = list(source.0).await.map_err(at_source)?.into_iter().find(is_left);
    let id = left.as_ref().map_or_else(crate::base::random, |left| left.info.end.id);
    let (source_end, target_end) = (MirrorEnd { root: from.root, id }, MirrorEnd { root: to.root, id });
    if left.is_none() {
        let created = send(source.0, source_end, new(MirrorRole::Source, &to)).await;
        created.map_err(|error| match error.code() {
            ErrorCode::Exists => Error::refused(
                ErrorCode::Exists,
                format!("cannot create the mirror: the source's cluster already has a mirror named {name}"),
                format!("if its target is gone, run `gabion mirror remove {name}` at the source; otherwise choose another name"),
            ),
            _ => at_source(error),
        })?;
    }
    match send(target.0, target_end, new(MirrorRole::Target, &from)).await {
        Err(error) if left.is_none() && !error.is_outcome_unknown() => {
            send(source.0, source_end, MirrorAction::Remove)
                .await
                .map_err(at_source)?;
            Err(error)
        }
        created => End::of(target.0, created?),
    }
}

fn at_source(error: Error) -> Error {
    error.context("at the source")
}

async fn locate((client, path): (&Client, &FsPath)) -> Result<MirrorPeer, Error> {
    let masters = &client.state.masters;
    let answer = masters.query(Query::Resolve { path: path.clone() }).await;
    let (resolved, entry) = unpack!(answer, Response::Resolved { path, entry } => (path, entry))?;
    if resolved.is_in_snapshot() {
        return Err(Error::usage(
            format!("cannot mirror {path}: it is in a snapshot"),
            "name the directory itself",
        ));
    }
    Ok(MirrorPeer {
        cluster: masters.dialer().cluster,
        root: entry.ino,
    })
}

fn blame(is_peer: bool, error: Error) -> Error {
    if is_peer { error.context(AT_PEER) } else { error }
}

impl End {
    fn of(client: &Client, answer: MirrorAnswer) -> Result<Self, Error> {
        match answer {
            MirrorAnswer::End(info) => Ok(Self {
                client: client.clone(),
                info,
                is_peer: false,
            }),
            _ => Err(unexpected()),
        }
    }

    /// Takes the state from an answer about this end.
    fn learn(&mut self, answer: MirrorAnswer) -> Result<(), Error> {
        self.info = Self::of(&self.client, answer)?.info;
        Ok(())
    }

    /// Adds the site to an `error` of this end's cluster, if that is the other one.
    pub(super) fn blame(&self, error: Error) -> Error {
        blame(self.is_peer, error)
    }

    /// Returns a function that does what [`Self::blame`] does, for tasks that outlive this end.
    pub(super) fn blamer(&self) -> impl Fn(Error) -> Error + Send + use<> {
        let is_peer = self.is_peer;
        move |error| blame(is_peer, error)
    }

    pub(super) async fn ask(&self, query: MirrorQuery) -> Result<MirrorAnswer, Error> {
        ask(&self.client, query).await.map_err(|error| self.blame(error))
    }

    pub(super) async fn send(&self, action: MirrorAction) -> Result<MirrorAnswer, Error> {
        send(&self.client, self.info.end, action)
            .await
            .map_err(|error| self.blame(error))
    }

    /// Returns the end of the mirror `name` in the cluster of `client`.
    ///
    /// # Errors
    /// [`ErrorCode::NotFound`] if there is none that the key may see.
    pub async fn find(client: &Client, name: &str) -> Result<Self, Error> {
        let found = list(client).await?.into_iter().find(|end| end.info.state.name == name);
        let message = format!("this cluster has no mirror named {name:?}");
        found.ok_or_else(|| {
            Error::refused(
                ErrorCode::NotFound,
                message,
                "list the mirrors with `gabion mirror status`",
            )
        })
    }

    /// Returns the other end, which must be in the cluster of `client`.
    ///
    /// # Errors
    /// [`ErrorCode::WrongCluster`] for a client of another cluster, and [`ErrorCode::NotFound`] if that end was removed.
    pub async fn peer(&self, client: &Client) -> Result<Self, Error> {
        let MirrorPeer { cluster, root } = self.info.state.peer;
        if client.state.masters.dialer().cluster != cluster {
            let message = format!(
                "the other end of the mirror is in cluster {cluster}, but the peer's key is for another cluster"
            );
            return Err(Error::refused(
                ErrorCode::WrongCluster,
                message,
                "check --peer-masters and --peer-key-file",
            ));
        }
        let answer = ask(client, MirrorQuery::Show(MirrorEnd { root, ..self.info.end })).await;
        let answer = answer.map_err(|error| {
            let error = error.context("cannot find the mirror's end at the other site");
            if !error.is_not_found() {
                return error;
            }
            // Status shows only the message, so the likely cause goes there.
            let message = format!(
                "{}; it was removed, or its directory has moved out of the key's grants",
                error.details().message
            );
            Error::refused(error.code(), message, "run `gabion mirror status` at the other site")
        })?;
        Ok(Self {
            is_peer: true,
            ..Self::of(client, answer)?
        })
    }

    /// Reads the state again.
    ///
    /// # Errors
    /// [`ErrorCode::WrongRole`] unless the key may manage the directory, or is [allowed](Self::allow_key) to copy from it.
    pub async fn refresh(&mut self) -> Result<(), Error> {
        let answer = self.ask(MirrorQuery::Show(self.info.end)).await?;
        self.learn(answer)
    }

    /// Checks that the key may change this end.
    ///
    /// # Errors
    /// [`ErrorCode::WrongRole`] unless the key may manage the directory.
    pub async fn check_managed(&self) -> Result<(), Error> {
        let checked = self
            .client
            .check_right(self.info.end.root, &FsPath::root(), Right::Manage)
            .await;
        checked.map_err(|error| self.blame(error))
    }

    /// Returns the problems that this end knows of.
    ///
    /// # Errors
    /// Any error of reaching the masters.
    pub async fn condition(&self) -> Result<MirrorCondition, Error> {
        match self.ask(MirrorQuery::Condition(self.info.end)).await? {
            MirrorAnswer::Condition(condition) => Ok(*condition),
            _ => Err(unexpected()),
        }
    }

    /// Lets the client key `name` copy from this end with only the right to read the directory. It replaces the key that was allowed
    /// before.
    ///
    /// # Errors
    /// As [`Self::set_max_lag`].
    pub async fn allow_key(&mut self, name: Option<&str>) -> Result<(), Error> {
        self.act(MirrorAction::Allow(name.map(str::to_owned))).await
    }

    /// Stops reporting that another directory has taken a former path of this one.
    ///
    /// # Errors
    /// As [`Self::set_max_lag`].
    pub async fn accept_move(&mut self) -> Result<(), Error> {
        self.act(MirrorAction::AcceptMove).await
    }

    /// Returns the directories beside this one that keep snapshots or retained versions, as far as the key may read them.
    ///
    /// # Errors
    /// Any error of reaching the masters.
    pub async fn kept_directories(&self) -> Result<Vec<FsPath>, Error> {
        let Some((parent, _)) = self.info.path.parent_and_name() else {
            return Ok(Vec::new());
        };
        let (prefix, depth) = (
            format!("{KEPT_PREFIX}{}-", self.info.state.name),
            parent.names().count(),
        );
        let mut found = Vec::new();
        for snapshot in self.client.snapshots(None).await? {
            let name = snapshot
                .directory
                .names()
                .nth(depth)
                .filter(|_| parent.holds(&snapshot.directory));
            let kept = name
                .filter(|name| name.starts_with(&prefix))
                .and_then(|name| parent.join(name).ok());
            found.extend(kept.filter(|kept| !found.contains(kept)));
        }
        Ok(found)
    }

    /// Returns the state as it was last seen.
    #[must_use]
    pub fn info(&self) -> &MirrorInfo {
        &self.info
    }

    /// Returns the names of the snapshots that keep changes of this end which were never mirrored.
    ///
    /// # Errors
    /// Any error of reaching the masters.
    pub async fn diverged_snapshots(&self) -> Result<Vec<String>, Error> {
        let all = self.client.snapshots(Some(&self.info.path)).await?;
        let prefix = format!("diverged-{}-", self.info.state.name);
        let own = all
            .into_iter()
            .filter(|found| found.root == self.info.end.root && found.name.starts_with(&prefix));
        Ok(own.map(|found| found.name).collect())
    }

    /// Changes the lag above which this end's cluster reports the mirror.
    ///
    /// # Errors
    /// [`ErrorCode::WrongRole`] unless the key may manage the directory.
    pub async fn set_max_lag(&mut self, max_lag: Duration) -> Result<(), Error> {
        self.act(MirrorAction::SetMaxLag(Span(max_lag).millis())).await
    }

    /// Removes this end. The directory keeps its files, and becomes writable. An unfinished round leaves a mixture of old and new
    /// files, unless you call [`super::roll_back`] first.
    ///
    /// # Errors
    /// As [`Self::set_max_lag`].
    pub async fn remove(mut self) -> Result<(), Error> {
        self.act(MirrorAction::Remove).await
    }

    /// Sends a command that is answered with the new state.
    pub(super) async fn act(&mut self, action: MirrorAction) -> Result<(), Error> {
        let answer = self.send(action).await?;
        self.learn(answer)
    }

    /// Does the same as the attached writer.
    pub(super) async fn advance(&mut self, action: RoundAction) -> Result<(), Error> {
        let answer = self.write(action).await?;
        self.learn(answer)
    }

    /// Sends a command as the attached writer.
    pub(super) async fn write(&self, action: RoundAction) -> Result<MirrorAnswer, Error> {
        let writer = self.info.state.writer;
        self.send(MirrorAction::Round { writer, action }).await
    }
}
