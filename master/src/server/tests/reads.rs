//! What a client and an operator see of a stored file and of the cluster: places, status, reports of damage.

use std::sync::Arc;

use gabion_protocol::ErrorCode;
use gabion_protocol::ids::*;
use gabion_protocol::keys::{Identity, Role};
use gabion_protocol::limits::{READ_GRACE_MS, READ_TOKEN_MS};
use gabion_protocol::messages::master::*;
use gabion_protocol::token::Mode;
use tokio::task::JoinHandle;

use super::fake::*;
use crate::server::Running;
use crate::server::shares::lane::Account;
use gabion_state::Command;

const CRC: u32 = 0x1234_5678;
const LENGTH: u64 = 5;

/// A cluster with a file `/f` of one chunk on two servers, which send heartbeats.
struct Stored {
    cluster: Cluster,
    masters: Vec<Running>,
    client: Client,
    beating: Vec<JoinHandle<()>>,
    chunk: ChunkGrant,
}

impl Stored {
    async fn new(cluster: Cluster) -> Self {
        let masters = cluster.start().await;
        let mut client = cluster.client().await;
        let servers = register_all(&cluster, &["one", "two"]).await;
        let beating = servers.into_iter().map(FakeServer::live).collect();
        let opened = client.run(open("/f"));
        let Response::Upload {
            upload,
            generation,
            chunks,
            ..
        } = opened.await.unwrap()
        else {
            panic!("no upload");
        };
        let chunk = chunks[0].clone();
        let seal = Seal {
            chunk: chunk.chunk,
            generation: chunk.generation,
            file_offset: 0,
            length: LENGTH,
            crc: CRC,
            members: chunk.replicas.iter().map(|replica| replica.server).collect(),
        };
        let committed = client.run(Op::Commit {
            upload,
            generation,
            seals: vec![seal],
            length: LENGTH,
            crc: CRC,
        });
        committed.await.unwrap();
        Self {
            cluster,
            masters,
            client,
            beating,
            chunk,
        }
    }

    async fn locate(
        &mut self,
        text: &str,
        ino: Option<Ino>,
        offset: u64,
    ) -> Result<Located, gabion_protocol::WireError> {
        let request = Call::query(
            Query::Locate {
                path: path(text),
                ino,
                offset,
                limit: 4,
                session: self.client.session,
            },
            Freshness::Linearizable,
        );
        match self.client.peer.ask(&request).await? {
            Response::LocatedFile { located, .. } => Ok(located),
            other => panic!("{other:?}"),
        }
    }

    /// Advances the state time of a single master.
    async fn advance_clock(&self, advance_ms: u64) {
        let tick = Command::Tick { advance_ms };
        self.masters[0].master.propose(&tick).await.unwrap();
    }

    async fn stop(self) {
        self.beating.iter().for_each(JoinHandle::abort);
        for master in self.masters {
            master.stop().await;
        }
    }
}

#[gabion_simulated_kernel::test]
async fn only_listings_wait_while_the_most_listings_are_being_read() {
    let mut stored = Stored::new(Cluster::of(1)).await;
    let lane = Arc::clone(&stored.masters[0].master.memory.shares.listings);
    let (role, id) = (Role::Client, "bob".to_owned());
    let (key, is_urgent) = (Arc::new(Identity { role, id }), false);
    let (account, mut all) = (Account { key, is_urgent }, Vec::new());
    while let Ok(turn) = lane.turn(&account, 100, &["list"], SECOND).await {
        all.push(turn);
    }
    let mut lister = stored.cluster.client().await;
    let listing = tokio::spawn(async move {
        let query = Query::List {
            path: path("/"),
            after: None,
            limit: 9,
        };
        let freshness = Freshness::Linearizable;
        lister.peer.ask(&Call::query(query, freshness)).await
    });
    for _ in 0..100 {
        stored.locate("/f", None, 0).await.unwrap();
    }
    assert!(!listing.is_finished());
    drop(all);
    assert!(matches!(listing.await.unwrap(), Ok(Response::Page(_))));
    stored.stop().await;
}

