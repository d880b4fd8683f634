//! Marks the commands of restores and exact copies, whose entries must get the permissions of their originals and no others.

tokio::task_local! {
    static VERBATIM: ();
}

/// Runs `work`. The entries that it creates inherit no permissions, and the modes that it sets change no ACL. This does not apply
/// to tasks that `work` spawns.
pub fn verbatim<F: Future>(work: F) -> impl Future<Output = F::Output> {
    VERBATIM.scope((), Box::pin(work))
}

/// Returns whether the current task is within [`verbatim`].
pub(crate) fn applies() -> bool {
    VERBATIM.try_with(|()| ()).is_ok()
}
