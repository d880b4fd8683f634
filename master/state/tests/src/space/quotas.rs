//! The listing of quotas agrees with the report for each directory.

use gabion_protocol::messages::master::{QuotaChange, QuotaCounts, QuotaLimits};
use gabion_state::space::quotas;

use crate::*;

#[test]
fn pages_of_any_size_list_the_quotas_of_all_directories_that_have_a_path() {
    let mut machine = Machine::new();
    let mut client = Client::new(&machine, 1);
    for at in ["/a/b/f", "/gone/below/f", "/c/f", "/none/f"] {
        client.put(&mut machine, at, 9);
    }
    for (at, bytes) in [
        ("/", 9999),
        ("/a", 100),
        ("/a/b", 101),
        ("/gone", 1),
        ("/gone/below", 1),
        ("/c", 90),
    ] {
        let (bytes, entries) = (Some(bytes), Some(50));
        let (path, change) = (path(at), QuotaChange::Set(QuotaLimits { bytes, entries }));
        client
            .run(&mut machine, ClientCommand::SetQuota { path, change })
            .unwrap();
    }
    client.run(&mut machine, discard("/gone")).unwrap();
    client.run(&mut machine, rename("/c", "/moved", false)).unwrap();
    let report = |at: &str| (at.to_owned(), read::quota(&machine.rows, &path(at)).unwrap().own);
    let (ok, nearly_full, full) = (2, 1, 1);
    assert_eq!(
        quotas::count(&machine.rows).unwrap(),
        QuotaCounts { ok, nearly_full, full }
    );
    for limit in 1..8 {
        let (mut listed, mut after) = (Vec::new(), None);
        loop {
            let (page, next) = quotas::page(&machine.rows, after, limit).unwrap();
            listed.extend(page.into_iter().map(|quota| (quota.path, quota.usage)));
            after = next;
            if after.is_none() {
                break;
            }
        }
        assert_eq!(listed, ["/", "/a", "/a/b", "/moved"].map(report), "pages of {limit}");
    }
}