#[gabion_simulated_kernel::test]
async fn a_file_is_located_with_tokens_that_are_good_for_reading_it_only() {
    let mut stored = Stored::new(Cluster::of(1)).await;
    let located = stored.locate("/f", None, 0).await.unwrap();
    assert_eq!((located.entry.length, located.entry.crc), (LENGTH, CRC));
    let [extent] = located.extents.as_slice() else {
        panic!("{:?}", located.extents);
    };
    assert_eq!(
        (extent.offset, extent.length, extent.chunk_length, extent.chunk_crc),
        (0, LENGTH, LENGTH, CRC)
    );
    assert_eq!(extent.chunk, stored.chunk.chunk);
    assert_eq!(extent.replicas.len(), 2);
    let root = &stored.cluster.root;
    for replica in &extent.replicas {
        assert!(replica.healthy);
        let access = located
            .servers
            .iter()
            .find(|access| access.server == replica.server)
            .unwrap();
        let identity = Identity {
            role: Role::Chunkserver,
            id: access.name.clone(),
        };
        let key = root.key.identity_key(root.cluster, &identity);
        let check = |mode| replica.token.check(replica.server, &key, mode, StateTime(0));
        assert_eq!(check(Mode::Read).unwrap().chunk, stored.chunk.chunk);
        assert_eq!(check(Mode::Write).unwrap_err().code, ErrorCode::BadToken);
    }
    let ino = located.entry.ino;
    assert!(stored.locate("/f", Some(ino), 0).await.is_ok());
    let code = |result: Result<Located, gabion_protocol::WireError>| result.unwrap_err().code;
    assert_eq!(
        code(stored.locate("/f", Some(Ino(ino.0 + 1)), 0).await),
        ErrorCode::Conflict
    );
    assert_eq!(code(stored.locate("/g", None, 0).await), ErrorCode::NotFound);
    assert_eq!(code(stored.locate("/", None, 0).await), ErrorCode::IsDirectory);
    let beyond = stored.locate("/f", None, LENGTH).await.unwrap();
    assert!(beyond.extents.is_empty() && !beyond.more, "{:?}", beyond.extents);
    // Servers read names from nobody.
    let mut server = stored.cluster.peer(Role::Chunkserver, "one");
    let stat = Call::query(Query::Stat { path: path("/f") }, Freshness::Linearizable);
    assert_eq!(server.once(&stat).await.unwrap_err().code, ErrorCode::WrongRole);
    stored.stop().await;
}

fn with_options(query: Query, base: Option<Ino>) -> Call {
    Call::Query {
        query,
        freshness: Freshness::Linearizable,
        fields: QueryFields::default().base(base),
    }
}

#[gabion_simulated_kernel::test]
async fn a_query_begins_at_an_inode_whatever_its_name_is() {
    let mut stored = Stored::new(Cluster::of(1)).await;
    let session = stored.client.session;
    let locate = |text: &str, ino| Query::Locate {
        path: path(text),
        ino,
        offset: 0,
        limit: 4,
        session,
    };
    let request = with_options(locate("/f", None), None);
    let Response::LocatedFile { located, handle } = stored.client.peer.ask(&request).await.unwrap() else {
        panic!("it is answered as without options");
    };
    let file = located.entry.ino;
    assert_eq!((handle.base, handle.path), (file, path("/")));
    let directory = match stored.client.run(mkdir("/d")).await.unwrap() {
        Response::Entry(entry) => entry.ino,
        other => panic!("{other:?}"),
    };
    let renamed = stored.client.run(Op::Rename {
        from: path("/f"),
        to: path("/d/g"),
        replace: false,
    });
    renamed.await.unwrap();
    stored.client.run(open("/f")).await.unwrap();
    for (base, at) in [(file, "/"), (directory, "/g")] {
        let request = with_options(locate(at, Some(file)), Some(base));
        let Response::LocatedFile { located, .. } = stored.client.peer.ask(&request).await.unwrap() else {
            panic!("another answer");
        };
        assert_eq!((located.entry.name.as_str(), located.extents.len()), ("g", 1));
        let stat = with_options(Query::Stat { path: path(at) }, Some(base));
        let stat = stored.client.peer.ask(&stat).await.unwrap();
        assert_eq!(stat, Response::Entry(located.entry.clone()));
        let resolve = with_options(Query::Resolve { path: path(at) }, Some(base));
        let resolved = Response::Resolved {
            path: path("/d/g"),
            entry: located.entry,
        };
        assert_eq!(stored.client.peer.ask(&resolve).await.unwrap(), resolved);
    }
    let list = |at: &str| Query::List {
        path: path(at),
        after: None,
        limit: 9,
    };
    let Response::Page(page) = stored
        .client
        .peer
        .ask(&with_options(list("/"), Some(directory)))
        .await
        .unwrap()
    else {
        panic!("another answer");
    };
    assert_eq!(page.entries[0].ino, file);
    let nobody = Some(Ino(999));
    for (query, base, code) in [
        (locate("/", None), nobody, ErrorCode::NotFound),
        (Query::Stat { path: path("/") }, nobody, ErrorCode::NotFound),
        (list("/"), nobody, ErrorCode::NotFound),
        (list("/"), Some(file), ErrorCode::NotDirectory),
        (locate("/", None), Some(directory), ErrorCode::IsDirectory),
        (locate("/", Some(directory)), Some(file), ErrorCode::Conflict),
        (Query::Status, Some(file), ErrorCode::InvalidArgument),
    ] {
        let refused = stored.client.peer.ask(&with_options(query, base)).await;
        assert_eq!(refused.unwrap_err().code, code);
    }
    stored.stop().await;
}

