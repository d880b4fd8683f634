//! Answers operators' requests about erasure coding. The leader keeps no state for them: a request that covers a whole tree is a
//! series of requests, each of which continues at a cursor.

use gabion_protocol::erasure::Scheme;
use gabion_protocol::error::{Action, ErrorCode, WireError};
use gabion_protocol::ids::Ino;
use gabion_protocol::limits::{ERASURE_POLICIES_MAX, SNAPSHOT_DIRECTORY};
use gabion_protocol::messages::encode;
use gabion_protocol::messages::master::{DirectoryPolicy, ErasureAnswer, ErasurePolicy, ErasureRequest};
use gabion_protocol::path::FsPath;
use gabion_protocol::process::wall_ms;
use gabion_protocol::text::count;

use crate::server::policies::{POLICIES_PAGE, SURVEY_ROWS, position, tree};
use crate::server::shared::{Master, conflict, read_many};
use gabion_plan::erasure::eligibility::Survey;
use gabion_plan::erasure::placement::Racks;
use gabion_state::erasure::ErasureStep;
use gabion_state::policies::walk::{self, Tree};
use gabion_state::policies::{self, Applied};
use gabion_state::rows::{Rows, RowsError};
use gabion_state::{Command, read};

/// The name of this kind of policy in errors.
const KIND: &str = "erasure-coding";

impl Master {
    /// Answers an operator's request about erasure coding.
    ///
    /// # Errors
    /// The reason why the request is refused, or a redirect to the leader.
    pub(in crate::server) async fn erasure_request(&self, request: ErasureRequest) -> Result<ErasureAnswer, WireError> {
        match request {
            ErasureRequest::Set {
                path,
                scheme,
                after_ms,
                ignores_racks,
            } => {
                let directory = self.policy_directory(&path, KIND).await?;
                let racks = Racks::registered(&self.repair_fleet().await?);
                let policy = ErasurePolicy {
                    scheme: choose_scheme(&racks, scheme, ignores_racks)?,
                    after_ms,
                    ignores_racks,
                };
                self.set_policy(directory, Some(policy), path).await
            }
            ErasureRequest::Clear { path } => {
                self.set_policy(self.policy_directory(&path, KIND).await?, None, path)
                    .await
            }
            ErasureRequest::List { after } => {
                read_many(self.view().await?, move |view| {
                    let all = policies::page(view, after, ERASURE_POLICIES_MAX)?;
                    let named = all
                        .into_iter()
                        .filter_map(|applied| with_path(view, Some(applied)).transpose());
                    Ok(ErasureAnswer::Policies(
                        named.take(POLICIES_PAGE).collect::<Result<_, _>>()?,
                    ))
                })
                .await
            }
            ErasureRequest::Survey { path, cursor } => self.survey_tree(path, cursor, Purpose::Count).await,
            ErasureRequest::Decode { path, cursor } => self.survey_tree(path, cursor, Purpose::Decode).await,
            ErasureRequest::Attach(stripes) => {
                self.ensure_ids_unused().await?;
                self.propose(&Command::Erasure(ErasureStep::Attach { stripes })).await?;
                self.memory.repairs.wake();
                Ok(ErasureAnswer::Done)
            }
        }
    }

    /// Sets or removes a policy, and returns the one that applies to `path` afterwards.
    async fn set_policy(
        &self,
        directory: Ino,
        policy: Option<ErasurePolicy>,
        path: FsPath,
    ) -> Result<ErasureAnswer, WireError> {
        self.propose(&Command::Erasure(ErasureStep::SetPolicy { directory, policy }))
            .await?;
        self.memory.encodings.wake.notify_one();
        read_many(self.view().await?, move |view| {
            let applied = tree(view, &path)?.0.policy;
            Ok(ErasureAnswer::Policies(with_path(view, applied)?.into_iter().collect()))
        })
        .await
    }

