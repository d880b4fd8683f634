//! Writes the keys and settings of a new cluster.

use std::fs::File;
use std::io::ErrorKind;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::Path;

use gabion_client::terminal::Failure;
use gabion_protocol::ErrorCode;
use gabion_protocol::keys::{Identity, KeyFileError, Role, RootKey};
use gabion_protocol::setup::{
    CHUNKSERVER_PORTS, CLIENT_PORTS, ChunkserverFile, MasterAddresses, MasterFile, RAFT_PORTS,
};
use gabion_protocol::tls::TlsMode;
use gabion_protocol::{durable, http_port};

use crate::args::Shape;
use crate::cluster::{Cluster, GATEWAY, Node, cannot};

// What is added to the base port, besides the number of the node. The servers choose the HTTP ports by themselves.
pub(crate) const MASTER_HTTP_PORTS: u16 = CLIENT_PORTS + http_port::DISTANCE;
const CHUNKSERVER_HTTP_PORTS: u16 = CHUNKSERVER_PORTS + http_port::DISTANCE;
const GATEWAY_PORT: u16 = 500;
/// The name of the client key that every cluster gets.
pub(crate) const USER: &str = "user";

/// Makes the cluster unless it exists, and adds a gateway if `shape` has one and the cluster has none.
pub(crate) fn ensure(cluster: &Cluster, shape: &Shape) -> Result<(), Failure> {
    durable::create_dir(&cluster.dir, 0o777).map_err(cannot("create", &cluster.dir))?;
    // Of two commands that come at once, one makes the cluster and the other finds it.
    let lock = File::open(&cluster.dir).map_err(cannot("open", &cluster.dir))?;
    lock.lock().map_err(cannot("lock", &cluster.dir))?;
    if !cluster.node_list().exists() {
        create(cluster, &Layout::choose(shape)?)?;
    }
    if shape.s3 && cluster.node(GATEWAY).is_err() {
        add_gateway(cluster)?;
    }
    Ok(())
}

fn create(cluster: &Cluster, layout: &Layout<'_>) -> Result<(), Failure> {
    let keys = cluster.keys();
    durable::create_dir(&keys, 0o700).map_err(cannot("create", &keys))?;
    if !cluster.key("root").exists() {
        RootKey::random().create(&cluster.key("root")).map_err(key_failure)?;
    }
    issue_key(cluster, "operator", Role::Operator, "admin")?;
    issue_key(cluster, "client", Role::Client, USER)?;
    let mut nodes = Vec::new();
    for number in 1..=layout.masters {
        let node = Node::new(cluster, format!("m{number}"));
        write(&node.config(), &layout.master_settings(&node, number))?;
        nodes.push(node);
    }
    for number in 1..=layout.chunkservers {
        let node = Node::new(cluster, format!("c{number}"));
        issue_key(cluster, &node.name, Role::Chunkserver, &node.name)?;
        write(&node.config(), &layout.chunkserver_settings(&node, number))?;
        nodes.push(node);
    }
    // Last, so that a half-made cluster is made again.
    write_node_list(cluster, &nodes)
}

fn add_gateway(cluster: &Cluster) -> Result<(), Failure> {
    let (mut nodes, gateway) = (cluster.nodes()?, Node::new(cluster, GATEWAY));
    // A node without a program would fail every later start of the cluster.
    gateway.program()?;
    let first = cluster.node("m1")?.setting("client_listen")?;
    let port = first
        .parse::<SocketAddr>()
        .ok()
        .and_then(|first| first.port().checked_add(GATEWAY_PORT - 1));
    let port = port.ok_or_else(|| {
        Failure::usage(
            format!("cannot derive a port for the S3 gateway from m1's address {first}"),
            "run gabion-s3 separately, and choose its address with --listen",
        )
    })?;
    issue_key(cluster, GATEWAY, Role::Client, GATEWAY)?;
    write(
        &gateway.config(),
        &format!(
            "# gabion-local passes these settings to gabion-s3 as --listen and --allow-anonymous.\n\
             listen = \"127.0.0.1:{port}\"\nallow_anonymous = false\n"
        ),
    )?;
    nodes.push(gateway);
    write_node_list(cluster, &nodes)
}

fn issue_key(cluster: &Cluster, holder: &str, role: Role, id: &str) -> Result<(), Failure> {
    let file = cluster.key(holder);
    if file.exists() {
        return Ok(());
    }
    let root = RootKey::load(&cluster.key("root")).map_err(key_failure)?;
    let id = id.to_owned();
    root.issue(&Identity { role, id }).create(&file).map_err(key_failure)
}

fn key_failure(error: KeyFileError) -> Failure {
    Failure::code(
        ErrorCode::WrongKey,
        error.to_string(),
        "fix the key file, or choose another directory with --dir DIR",
    )
}

