#![allow(unreachable_pub, reason = "the macro declares public items")]

use super::Change::Online;
use crate::config::{AutoSize, Size, Span};

crate::settings! {
    /// A table.
    pub struct Pace in "pace" {
        /// How long
        /// to wait.
        wait: Span = Span::from_millis(2_000) => change(Online).at_least(Span::from_millis(100)),
        /// How much to send.
        budget: AutoSize = AutoSize::AUTO => within(Size(1), Size(1 << 20)).note("It grows"),
    }
}

crate::settings! {
    /// A server.
    pub struct Config for a server {
        /// Its name.
        name: String,
    }
    tables {
        pace: Pace,
    }
}

fn read(text: &str) -> Result<Config, String> {
    let config: Config = toml::from_str(text).map_err(|error| error.message().to_owned())?;
    config.check_each_range().map_err(|error| error.to_string())?;
    Ok(config)
}

#[test]
fn a_declaration_gives_the_default_the_range_and_the_manual() {
    assert_eq!(read("name = 'a'").unwrap().pace, Pace::default());
    for (text, expected) in [
        ("", "missing field `name`"),
        (
            "name = 'a'\npace.speed = 1",
            "unknown field `speed`, expected `wait` or `budget`",
        ),
        (
            "name = 'a'\npace.wait = '99ms'",
            "pace.wait = 99ms is out of range: it must be at least 100ms",
        ),
        (
            "name = 'a'\npace.budget = '2MiB'",
            "pace.budget = 2MiB is out of range: it must be from 1B to 1MiB",
        ),
    ] {
        assert_eq!(read(text).unwrap_err(), expected);
    }
    let rows = Vec::from_iter(Config::settings().iter().map(super::Setting::manual_row));
    assert_eq!(rows[0], "| `name` | required | restart | Its name. |");
    assert!(rows[1].starts_with("| `key_file` | – | restart |"), "{}", rows[1]);
    assert_eq!(
        rows[rows.len() - 2..],
        [
            r#"| `pace.wait` | `"2s"` | online | How long to wait. It must be at least 100ms. |"#,
            r#"| `pace.budget` | `"auto"` | restart | How much to send. It must be from 1B to 1MiB. It grows. |"#
        ]
    );
}

#[test]
fn a_printed_configuration_means_what_its_input_meant() {
    for (budget, expected) in [
        ("' Auto '", None),
        ("'1MiB'", Some(Size(1 << 20))),
        ("4096", Some(Size(4096))),
    ] {
        let config = read(&format!("name = 'a'\npace.budget = {budget}")).unwrap();
        assert_eq!(config.pace.budget, AutoSize(expected));
        assert_eq!(read(&toml::to_string(&config).unwrap()), Ok(config));
    }
}
