//! Calls for operators that read and change the cluster's settings.

use gabion_protocol::messages::master::{Admin, Response, SettingChange, SettingList};

use crate::base::error::{Context as _, unpack};
use crate::{Error, Operator};

impl Operator {
    /// Returns the setting `key`, or all of the masters' settings, with the values in effect and where they come from.
    ///
    /// # Errors
    /// `ErrorCode::InvalidArgument` if there is no such setting;
    /// `ErrorCode::WrongRole` without the key of an operator, and any error of reaching the masters ([`Error`]).
    pub async fn settings(&self, key: Option<&str>) -> Result<SettingList, Error> {
        let key = key.map(str::to_owned);
        let answer = self.state.masters.admin(Admin::Settings { key }).await;
        unpack!(answer, Response::Settings(list) => list).context(|| "cannot read the settings")
    }

    /// Sets the setting `key` to `value` for the whole cluster, or resets it if `value` is `None`. The value is written as in a
    /// configuration file. Unless `apply` is true, the change is only validated and described.
    ///
    /// # Errors
    /// `ErrorCode::InvalidArgument` if the value is not valid, or the setting cannot change while the cluster runs;
    /// As [`Self::settings`].
    pub async fn change_setting(&self, key: &str, value: Option<&str>, apply: bool) -> Result<SettingChange, Error> {
        let (key, value) = (key.to_owned(), value.map(str::to_owned));
        let answer = self
            .state
            .masters
            .admin(Admin::ChangeSetting { key, value, apply })
            .await;
        unpack!(answer, Response::SettingChange(change) => *change).context(|| "cannot change the setting")
    }
}