#[gabion_simulated_kernel::test]
async fn a_removed_file_is_located_for_as_long_as_its_reader_comes_back() {
    let mut stored = Stored::new(Cluster::of(1)).await;
    let found = stored.locate("/f", None, 0).await.unwrap();
    let remove = Op::Remove {
        path: path("/f"),
        recursive: false,
    };
    stored.client.run(remove).await.unwrap();
    let ino = Some(found.entry.ino);
    // The reader comes back whenever half of its token's lifetime has passed, for much longer than an unread file stays.
    for _ in 0..8 {
        stored.advance_clock(READ_TOKEN_MS / 2).await;
        let again = stored.locate("/f", ino, 0).await.unwrap();
        assert_eq!((&again.entry, again.extents.len()), (&found.entry, 1));
        let expires = |located: &Located| located.extents[0].replicas[0].token.grant.expires;
        assert!(expires(&again) > expires(&found));
    }
    // Who does not say which file he has open has none.
    assert_eq!(
        stored.locate("/f", None, 0).await.unwrap_err().code,
        ErrorCode::NotFound
    );
    let snapshot = stored.locate("/.snapshot/s/f", ino, 0).await;
    assert_eq!(snapshot.unwrap_err().code, ErrorCode::NotFound);
    for _ in 0..3 {
        stored.advance_clock((READ_TOKEN_MS + READ_GRACE_MS) / 2).await;
    }
    assert_eq!(stored.locate("/f", ino, 0).await.unwrap_err().code, ErrorCode::NotFound);
    stored.stop().await;
}

/// The inode of a file in a snapshot is that of the live one, which has other bytes. Clients of the first release say by the
/// inode alone which file they have open.
#[gabion_simulated_kernel::test]
async fn a_reader_of_a_snapshot_never_gets_the_live_file_when_the_link_to_it_goes() {
    let mut stored = Stored::new(Cluster::of(1)).await;
    let file = stored.locate("/f", None, 0).await.unwrap().entry.ino;
    let snapshot = Op::CreateSnapshot {
        path: path("/"),
        name: "s".to_owned(),
    };
    let link = Op::Link(LinkChange::Make {
        path: path("/l"),
        target: ".snapshot/s".to_owned(),
        replace: false,
        parents: false,
        modified_ms: None,
    });
    let truncate = Op::ChangeFile(FileChange {
        file,
        lease: None,
        what: Change::Truncate { length: 0 },
    });
    for op in [snapshot, link, truncate] {
        stored.client.run(op).await.unwrap();
    }
    let there = stored.locate("/l/f", Some(file), 0).await.unwrap();
    assert_eq!((there.entry.length, there.extents.len()), (LENGTH, 1));
    let remove = Op::Remove {
        path: path("/l"),
        recursive: false,
    };
    stored.client.run(remove).await.unwrap();
    let refused = stored.locate("/l/f", Some(file), 0).await.unwrap_err();
    assert_eq!(refused.code, ErrorCode::NotFound, "{}", refused.report());
    stored.stop().await;
}

