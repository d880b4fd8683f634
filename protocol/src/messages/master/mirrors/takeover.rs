//! What a target takes over besides the files: keys, quotas, schedules and the settings of S3 buckets.

use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use serde::{Deserialize, Serialize};

use super::state::MirrorPeer;
use crate::access::{DirectoryGrant, Right};
use crate::ids::Timeline;
use crate::keys::{Identity, Secret};
use crate::messages::master::{Ending, ProviderAccount, QuotaLimits, S3Owner, ScheduleRule, Tenures, Verdict};
use crate::messages::{decode, encode};
use crate::path::FsPath;

/// The most keys, quotas, schedules and buckets that one mirror takes over. A promotion installs them in one command.
pub const TAKEOVER_ITEMS_MAX: usize = 50_000;

/// A change of what an end takes over. Append only.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum TakeoverAction {
    /// Gives the end the secret that it shares with the other one. Only an operator may do that.
    Pair {
        /// The secret, which seals the pages.
        secret: Secret<[u8; 32]>,
        /// Whether this end accepts the other site's keys. `false` keeps the earlier choice.
        accepts_keys: bool,
        /// Where the S3 gateway's directory is. `None` keeps the earlier choice.
        s3: Option<S3Place>,
        /// The client keys that belong to the mirror itself. They are not handed over, and get no secrets of the other site.
        excluded: Vec<String>,
    },
    /// Forgets the secret, and ends the access of the other site's keys. Only an operator may do that.
    Unpair,
    /// Begins the rehearsal in this directory, which has a copy of the target under the target's path. `None` ends it. Only an operator
    /// may do that.
    Rehearse(Option<FsPath>),
    /// Withdraws the other site's S3 key with this name. The command's end names the gateway's root instead of a mirror, because such
    /// keys can outlast their mirror. Answer: [`super::MirrorAnswer::Applied`] with the number of withdrawals.
    WithdrawS3Key(String),
    /// Updates the guests of a promoted end from a page of their home, which is the target now. The allowed key may do that.
    Refresh(SealedPage),
}

/// Where the root of the S3 gateway is, in relation to the mirror's directory.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum S3Place {
    /// The root is the parent, so the mirror is one bucket.
    Parent,
    /// The root has this path from the mirror's directory.
    Inside(FsPath),
}

/// The kinds of items, in the order in which they are sent. Append only.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum ItemKind {
    /// A client key, a person or a group, by its name.
    Key,
    /// A withdrawal from one of the receiver's client keys, by its name.
    KeyWithdrawal,
    /// An S3 access key, by its name.
    S3Key,
    /// The withdrawal of one of the receiver's S3 keys, by its name.
    S3Withdrawal,
    /// A quota, by the sender's inode number in 16 hexadecimal digits.
    Quota,
    /// A snapshot schedule, named like a quota.
    Schedule,
    /// The settings of a bucket, by its name.
    Bucket,
    /// A quota of the receiver that the sender has cleared, named as it was received.
    QuotaRemoval,
    /// The end or the first pin of the account of one of the receiver's people, by their name.
    AccountWithdrawal,
    /// A name that an S3 key has had.
    S3KeyName,
}

impl ItemKind {
    /// All kinds, in their order.
    pub const ALL: [Self; 10] = [
        Self::Key,
        Self::KeyWithdrawal,
        Self::S3Key,
        Self::S3Withdrawal,
        Self::Quota,
        Self::Schedule,
        Self::Bucket,
        Self::QuotaRemoval,
        Self::AccountWithdrawal,
        Self::S3KeyName,
    ];

    /// Returns whether a target lists this kind for its guests at the source. S3 keys need a page that `has_people`.
    #[must_use]
    pub fn is_sent_by_target(self, has_people: bool) -> bool {
        self == Self::Key || self == Self::S3Key && has_people
    }
}

/// The position of an item.
pub type ItemKey = (ItemKind, String);

/// The account to which a name is pinned, what its provider has last said, and the revision of the last refusal or move. That tells a new
/// refusal from one that the receiver has already lifted.
pub type SentPin = (ProviderAccount, Verdict, u64);

