//! Names that are not UTF-8. The cluster's names are text, so such a name is stored as U+FDD0 followed by its bytes read as
//! Latin-1. U+FDD0 is a noncharacter, which Unicode reserves for uses like this one.
//!
//! The mapping is one to one. Only stored names that the encoding can produce are decoded, and a program cannot use one of those
//! directly. The functions here also take the target of a symlink, whose names are treated one by one.

use std::borrow::Cow;
use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::{OsStrExt as _, OsStringExt as _};

const MARK: char = '\u{fdd0}';

/// Returns a name or a path as the cluster stores it. Returns `None` for a valid name that looks like an encoded one.
#[must_use]
pub fn encode(path: &OsStr) -> Option<Cow<'_, str>> {
    if let Some(text) = path.to_str().filter(|text| !text.contains(MARK)) {
        return Some(text.into());
    }
    let encode_name = |name| match str::from_utf8(name) {
        Ok(text) if decode_name(text).is_some() => None,
        Ok(text) => Some(text.to_owned()),
        Err(_) => Some(
            std::iter::once(MARK)
                .chain(name.iter().copied().map(char::from))
                .collect(),
        ),
    };
    let names = path.as_bytes().split(|byte| *byte == b'/');
    Some(names.map(encode_name).collect::<Option<Vec<_>>>()?.join("/").into())
}

/// Returns a stored name or path as programs see it.
#[must_use]
pub fn decode(stored: &str) -> Cow<'_, OsStr> {
    if !stored.contains(MARK) {
        return OsStr::new(stored).into();
    }
    let names = stored
        .split('/')
        .map(|name| decode_name(name).unwrap_or_else(|| name.into()));
    OsString::from_vec(names.collect::<Vec<_>>().join(&b'/')).into()
}

/// Returns the bytes that `stored` stands for, if it is an encoded name.
fn decode_name(stored: &str) -> Option<Vec<u8>> {
    let characters = stored.strip_prefix(MARK)?.chars();
    let bytes: Option<Vec<u8>> = characters.map(|character| u8::try_from(character).ok()).collect();
    bytes.filter(|bytes| str::from_utf8(bytes).is_err())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    #[test]
    fn the_stored_form_is_fixed() {
        let stored = encode(OsStr::from_bytes(b"../caf\xe9/caf\xc3\xa9")).unwrap();
        assert_eq!(stored, "../\u{fdd0}café/café");
        assert_eq!(encode(OsStr::new("\u{fdd0}café")), None);
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), cases: 2000, ..ProptestConfig::default() })]

        #[test]
        fn every_stored_name_can_be_reached(stored in "[\u{fdd0}/aÃ©é€]{0,6}") {
            let seen = decode(&stored);
            prop_assert_eq!(encode(&seen).unwrap(), stored.as_str());
        }

        #[test]
        fn every_accepted_name_comes_back(
            parts in prop::collection::vec(prop::sample::select(vec![&b"a"[..], b"/", b"\xc3", b"\xa9", b"\xef\xb7\x90"]), 0..7),
        ) {
            let name = OsString::from_vec(parts.concat());
            if let Some(stored) = encode(&name) {
                prop_assert_eq!(decode(&stored), name.as_os_str());
            }
        }
    }
}
