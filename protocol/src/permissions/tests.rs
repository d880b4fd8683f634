use proptest::prelude::*;

use super::*;

const SAMPLE: &str = r"user::rw-,user:DOM\134ann:r--,group::---,group:domain\040users:rwx,mask::rw-,other::---";

fn acl(text: &str) -> Acl {
    Acl::parse(text.as_bytes()).unwrap()
}

#[test]
fn the_stored_forms_are_frozen() {
    assert_eq!(acl(SAMPLE).to_string(), SAMPLE);
    assert_eq!(Vec::from_iter(acl(SAMPLE).names(Class::Group)), ["domain users"]);
    let asked = NewMode::masked(0o2666, 0o027);
    assert_eq!(
        [asked, NewMode::chosen(0o644)].map(AskedMode::Full).map(u32::from),
        [0x4016_05a0, 0x6000_01a4]
    );
    assert!(NewMode::is_chosen_at_level_5(0x5016_05a0));
    for number in [0x5016_05a0, 0x4016_05a0] {
        assert_eq!(AskedMode::from(number).resolve(NewEntry::File, USUAL_UMASK), asked);
    }
}

#[test]
fn an_acl_is_read_as_people_and_getfacl_write_it() {
    for text in [
        "\u{feff}# file: a\r\nuser::rw-\r\nuser:DOM\\\\ann:r--\r\ngroup::---\r\ngroup:domain\\040users:rwx\t#effective:rw-\r\nmask::rw-\r\nother::---\r\n\r\n",
        r"o:-, G:domain users:xWR, m:6, u::wr, u:DOM\ann:r, g::,",
    ] {
        assert_eq!(acl(text).to_string(), SAMPLE);
    }
    assert_eq!(
        acl("u::r,u:a:w,g::x,o::").mode(),
        0o430,
        "a missing mask allows all entries"
    );
    for (text, error) in [
        (&b"\xff\xfeu\0"[..], AclError::Encoding),
        (b"u::rw,g::rq,o::", AclError::Malformed(2)),
        (b"u::rwX", AclError::Malformed(1)),
        (b"u::rw,default:g::r", AclError::DefaultEntry),
        (b"u::rw,u:a:r,user:a:w", AclError::Repeated(3)),
        (b"u:ann:rw", AclError::Incomplete),
    ] {
        assert_eq!(Acl::parse(text), Err(error));
    }
}

/// Returns whether Linux gives the `wanted` bits to a user who is not the owner.
fn allows(acl: &Acl, (user, groups, is_member): (&str, &[&str], bool), wanted: u32) -> bool {
    let within = |bits: u32| bits & acl.mask.unwrap_or(7) & wanted == wanted;
    let named = |class, name: &str| acl.named.get(&(class, name.to_owned())).copied();
    let of_groups = groups.iter().filter_map(|group| named(Class::Group, group));
    let of_groups = Vec::from_iter(of_groups.chain(is_member.then_some(acl.group)));
    match named(Class::User, user) {
        Some(bits) => within(bits),
        None if of_groups.is_empty() => acl.other & wanted == wanted,
        None => of_groups.into_iter().any(within),
    }
}

fn any_acl() -> impl Strategy<Value = Acl> {
    let key = (prop_oneof![Just(Class::User), Just(Class::Group)], "[12]");
    let named = prop::collection::btree_map(key, 0..8_u32, 0..4);
    (prop::array::uniform4(0..8_u32), named).prop_map(|([owner, group, other, mask], named)| Acl {
        owner,
        group,
        other,
        named,
        mask: Some(mask),
    })
}

proptest! {
    #[test]
    fn ignoring_an_acl_never_widens_access(acl in any_acl(), user in "[123]", groups in prop::sample::subsequence(vec!["1", "2"], 0..=2), is_member: bool) {
        let bits = acl.narrowed_mode() >> if is_member { 3 } else { 0 } & 7;
        prop_assert!(allows(&acl, (&user, &groups, is_member), bits));
    }

    #[test]
    fn only_the_entry_of_a_restricted_name_takes_rights_away(acl in any_acl(), user in "[123]", groups in prop::sample::subsequence(vec!["1", "2"], 0..=2), is_member: bool, wanted in 1..8_u32) {
        let mut reduced = acl.clone();
        reduced.named.retain(|(class, name), _| acl.restricted().any(|entry| entry == (*class, name)));
        let who = (user.as_str(), groups.as_slice(), is_member);
        prop_assert!(allows(&acl, who, wanted) || !allows(&reduced, who, wanted));
    }

    #[test]
    fn an_acl_survives_both_forms(acl in any_acl(), name in "[^\0]{1,20}") {
        let value = acl.to_linux(|_, name| name.parse()).unwrap();
        prop_assert_eq!(Acl::from_linux(&value, |_, id| id.to_string()), Some(acl));
        let renamed = Acl::from_linux(&value, |_, id| format!("{name}{id}{name}")).unwrap();
        prop_assert_eq!(Acl::parse(renamed.to_string().as_bytes()), Ok(renamed));
    }
}

#[test]
fn an_acl_is_ignored_after_a_change_of_the_mode_alone() {
    let read = |mode| Permissions::read(mode, ("", ""), |name| (name == ACCESS_ACL).then_some(SAMPLE.as_bytes()));
    assert_eq!((read(0o2600).mode(), read(0o2600).stored_mode()), (0o2660, 0o2600));
    assert_eq!((read(0o400).mode(), read(0o400).acl()), (0o400, None));
}

#[test]
fn the_loss_of_a_windows_acl_may_widen_access() {
    let restricted = Permissions::read(0o666, ("", ""), |name| (name == WINDOWS_ACL).then_some(&b"x"[..]));
    assert!(Permissions::of_mode(0o666).may_widen(&restricted) && !restricted.may_widen(&restricted));
}