/// One thing that a target takes over. Paths begin at the mirror's directory. Append only.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Item {
    /// A client key.
    Key {
        /// Its identities and keys as a guest of the receiver: one for each root key of the sender.
        secrets: Vec<(Identity, Secret<[u8; 32]>)>,
        /// What it may do in the mirror's directory.
        grants: Vec<DirectoryGrant>,
        /// Whether it was last used by a release that cannot be a guest.
        is_outdated: bool,
    },
    /// What the sender's operators have taken from one of the receiver's keys.
    KeyWithdrawal {
        /// Whether they have revoked it.
        is_revoked: bool,
        /// The grants that they have reduced, with the right that is left.
        reduced: Vec<(FsPath, Option<Right>)>,
    },
    /// An S3 access key.
    S3Key {
        /// Its number at the sender.
        number: u64,
        /// The key as the gateway stores it.
        text: Secret<Vec<u8>>,
    },
    /// The receiver's S3 key with this number was removed at the sender.
    S3Withdrawal(u64),
    /// The quota of a directory.
    Quota(FsPath, QuotaLimits),
    /// The schedule of a directory.
    Schedule(FsPath, Vec<ScheduleRule>),
    /// What decides the access to a bucket.
    Bucket {
        /// The bucket's directory.
        path: FsPath,
        /// Its hidden attributes, without their prefix and without the stamps.
        records: Vec<(String, Vec<u8>)>,
        /// The stamped settings, and whether each still counts.
        stamps: Vec<(String, bool)>,
    },
    /// Something that is not taken over.
    Omitted(Omission),
    /// A quota that came from the receiver, and that the sender has not changed. The receiver's own may be newer.
    UnchangedQuota(FsPath, QuotaLimits),
    /// The sender has cleared the quota of this directory, which came from the receiver.
    QuotaRemoval(FsPath),
    /// Says that the page lists people, revocations and owners. It begins each such page, and the previous release cannot read it.
    HasPeople,
    /// A person whom a client key signs in, or a group of them.
    Delegate {
        /// Their own grants in the mirror's directory.
        grants: Vec<DirectoryGrant>,
        /// The pin of their name.
        pin: Option<SentPin>,
    },
    /// The sender has revoked this client key or person. The pin still concerns the person's other S3 keys.
    Revoked(Option<SentPin>),
    /// An S3 access key that works only while its owner does.
    OwnedS3Key {
        /// Its number at the sender.
        number: u64,
        /// The key as the gateway stores it.
        text: Secret<Vec<u8>>,
        /// Its owner. A person has the name that the receiver uses.
        owner: S3Owner,
        /// The people with whom it ends, also by those names.
        people: Tenures,
    },
    /// An account of the receiver's people no longer works at the sender.
    AccountWithdrawal {
        /// The account.
        account: ProviderAccount,
        /// Whether its name has gone to another account. Otherwise its provider refuses it.
        has_lost_name: bool,
    },
    /// The sender has pinned the name of one of the receiver's people, which came without a pin.
    NewPin(ProviderAccount, Verdict),
    /// An S3 key of the sender has had this name.
    S3KeyName,
    /// The grants of a client key, a person or a group that are left out, but may work again. It shares the position of their item.
    DormantGrants(Vec<DirectoryGrant>),
    /// When the sender has last ended the tenures of the person at this position, by the names that the receiver uses.
    Endings(Vec<(Identity, Ending)>),
}

impl Item {
    /// Returns the number and the text of an S3 key.
    #[must_use]
    pub fn s3_key(&self) -> Option<(u64, &Secret<Vec<u8>>)> {
        match self {
            Self::S3Key { number, text } | Self::OwnedS3Key { number, text, .. } => Some((*number, text)),
            _ => None,
        }
    }
}

/// Why something is not taken over. Append only.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Omission {
    /// The receiver does not accept keys.
    NotAccepted,
    /// The key is itself a guest from a third cluster.
    Guest,
    /// The S3 key is also valid for buckets outside the mirror.
    WideS3Key,
    /// The quota belongs to a directory above the mirror's.
    OuterQuota,
    /// The schedule belongs to a directory above the mirror's.
    OuterSchedule,
    /// The key belongs to the mirror itself.
    Excluded,
}