    /// Visits the next files of the tree at `path`.
    async fn survey_tree(
        &self,
        path: FsPath,
        cursor: Option<Vec<u8>>,
        purpose: Purpose,
    ) -> Result<ErasureAnswer, WireError> {
        let position = position(cursor)?;
        self.recall_path(&path).await?;
        let fleet = self.repair_fleet().await?;
        let mut survey = Survey::new(Racks::among(&fleet, fleet.takers()), wall_ms());
        survey.to_decode = (purpose == Purpose::Decode).then(Vec::new);
        let surveyed = read_many(self.view().await?, move |view| {
            let (tree, path) = tree(view, &path)?;
            if purpose == Purpose::Decode {
                refuse_policies(view, &tree, &path)?;
            }
            let next = walk::step(view, tree, &position, &mut { SURVEY_ROWS }, &mut survey)?;
            let answer = ErasureAnswer::Surveyed {
                policy: with_path(view, tree.policy)?,
                usage: survey.usage,
                cursor: next.map(|position| encode(&position)),
            };
            Ok((answer, survey.to_decode.unwrap_or_default()))
        });
        let (answer, chunks) = surveyed.await?;
        if !chunks.is_empty() {
            self.propose(&Command::Erasure(ErasureStep::Decode { chunks })).await?;
            self.memory.repairs.wake();
        }
        Ok(answer)
    }
}

/// Why a tree is visited.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Purpose {
    Count,
    Decode,
}

/// Returns a policy with the path of its directory; `None` if the directory has none, because it is in the trash.
fn with_path(rows: &dyn Rows, applied: Option<Applied<ErasurePolicy>>) -> Result<Option<DirectoryPolicy>, RowsError> {
    let Some((directory, policy)) = applied else {
        return Ok(None);
    };
    Ok(read::path_of(rows, directory)?.map(|path| DirectoryPolicy {
        directory,
        path,
        policy,
    }))
}

/// Refuses to decode a tree if a policy applies to any part of it, because that would encode the files again.
fn refuse_policies(rows: &dyn Rows, tree: &Tree<ErasurePolicy>, path: &FsPath) -> Result<(), WireError> {
    // A snapshot shares its chunks with the live files, whose path lacks the two names that lead into it.
    let mut names: Vec<&str> = path.names().collect();
    if let Some(at) = names
        .iter()
        .position(|name| *name == SNAPSHOT_DIRECTORY)
        .filter(|_| tree.at.is_some())
    {
        names.drain(at..names.len().min(at + 2));
    }
    let inside: String = names.iter().flat_map(|name| ["/", name]).chain(["/"]).collect();
    let overlaps = |other: &DirectoryPolicy| {
        let other = format!("{}/", other.path.trim_end_matches('/'));
        other.starts_with(&inside) || inside.starts_with(&other)
    };
    let mut found = with_path(rows, tree.policy)?;
    for applied in policies::page(rows, None, ERASURE_POLICIES_MAX)? {
        if found.is_none() {
            found = with_path(rows, Some(applied))?.filter(overlaps);
        }
    }
    let Some(DirectoryPolicy { path: directory, .. }) = found else {
        return Ok(());
    };
    let message = format!("cannot decode {path}: the policy of {directory} would encode the files again");
    Err(conflict(message, "remove that policy first with `gabion ec clear`"))
}

/// Returns the scheme that was `asked` for if it fits the cluster, or the best one if none was asked for.
fn choose_scheme(racks: &Racks, asked: Option<Scheme>, ignores_racks: bool) -> Result<Scheme, WireError> {
    let best = racks.best_scheme(ignores_racks);
    let narrowest = Scheme::USUAL[Scheme::USUAL.len() - 1];
    let scheme = asked.or(best).unwrap_or(narrowest);
    if racks.fits(scheme, ignores_racks) {
        return Ok(scheme);
    }
    let servers = count(racks.servers() as u64, "chunkserver");
    let (problem, remedy) = if racks.fits(scheme, true) {
        let problem = format!(
            "no rack may hold more than {} of the {} shards, but the cluster has {servers} in {}",
            scheme.parity(),
            scheme.shards(),
            count(racks.racks() as u64, "rack")
        );
        (
            problem,
            "add chunkservers in other racks, or use --ignore-racks if the files need not survive the loss of a rack",
        )
    } else {
        let problem = format!(
            "it needs {} chunkservers, but the cluster has {servers}",
            scheme.shards()
        );
        (problem, "add chunkservers")
    };
    let help = match best {
        Some(best) => format!("use --scheme {best}, or {remedy}"),
        None => remedy.to_owned(),
    };
    let error = WireError::new(
        ErrorCode::TooFewServers,
        format!("cannot use the scheme {scheme}: {problem}"),
    );
    Err(error.action(Action::GiveUp).help(help))
}
