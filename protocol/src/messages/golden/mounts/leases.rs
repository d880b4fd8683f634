//! Leases on directories.

use crate::messages::golden::*;

#[rustfmt::skip]
pub(crate) fn leases() -> Vec<String> {
    use master::{
        Call, LeaseChange, LeaseCursor, LeaseEvent, LeaseEvents, LeaseRequest, Leased, Metadata, MetadataPage,
        QueryFields, ReplyFields, RequestFields, Response, SubscriptionId,
    };
    let start = LeaseCursor { subscription: SubscriptionId(300), position: 7 };
    let found = Metadata { generation: 2, changed_ms: 3, ..Metadata::new(entry()) };
    let mut changes = vec![LeaseChange::Recalled, LeaseChange::Removed("f".to_owned())];
    changes.extend([LeaseChange::Created, LeaseChange::Attributes, LeaseChange::Entry].map(|change| change(Box::new(found.clone()))));
    let events = LeaseEvents { start, events: vec![LeaseEvent { directory: Ino(4), change: LeaseChange::Recalled }], end: 9 };
    let page = MetadataPage { entries: Vec::new(), more: true };
    let requests = [LeaseRequest::Renew { cursor: Some(start), waits: true }, LeaseRequest::Leave(start.subscription)];
    let responses = [
        Response::Leased(Box::new(Leased { page, directory: Some(found), subdirectories: vec![Ino(4)] })),
        Response::LeaseRenewal { events: events.clone(), is_renewed: true },
    ];
    let fields = (
        RequestFields::default().lease_cursor(Some(start)),
        QueryFields::default().lease(Some(start.subscription)),
        ReplyFields::default().lease_events(Some(Box::new(events))),
    );
    [
        lines("lease call", &requests.map(Call::Leases)),
        lines("lease response", &responses),
        lines("lease change", &changes),
        lines("lease fields", &[fields]),
    ].concat()
}