/// All items in a range of positions.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ItemPage {
    /// The end that the page is for.
    pub to: MirrorPeer,
    /// The revision of the sender's snapshot that the paths refer to. The keys are at least as new.
    pub snapshot: u64,
    /// The sender's timeline, and a revision at which the items were current. No older page is accepted after this one.
    pub age: (Timeline, u64),
    /// Whether the sender is the target, which lists only the kinds that [`ItemKind::is_sent_by_target`] accepts.
    pub has_only_keys: bool,
    /// The position after which the range begins.
    pub after: Option<ItemKey>,
    /// The last position of the range; `None` in the last page.
    pub until: Option<ItemKey>,
    /// The items, in ascending order.
    pub items: Vec<(ItemKey, Item)>,
}

/// An [`ItemPage`] that only the masters of the two ends can read or create. The mirror's process merely carries it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SealedPage {
    /// A random number.
    pub nonce: [u8; NONCE_LEN],
    /// The page, encrypted with ChaCha20-Poly1305.
    pub bytes: Vec<u8>,
}

fn cipher(secret: &Secret<[u8; 32]>) -> LessSafeKey {
    LessSafeKey::new(
        UnboundKey::new(&CHACHA20_POLY1305, &secret.0).expect("the key has the length that the cipher needs"),
    )
}

impl ItemPage {
    /// Encrypts the page. `nonce` must be random.
    ///
    /// # Panics
    /// If the page has hundreds of gigabytes.
    #[must_use]
    pub fn seal(&self, secret: &Secret<[u8; 32]>, nonce: [u8; NONCE_LEN]) -> SealedPage {
        let mut bytes = encode(self).to_vec();
        cipher(secret)
            .seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), Aad::empty(), &mut bytes)
            .expect("a page is small");
        SealedPage { nonce, bytes }
    }
}

impl SealedPage {
    /// Returns the page, unless it was changed or was sealed with another secret.
    #[must_use]
    pub fn open(&self, secret: &Secret<[u8; 32]>) -> Option<ItemPage> {
        let (nonce, mut bytes) = (Nonce::assume_unique_for_key(self.nonce), self.bytes.clone());
        decode(cipher(secret).open_in_place(nonce, Aad::empty(), &mut bytes).ok()?).ok()
    }
}

/// An S3 key of another site that is valid in this cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GuestS3Key {
    /// The access key id.
    pub name: String,
    /// Its number at its own site.
    pub number: u64,
    /// The key as the gateway stores it.
    pub text: Secret<Vec<u8>>,
    /// The buckets to which it is confined; `None` if the mirror has all buckets.
    pub buckets: Option<Vec<String>>,
}

/// What a promotion would take over, and what would be missing.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Readiness {
    /// The number of client keys, people and groups.
    pub keys: u64,
    /// The number of S3 access keys.
    pub s3_keys: u64,
    /// The number of quotas.
    pub quotas: u64,
    /// The number of schedules.
    pub schedules: u64,
    /// The number of buckets whose settings apply.
    pub buckets: u64,
    /// The first gaps, with the problems before the others.
    pub gaps: Vec<Gap>,
    /// The number of further gaps.
    pub more_gaps: u64,
}

/// Something that would be missing after a promotion.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Gap {
    /// A name for its kind, such as `KEY_OUTDATED`.
    pub code: String,
    /// Whether an operator should fix it. Otherwise it follows from a choice, or from the directory that is mirrored.
    pub is_problem: bool,
    /// What is missing, and what to do.
    pub text: String,
}

impl Gap {
    /// Returns a gap that an operator should fix.
    #[must_use]
    pub fn problem(code: &str, text: impl Into<String>) -> Self {
        Self {
            code: code.to_owned(),
            is_problem: true,
            text: text.into(),
        }
    }

    /// Returns a gap that an operator only needs to know.
    #[must_use]
    pub fn note(code: &str, text: impl Into<String>) -> Self {
        Self {
            is_problem: false,
            ..Self::problem(code, text)
        }
    }
}
