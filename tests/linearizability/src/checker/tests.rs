use gabion_client::ErrorCode;

use super::*;
use crate::model::{Seen, Shape};

fn mkdir(path: &str) -> Op {
    Op::Mkdir {
        path: path.to_owned(),
        tag: 7,
    }
}

fn stat(path: &str) -> Op {
    Op::Stat { path: path.to_owned() }
}

fn a_directory() -> Told {
    Told::Entry(Seen {
        node: Shape::Directory { tag: 7 },
        bytes: 0,
    })
}

fn record(op: Op, begin: u64, end: u64, told: Told) -> Record {
    Record {
        client: 0,
        op,
        begin,
        told: Some((end, told)),
    }
}

fn is_serial(history: &[Record]) -> bool {
    match explain(history, &Tree::default()) {
        Ok(()) => true,
        Err(Doubt::NotSerial(_)) => false,
        Err(Doubt::OutOfBudget) => panic!("a few operations are soon explained"),
    }
}

#[test]
fn the_search_accepts_what_one_order_explains_and_nothing_else() {
    use ErrorCode::{Exists, NotFound};
    let refused = Told::Refused;
    let made = |begin, end| record(mkdir("/a"), begin, end, a_directory());
    let seen = |begin, end| record(stat("/a"), begin, end, a_directory());
    let missed = |begin, end| record(stat("/a"), begin, end, refused(NotFound));
    let exists = |begin, end| record(mkdir("/a"), begin, end, refused(Exists));
    // One after the other.
    assert!(is_serial(&[made(0, 1), seen(2, 3), exists(4, 5)]));
    assert!(!is_serial(&[made(0, 1), missed(2, 3)]), "an old answer");
    assert!(!is_serial(&[made(0, 1), made(2, 3)]), "both made it");
    assert!(!is_serial(&[exists(0, 1)]), "nobody made it");
    // At the same time, in either order, but in one for all.
    assert!(is_serial(&[made(0, 5), missed(1, 2), seen(3, 4)]));
    assert!(!is_serial(&[made(0, 5), seen(1, 2), missed(3, 4)]), "and back again");
    assert!(!is_serial(&[made(0, 3), made(1, 2)]), "both made it at once");
    assert!(is_serial(&[exists(0, 3), made(1, 2)]));
    // Without an answer: at any time from then on, or never, and once at most.
    let unknown = Record {
        told: None,
        ..made(0, 0)
    };
    assert!(is_serial(&[unknown.clone(), missed(1, 2)]));
    assert!(is_serial(&[unknown.clone(), missed(1, 2), seen(3, 4), exists(5, 6)]));
    assert!(!is_serial(&[unknown.clone(), seen(3, 4), missed(5, 6)]));
    let much_later = [unknown.clone(), missed(1 << 40, 2 << 40), seen(3 << 40, 4 << 40)];
    assert!(is_serial(&much_later));
    assert!(
        !is_serial(&[seen(0, 1), Record { begin: 2, ..unknown }]),
        "before it began"
    );
    // What replaced another without leave.
    let rename = |replace| Op::Rename {
        from: "/a".to_owned(),
        to: "/b".to_owned(),
        replace,
    };
    let both = [made(0, 1), record(mkdir("/b"), 2, 3, a_directory())];
    let replaced = |replace| [&both[..], &[record(rename(replace), 4, 5, a_directory())]].concat();
    assert!(is_serial(&replaced(true)));
    assert!(!is_serial(&replaced(false)));
}

/// Many overlapping operations of which the last contradicts all: every order is looked at, and that ends.
#[test]
fn a_search_in_vain_comes_to_its_end() {
    let mut history: Vec<_> = (0..12)
        .map(|number| {
            let path = format!("/{}", ["a", "b", "c", "d"][number as usize % 4]);
            let answer = match number < 4 {
                true => a_directory(),
                false => Told::Refused(ErrorCode::Exists),
            };
            record(mkdir(&path), number, 100 + number, answer)
        })
        .collect();
    assert!(is_serial(&history));
    history.push(record(stat("/none"), 200, 201, a_directory()));
    assert!(!is_serial(&history));
}

/// Two operations overlap, and only the last answer shows that the likelier order is wrong. On the way back, the search must not
/// try the combinations of the old unanswered operations, of which there are more than its budget.
#[test]
fn old_unanswered_operations_do_not_multiply_the_search() {
    let unanswered = (0..40).map(|number| Record {
        told: None,
        ..record(mkdir(&format!("/{number}")), number, 0, Told::Done)
    });
    let touch = |tag| Op::Touch {
        path: "/a".to_owned(),
        tag,
    };
    let now = 1 << 40;
    let answered = [
        record(mkdir("/a"), now, now + 1, Told::Done),
        record(touch(7), now + 2, now + 4, Told::Done),
        record(touch(8), now + 3, now + 5, Told::Done),
        record(stat("/a"), now + 6, now + 7, a_directory()),
    ];
    assert!(is_serial(&Vec::from_iter(unanswered.chain(answered))));
}
