//! The mirror's target takes over the first site's keys.
//!
//! A guest has no access before a promotion or after a failback. In between it has the right of the last round. A rehearsal opens only its
//! copy, and leaves nothing behind. A failback keeps the withdrawals of both sites.

use gabion_client::procedures::mirror::{self, End};
use gabion_client::{Client, Config, ErrorCode, FsPath, Right, Role};

use crate::cluster::{self, second};
use crate::faults::choose;
use crate::tree::site::{Site, connect, insist, must, top};
use crate::tree::state::Tree;
use crate::workload::{one_in, path};

const KEY: &str = "traveller";
const RIGHTS: [Option<Right>; 3] = [None, Some(Right::Read), Some(Right::Write)];

pub(super) struct Takeover {
    mirror: &'static str,
    /// The same key, as a client of the first cluster.
    at_home: Client,
    /// Its right at the first site.
    right: Option<Right>,
    /// Its right at the second site, once that is promoted.
    taken: Option<Right>,
}

/// Returns the right of `client` on `directory`.
async fn right_of(client: &Client, directory: &FsPath) -> Option<Right> {
    let rights = must(async || client.rights().await).await.rights;
    RIGHTS
        .into_iter()
        .flatten()
        .filter(|right| rights.allows(*right, directory))
        .max()
}

impl Takeover {
    pub(super) async fn start(mirror: &'static str, tree: &Tree, second: &Site) -> Self {
        tree.site.grant(KEY, Some(Right::Write)).await;
        must(async || {
            let (mut source, mut target) = (
                End::find(&tree.site.admin, mirror).await?,
                End::find(&second.admin, mirror).await?,
            );
            mirror::take_over(&mut target, &mut source, Some(mirror::S3Place::Parent), &[]).await
        })
        .await;
        Self {
            mirror,
            at_home: connect(cluster::client_config(Role::Client, KEY)).await,
            right: Some(Right::Write),
            taken: None,
        }
    }

    /// Returns the key's client of the second cluster, unless the key is unknown there.
    async fn guest(&self) -> Option<Client> {
        let own = second::client_config(Role::Client, KEY);
        let config =
            Config::new(own.masters, cluster::client_config(Role::Client, KEY).key).for_cluster(own.key.cluster);
        self.taken?;
        // The master learns its guests twice a second.
        tokio::time::sleep(std::time::Duration::from_secs(1)).await;
        Some(connect(config.expect("a client can be a guest")).await)
    }

    async fn expect(&self, directory: &FsPath, right: Option<Right>, when: &str) {
        if let Some(guest) = self.guest().await {
            assert_eq!(right_of(&guest, directory).await, right, "the guest's right {when}");
        }
    }

    /// Sometimes changes the key's right at the first site.
    pub(super) async fn before_round(&mut self, tree: &Tree) {
        if one_in(2) {
            self.right = choose(&RIGHTS);
            tree.site.grant(KEY, self.right).await;
        }
    }

    pub(super) async fn after_round(&mut self, tree: &Tree, second: &Site) {
        self.taken = self.right;
        self.expect(&top(), None, "before a promotion").await;
        if one_in(4) {
            Box::pin(self.rehearse(tree, second)).await;
        }
    }

    async fn rehearse(&self, tree: &Tree, second: &Site) {
        let admin = &second.admin;
        let copy = must(async || mirror::begin_rehearsal(&mut End::find(admin, self.mirror).await?).await).await;
        let contents = |image: &crate::tree::model::image::Image| {
            Vec::from_iter(
                image
                    .0
                    .iter()
                    .map(|(name, node)| (name.clone(), node.content.clone(), node.permissions)),
            )
        };
        assert_eq!(
            contents(&second.read(&copy).await),
            contents(&second.read(&top()).await),
            "the rehearsal's copy differs"
        );
        self.expect(&copy, self.taken, "in a rehearsal").await;
        self.expect(&top(), None, "during a rehearsal").await;
        if let Some(guest) = self.guest().await {
            let directory = path(&format!("{copy}/rehearsed"));
            let written = insist(async || guest.create_dir_all(&directory).await).await;
            let is_denied = written.is_err_and(|error| error.code() == ErrorCode::WrongRole);
            assert_eq!(is_denied, self.taken < Some(Right::Write));
        }
        must(async || mirror::end_rehearsal(admin, self.mirror).await).await;
        let top = mirror::rehearsal_directory(self.mirror).expect("the name is valid");
        assert!(
            insist(async || admin.stat(&top).await)
                .await
                .is_err_and(|error| error.is_not_found())
        );
        self.expect(&copy, None, "after a rehearsal").await;
        tracing::info!(files = tree.image.0.len(), "tree: a rehearsal has ended");
    }

    /// Checks the guest at the promoted site, and sometimes withdraws its grant at either site.
    pub(super) async fn after_promotion(&mut self, tree: &Tree, second: &Site) {
        self.expect(&top(), self.taken, "after a promotion").await;
        self.expect(&FsPath::root(), None, "outside the mirror").await;
        for site in [&tree.site, second] {
            if one_in(3) {
                site.grant(KEY, None).await;
                self.right = None;
            }
        }
    }

    pub(super) async fn after_failback(&mut self) {
        // A round may have followed, after which a key without a grant is unknown at the second site.
        self.taken = self.right;
        assert_eq!(
            right_of(&self.at_home, &top()).await,
            self.right,
            "the key's right after a failback"
        );
        self.expect(&top(), None, "after a failback").await;
    }
}
