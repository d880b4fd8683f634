//! The module `procedures::mirror`.

use std::fmt::Debug;
use std::time::Duration;

use gabion_client::procedures::Control;
use gabion_client::procedures::mirror::{
    self, End, Goal, MirrorInfo, MirrorRole, MirrorSnapshot, MirrorState, Report, Stage, SwitchPlan,
};
use gabion_client::{Client, ClusterId, Error, FsPath, Ino};
use serde::Serialize;
use serde::de::DeserializeOwned;

calls!(mirror {
    async fn list(client: &Client) -> Result<Vec<End>, Error>;
    async fn create(
        name: &str,
        source: (&Client, &FsPath),
        target: (&Client, &FsPath),
        max_lag: Duration,
    ) -> Result<End, Error>;
    async fn adopt(
        name: &str,
        source: (&Client, &FsPath),
        target: (&Client, &FsPath),
        max_lag: Duration,
    ) -> Result<End, Error>;
    async fn update(source: &mut End, target: &mut End, control: &Control) -> Result<Report, Error>;
    async fn abandon_round(source: &mut End, target: &mut End) -> Result<(), Error>;
    async fn roll_back(target: &mut End, control: &Control) -> Result<(), Error>;
    fn check_promotion(end: &End) -> Result<(), Error>;
    async fn promote(end: &mut End, control: &Control) -> Result<(), Error>;
    fn plan_switch(local: End, peer: End, goal: Goal) -> Result<SwitchPlan, Error>;
});

calls!(End {
    async fn find(client: &Client, name: &str) -> Result<End, Error>;
    async fn peer(this: &End, client: &Client) -> Result<End, Error>;
    async fn refresh(this: &mut End) -> Result<(), Error>;
    fn info(this: &End) -> &MirrorInfo;
    async fn diverged_snapshots(this: &End) -> Result<Vec<String>, Error>;
    async fn set_max_lag(this: &mut End, max_lag: Duration) -> Result<(), Error>;
    async fn remove(this: End) -> Result<(), Error>;
});

fields!(Report {
    entries: u64,
    bytes: u64
});

variants!(Goal {
    Switch,
    Follow,
    Failback
});

all!(Stage {
    Rejoin,
    CatchUp,
    DemotePeer,
    Promote,
    ReversePeer
});

calls!(SwitchPlan {
    fn stages(this: &SwitchPlan) -> &[Stage];
    async fn check(this: &SwitchPlan) -> Result<(), Error>;
    async fn apply(this: SwitchPlan, control: &Control) -> Result<Report, Error>;
});

whole!(MirrorInfo {
    cluster: ClusterId,
    end: _,
    path: FsPath,
    state: MirrorState
});

all!(MirrorRole {
    Source,
    Demoted,
    Target
});
calls!(MirrorRole {
    fn name(this: MirrorRole) -> &'static str;
});

whole!(MirrorSnapshot {
    name: String,
    revision: u64,
    created_ms: i64,
    totals: [u64; 3]
});
calls!(MirrorSnapshot {
    fn is_empty(this: &MirrorSnapshot) -> bool;
});

whole!(MirrorState {
    name: String,
    role: MirrorRole,
    peer: _,
    max_lag_ms: u64,
    base: MirrorSnapshot,
    received: Option<MirrorSnapshot>,
    offered: Option<MirrorSnapshot>,
    round: Option<_>,
    writer: u64,
});
calls!(MirrorState {
    fn synced_ms(this: &MirrorState) -> i64;
    fn lag(this: &MirrorState, wall_ms: i64) -> Duration;
    fn is_behind(this: &MirrorState, wall_ms: i64) -> bool;
    fn can_roll_back(this: &MirrorState) -> bool;
    fn rolls_back_from(this: &MirrorState) -> Option<&MirrorSnapshot>;
    fn snapshots(this: &MirrorState) -> impl Iterator<Item = &MirrorSnapshot>;
});

implements!([Clone + Debug + Default + Eq + Send + Sync + Unpin] for Report);
implements!([Clone + Debug + DeserializeOwned + Eq + Send + Serialize + Sync + Unpin] for
    MirrorInfo, MirrorSnapshot, MirrorState
);
implements!([Clone + Debug + Send + Sync + Unpin] for End);
implements!([Copy + Debug + DeserializeOwned + Eq + Send + Serialize + Sync + Unpin] for MirrorRole);
implements!([Copy + Debug + Eq + Send + Sync + Unpin] for Goal, Stage);
implements!([Debug + Send + Sync + Unpin] for SwitchPlan);

// Programs can read these fields, although the names of their types are not exported.
const _: fn(MirrorInfo) = |info| {
    let _: (Ino, u64) = (info.end.root, info.end.id);
    let _: (ClusterId, Ino) = (info.state.peer.cluster, info.state.peer.root);
    let _: Option<[u64; 2]> = info.state.round.map(|round| [round.entries, round.bytes]);
};
