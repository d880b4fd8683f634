//! Reading and changing settings.

use crate::messages::golden::*;

pub(crate) fn settings() -> Vec<String> {
    use master::{Admin, Call, Response, SettingChange, SettingInfo, SettingList, SettingMutability, SettingSource};
    let info = |source, mutability| SettingInfo {
        key: "k".to_owned(),
        value: Some("v".to_owned()),
        source,
        mutability,
        note: None,
        files: vec![(MasterId(5), "f".to_owned())],
    };
    let requests = [
        Admin::Settings {
            key: Some("k".to_owned()),
        },
        Admin::ChangeSetting {
            key: "k".to_owned(),
            value: Some("v".to_owned()),
            apply: false,
        },
    ];
    let list = SettingList {
        leader: MasterId(4),
        settings: vec![
            info(SettingSource::Default, SettingMutability::Restart),
            info(SettingSource::Creation, SettingMutability::Fixed),
        ],
        warnings: vec!["w".to_owned()],
    };
    let change = SettingChange {
        old: info(SettingSource::File, SettingMutability::Online),
        new: info(SettingSource::Command, SettingMutability::Online),
        warnings: vec!["w".to_owned()],
    };
    let responses = [Response::Settings(list), Response::SettingChange(Box::new(change))];
    let mut all = request_lines(&requests.map(Call::Admin));
    all.extend(lines("master response", &responses));
    all
}
