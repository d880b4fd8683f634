//! Decides whether the address that a master reports for itself replaces the recorded one.

use super::book::OwnAddress;

/// Checks that `own` may replace the address `recorded`, and returns the reason if it may not. `probe` succeeds if the master
/// answers at an address.
///
/// The master must answer at the new address. An address that still works is only replaced by an advertised one, so an outdated
/// list of members cannot undo a change.
pub(super) async fn check<Probed: Future<Output = Result<(), String>>>(
    own: &OwnAddress,
    recorded: &str,
    probe: impl Fn(String) -> Probed,
) -> Result<(), String> {
    let reached = probe(own.address.clone()).await;
    reached.map_err(|why| format!("the leader cannot reach it at that address: {why}"))?;
    if own.is_advertised {
        return Ok(());
    }
    // One lost connection does not show that an address is gone.
    for _ in 0..2 {
        if probe(recorded.to_owned()).await.is_ok() {
            return Err(
                "the recorded address still works; to replace a working address, set raft_advertise or \
                client_advertise"
                    .into(),
            );
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    #[test]
    fn only_a_working_address_is_taken_and_only_an_advertised_one_replaces_a_working_one() {
        for (is_advertised, working, is_taken) in [
            (false, &["new"][..], true),
            (false, &["new", "old"], false),
            (false, &["old"], false),
            (false, &[], false),
            (true, &["new"], true),
            (true, &["new", "old"], true),
            (true, &["old"], false),
            (true, &[], false),
        ] {
            let address = "new".to_owned();
            let own = OwnAddress { address, is_advertised };
            let probe = |at: String| std::future::ready(working.contains(&at.as_str()).then_some(()).ok_or(at));
            let checked = check(&own, "old", probe).now_or_never().unwrap();
            assert_eq!(checked.is_ok(), is_taken, "{own:?} with {working:?}");
        }
    }
}