fn write_node_list(cluster: &Cluster, nodes: &[Node<'_>]) -> Result<(), Failure> {
    let lines: String = nodes.iter().flat_map(|node| [&node.name, "\n"]).collect();
    write(&cluster.node_list(), &lines)
}

/// Writes the file `path` whole or not at all, and makes its directory.
fn write(path: &Path, text: &str) -> Result<(), Failure> {
    let write = || {
        path.parent()
            .map(|parent| durable::create_dir(parent, 0o777))
            .transpose()?;
        durable::replace_file(path, text.as_bytes(), 0o666)
    };
    write().map_err(cannot("write", path))
}

/// A [`Shape`] with all that it leaves open decided.
struct Layout<'a> {
    masters: u16,
    chunkservers: u16,
    replicas: u16,
    tls: TlsMode,
    base_port: u16,
    addresses: &'a [(String, Ipv4Addr)],
}

impl<'a> Layout<'a> {
    /// Returns the layout of `shape`. Fails with `Busy` if it names no base port and none is free.
    fn choose(shape: &'a Shape) -> Result<Self, Failure> {
        let (masters, chunkservers) = if shape.single {
            (1, 1)
        } else {
            (shape.masters, shape.chunkservers)
        };
        let at = |base_port| Self {
            masters,
            chunkservers,
            replicas: shape.replicas.unwrap_or_else(|| chunkservers.min(3)),
            tls: if shape.no_tls { TlsMode::Off } else { TlsMode::Require },
            base_port,
            addresses: &shape.addresses,
        };
        // Linux gives higher ports to outgoing connections.
        let first_free = || (7000..=32_000).step_by(1000).map(at).find(Self::is_free);
        shape.base_port.map(at).or_else(first_free).ok_or_else(|| {
            Failure::code(
                ErrorCode::Busy,
                "cannot find a free range of ports between 7000 and 32500",
                "choose a range with --base-port P",
            )
        })
    }

    fn is_free(&self) -> bool {
        let masters = (1..=self.masters).flat_map(|number| {
            [CLIENT_PORTS, RAFT_PORTS, MASTER_HTTP_PORTS].map(|ports| self.address('m', number, ports))
        });
        let chunkservers = (1..=self.chunkservers).flat_map(|number| {
            [CHUNKSERVER_PORTS, CHUNKSERVER_HTTP_PORTS].map(|ports| self.address('c', number, ports))
        });
        let gateway = SocketAddr::from((Ipv4Addr::LOCALHOST, self.base_port + GATEWAY_PORT));
        let is_taken = |address| TcpListener::bind(address).is_err_and(|error| error.kind() == ErrorKind::AddrInUse);
        !masters.chain(chunkservers).chain([gateway]).any(is_taken)
    }

    /// Returns the address among `ports` of the node whose name is `letter` and `number`.
    fn address(&self, letter: char, number: u16, ports: u16) -> SocketAddr {
        let name = format!("{letter}{number}");
        let named = self.addresses.iter().find(|(node, _)| *node == name);
        (
            named.map_or(Ipv4Addr::LOCALHOST, |(_, ip)| *ip),
            self.base_port + ports + number,
        )
            .into()
    }

    fn master_addresses(&self) -> impl Iterator<Item = MasterAddresses> {
        (1..=self.masters).map(|number| MasterAddresses {
            raft: self.address('m', number, RAFT_PORTS).to_string(),
            client: self.address('m', number, CLIENT_PORTS).to_string(),
        })
    }

    fn master_settings(&self, node: &Node<'_>, number: u16) -> String {
        let (id, members) = (usize::from(number), self.master_addresses().collect::<Vec<_>>());
        let file = MasterFile {
            id,
            dir: &node.dir().join("data"),
            key_file: &node.cluster.key("root"),
            listen: &members[id - 1],
            members: &members,
            replicas: self.replicas,
            tls: Some(self.tls),
        };
        file.to_string()
    }

    fn chunkserver_settings(&self, node: &Node<'_>, number: u16) -> String {
        let address = self.address('c', number, CHUNKSERVER_PORTS).to_string();
        let masters: Vec<_> = self.master_addresses().map(|master| master.client).collect();
        let file = ChunkserverFile {
            name: &node.name,
            dirs: &[node.dir().join("data")],
            key_file: &node.cluster.key(&node.name),
            listen: &address,
            advertise: &address,
            masters: &masters,
            rack: None,
        };
        // The HTTP ports of the first ones would be those at which the last ones serve clients.
        let http = if self.chunkservers < http_port::DISTANCE {
            ""
        } else {
            "http = \"\"\n"
        };
        format!("{file}{http}")
    }
}
