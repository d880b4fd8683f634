//! Calls for operators about keys and the audit trail.

use gabion_protocol::ErrorCode;
use gabion_protocol::keys::Identity;
use gabion_protocol::messages::master::{
    Admin, AuditPage, AuditQuery, KeyChange, KeyInfo, KeyList, KeyPlan, KeyRequest, Person, PinRequest, Response,
};

use crate::base::error::{Context as _, unpack};
use crate::{Error, KeyFile, Operator};

impl Operator {
    /// Returns all keys that have been used, granted a directory or revoked, sorted by role and name. The masters do not know
    /// about keys that were merely issued.
    ///
    /// # Errors
    /// [`ErrorCode::WrongRole`] without the key of an operator, and any
    /// error of reaching the masters ([`Error`]).
    pub async fn keys(&self) -> Result<KeyList, Error> {
        self.key_pages(|after| KeyRequest::List { after }).await
    }

    /// Returns the keys that have suspended grants, each with only those. A grant is suspended while its directory is not at the
    /// granted path.
    ///
    /// # Errors
    /// As [`Self::keys`].
    pub async fn suspended_grants(&self) -> Result<Vec<KeyInfo>, Error> {
        // The masters of the previous release do not know the request.
        match self.is_upgraded().await? {
            true => Ok(self.key_pages(|after| KeyRequest::ListSuspended { after }).await?.keys),
            false => Ok(Vec::new()),
        }
    }

    async fn key_pages(&self, request: fn(Option<Identity>) -> KeyRequest) -> Result<KeyList, Error> {
        let mut all = self.key_page(request(None)).await?;
        while all.more {
            let after = all.keys.last().map(|key| key.identity.clone());
            let mut page = self.key_page(request(after)).await?;
            all.more = page.more && !page.keys.is_empty();
            all.keys.append(&mut page.keys);
        }
        Ok(all)
    }

    async fn key_page(&self, request: KeyRequest) -> Result<KeyList, Error> {
        let answer = self.state.masters.admin(Admin::Keys(request)).await;
        unpack!(answer, Response::KeyList(page) => page).context(|| "cannot list the keys")
    }

    /// Returns all that the person `name` has: the keys and console users of that name, their groups, and their credentials.
    ///
    /// # Errors
    /// [`ErrorCode::WrongVersion`] until the upgrade is finished, and otherwise as [`Self::keys`].
    pub async fn person(&self, name: &str) -> Result<Person, Error> {
        let what = || format!("cannot show {name}");
        self.require_people(&what()).await?;
        let mut credentials = Vec::new();
        loop {
            let (name, skip) = (name.to_owned(), credentials.len() as u32);
            let answer = self
                .state
                .masters
                .admin(Admin::Keys(KeyRequest::Person { name, skip }))
                .await;
            let mut page = unpack!(answer, Response::Person(page) => *page).context(what)?;
            credentials.append(&mut page.credentials);
            if !page.more {
                return Ok(Person { credentials, ..page });
            }
        }
    }

    /// Fails while the cluster may have masters of the previous release, which know nothing about people.
    async fn require_people(&self, what: &str) -> Result<(), Error> {
        let message = format!("{what}: the upgrade is not finished");
        let help = "finish the upgrade, or revoke single keys with `gabion admin key revoke NAME --role ROLE`";
        match self.is_upgraded().await? {
            true => Ok(()),
            false => Err(Error::refused(ErrorCode::WrongVersion, message, help)),
        }
    }

    /// Returns whether the upgrade is finished. Any answer of the masters tells that.
    async fn is_upgraded(&self) -> Result<bool, Error> {
        if !self.state.masters.is_upgraded() {
            self.key_page(KeyRequest::List { after: None }).await?;
        }
        Ok(self.state.masters.is_upgraded())
    }

    /// Grants or withdraws a directory, sets the default for client keys, or revokes a key. Unless `apply` is true, the change
    /// is only validated and described. Repeating a change does nothing.
    ///
    /// # Errors
    /// [`ErrorCode::NotFound`] if the directory to grant does not exist, the reason why the leader refuses the change, and
    /// otherwise as [`Self::keys`].
    pub async fn change_keys(&self, change: KeyChange, apply: bool) -> Result<KeyPlan, Error> {
        let what = match &change {
            KeyChange::Grant { path, .. } => format!("cannot grant {path}"),
            KeyChange::Withdraw { path, .. } => format!("cannot withdraw {path}"),
            KeyChange::Forget { .. } if !self.is_upgraded().await? => {
                let message = "cannot forget the lost grants: the masters remember none until the upgrade is finished";
                return Err(Error::new(ErrorCode::WrongVersion, message));
            }
            KeyChange::Forget { .. } => "cannot forget the lost grants".to_owned(),
            KeyChange::Default(_) => "cannot set the default access".to_owned(),
            KeyChange::Revoke(key) => format!("cannot revoke {key}"),
            KeyChange::RevokePerson(name) => {
                let what = format!("cannot revoke {name}");
                self.require_people(&what).await?;
                what
            }
        };
        let request = KeyRequest::Change { change, apply };
        let answer = self.state.masters.admin(Admin::Keys(request)).await;
        unpack!(answer, Response::KeyPlan(plan) => plan).context(|| what)
    }

    /// Gives the names of console users to other accounts at their provider, or only describes that.
    ///
    /// # Errors
    /// [`ErrorCode::InvalidArgument`] if a name is revoked or is not that of a console user; otherwise as [`Self::keys`].
    pub async fn pin_names(&self, request: PinRequest) -> Result<KeyPlan, Error> {
        let request = KeyRequest::Pin(Box::new(request));
        let answer = self.state.masters.admin(Admin::Keys(request)).await;
        unpack!(answer, Response::KeyPlan(plan) => plan).context(|| "cannot pin the name")
    }

    /// Returns the key of the client `name`, which must have been granted a directory. The masters record this as an event.
    ///
    /// # Errors
    /// [`ErrorCode::InvalidArgument`] if the connection does not use TLS, or if the key is revoked or not confined to
    /// directories; otherwise as [`Self::keys`].
    pub async fn issue_key(&self, name: &str) -> Result<KeyFile, Error> {
        let request = KeyRequest::Issue { name: name.to_owned() };
        let answer = self.state.masters.admin(Admin::Keys(request)).await;
        let key =
            unpack!(answer, Response::IssuedKey(key) => key).context(|| format!("cannot issue the key {name}"))?;
        KeyFile::from_text(&key.0).map_err(|why| Error::new(ErrorCode::Protocol, why))
    }

    /// Lets client keys work again after a restore of the masters has suspended them. Unless `apply` is true, that is only
    /// described. The plan has no changes if the keys are not suspended.
    ///
    /// # Errors
    /// [`ErrorCode::Timeout`] if no chunkserver has told the masters which keys are revoked, and otherwise as [`Self::keys`].
    pub async fn resume_keys(&self, apply: bool) -> Result<KeyPlan, Error> {
        let answer = self
            .state
            .masters
            .admin(Admin::Keys(KeyRequest::Resume { apply }))
            .await;
        unpack!(answer, Response::KeyPlan(plan) => plan).context(|| "cannot resume the client keys")
    }

    /// Returns a page of the audit trail. To read the next page, or to wait for new records, set [`AuditQuery::after`] to
    /// [`AuditPage::last`].
    ///
    /// # Errors
    /// As [`Self::keys`].
    pub async fn audit(&self, query: AuditQuery) -> Result<AuditPage, Error> {
        let answer = self.state.masters.admin(Admin::Audit(query)).await;
        unpack!(answer, Response::Audit(page) => page).context(|| "cannot read the audit trail")
    }
}