fn status_of(freshness: Freshness) -> Call {
    Call::query(Query::Status, freshness)
}

async fn status(peer: &mut Peer) -> Status {
    match peer.ask(&status_of(Freshness::Linearizable)).await.unwrap() {
        Response::Status(status) => *status,
        other => panic!("{other:?}"),
    }
}

#[gabion_simulated_kernel::test]
async fn the_status_counts_what_is_there_and_followers_tell_what_they_know() {
    let mut stored = Stored::new(Cluster::of(3)).await;
    let seen = status(&mut stored.client.peer).await;
    assert_eq!(seen.cluster, stored.cluster.root.cluster);
    assert_eq!(seen.leader, Some(seen.answered_by));
    assert_eq!((seen.files, seen.bytes), (1, LENGTH));
    assert_eq!(seen.masters.iter().filter(|master| master.voter).count(), 3);
    let mut names: Vec<_> = seen.servers.iter().map(|server| server.name.as_str()).collect();
    names.sort_unstable();
    assert_eq!(names, ["one", "two"]);
    assert!(
        seen.servers.iter().all(|server| server.health == Health::Alive),
        "{:?}",
        seen.servers
    );
    for at in 0..3 {
        let mut peer = stored.cluster.peer(Role::Operator, "root");
        peer.at = at;
        let polling = Polling::until("the follower knows the file");
        let told = loop {
            let Response::Status(told) = peer.once(&status_of(Freshness::Stale)).await.unwrap() else {
                panic!("no status");
            };
            if told.files == 1 {
                break told;
            }
            polling.pause().await;
        };
        assert_eq!(told.answered_by, MasterId(at as u64 + 1));
        assert_eq!(told.leader, seen.leader);
    }
    let mut server = stored.cluster.peer(Role::Chunkserver, "one");
    let refused = server.once(&status_of(Freshness::Stale)).await.unwrap_err();
    assert_eq!(refused.code, ErrorCode::WrongRole);
    stored.stop().await;
}

#[gabion_simulated_kernel::test]
async fn a_reported_copy_is_passed_over_and_counted_once() {
    let mut stored = Stored::new(Cluster::of(1)).await;
    let bad = stored.chunk.replicas[0].clone();
    let report = |replica| Op::ReportDamage {
        chunk: stored.chunk.chunk,
        server: bad.server,
        replica,
        what: "block 0 does not have its checksum".into(),
    };
    let number = bad.token.grant.replica;
    // Of a replica that is not there: no report.
    let other = report(ReplicaNumber(number.0 + 1000));
    assert_eq!(stored.client.run(other).await.unwrap(), Response::Done);
    assert_eq!(status(&mut stored.client.peer).await.damaged, 0);
    let command = report(number);
    let command = stored.client.command(command);
    for _ in 0..2 {
        assert_eq!(stored.client.peer.ask(&command).await.unwrap(), Response::Done);
    }
    let op = command.commands()[0].command.op.clone();
    assert_eq!(stored.client.run(op.clone()).await.unwrap(), Response::Done, "and anew");
    let located = stored.locate("/f", None, 0).await.unwrap();
    for replica in &located.extents[0].replicas {
        assert_eq!(replica.healthy, replica.server != bad.server, "{replica:?}");
    }
    let polling = Polling::until("the report is counted");
    // The count is made now and then.
    while status(&mut stored.client.peer).await.damaged != 1 {
        polling.pause().await;
    }
    let mut server = stored.cluster.peer(Role::Chunkserver, "one");
    let request = Call::from(SessionCommand {
        request: RequestId {
            session: stored.client.session,
            sequence: 99,
        },
        answered_below: 1,
        op,
    });
    assert_eq!(server.once(&request).await.unwrap_err().code, ErrorCode::WrongRole);
    stored.stop().await;
}
