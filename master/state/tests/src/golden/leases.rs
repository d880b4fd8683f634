//! The mounts that may hold leases on directories.

use super::*;

pub(super) fn all(golden: &mut Golden) {
    let (process, since) = (Incarnation([7; 16]), Revision(300));
    golden.row("subscriber", &SubscriberKey(process.0), &Subscriber { since });
    golden.command("subscribe", &Command::Subscribe(process));
    golden.command("unsubscribe", &Command::Unsubscribe(vec![(process, since)]));
}
