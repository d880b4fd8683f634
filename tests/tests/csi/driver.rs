//! Runs `gabion-csi`, and calls it.

use std::path::PathBuf;
use std::sync::atomic::{AtomicU32, Ordering};

use bytes::Bytes;
use gabion_client::{Client, Config, KeyFile};
use gabion_csi::Code;
use gabion_csi::messages::{
    CapacityRange, ControllerExpandVolumeRequest, CreateSnapshotRequest, CreateVolumeRequest, Enumerated, Id,
    MountVolume, VolumeCapability, VolumeContentSource,
};
use gabion_protocol::tls::TlsMode;
use gabion_tests::command::Tool;
use gabion_tests::process::{Process, command};
use gabion_tests::{Cluster, DEADLINE, Plan, until};
use http_body_util::{BodyExt as _, Full};
use hyper_util::rt::{TokioExecutor, TokioIo};
use prost::Message;

use super::api::Api;

// The access modes of CSI, by their names in Kubernetes.
pub(super) const READ_ONLY_MANY: i32 = 3;
pub(super) const READ_WRITE_MANY: i32 = 5;
pub(super) const READ_WRITE_ONCE_POD: i32 = 6;
pub(super) const READ_WRITE_ONCE: i32 = 7;

/// The service and method of a call, such as `Node/NodeGetInfo`, and its request.
#[derive(Debug, Clone)]
pub(super) struct Call(pub(super) &'static str, Vec<u8>);

#[derive(Debug)]
pub(super) struct Reply {
    pub(super) code: i32,
    text: String,
    body: Bytes,
}

impl Call {
    pub(super) fn new(method: &'static str, request: &impl Message) -> Self {
        Self(method, request.encode_to_vec())
    }

    /// Returns `None` if the connection breaks.
    pub(super) async fn send(self, socket: PathBuf) -> Option<Reply> {
        let stream = TokioIo::new(tokio::net::UnixStream::connect(socket).await.ok()?);
        let (mut sender, connection) =
            hyper::client::conn::http2::handshake::<_, _, Full<Bytes>>(TokioExecutor::new(), stream)
                .await
                .ok()?;
        tokio::spawn(connection);
        let body = [&(self.1.len() as u64).to_be_bytes()[3..], &self.1[..]].concat();
        let request = hyper::Request::post(format!("http://localhost/csi.v1.{}", self.0));
        let response = sender.send_request(request.body(Full::new(Bytes::from(body))).ok()?);
        let response = tokio::time::timeout(DEADLINE, response)
            .await
            .expect("the driver answers");
        let body = response.ok()?.into_body().collect().await.ok()?;
        let trailer = |name: &str| {
            let value = body.trailers()?.get(name)?;
            Some(
                percent_encoding::percent_decode(value.as_bytes())
                    .decode_utf8_lossy()
                    .into_owned(),
            )
        };
        let (code, text) = (
            trailer("grpc-status")?.parse().ok()?,
            trailer("grpc-message").unwrap_or_default(),
        );
        Some(Reply {
            code,
            text,
            body: body.to_bytes(),
        })
    }
}

fn unique_path(cluster: &Cluster) -> PathBuf {
    static COUNT: AtomicU32 = AtomicU32::new(0);
    cluster
        .path()
        .join(format!("csi-{}", COUNT.fetch_add(1, Ordering::Relaxed)))
}

/// Starts one of the programs, with the cluster's masters and, if there is one, a key.
pub(super) fn start(cluster: &Cluster, program: &str, arguments: &[String], key: Option<&str>) -> Process {
    let mut command = command(&cluster.program(program), None);
    command.args(arguments).current_dir(cluster.path());
    command
        .env("GABION_MASTERS", cluster.access().masters.join(","))
        .env("GABION_STALL_TIMEOUT", "30s");
    command
        .envs(key.map(|key| ("GABION_KEY_FILE", key)))
        .env_remove("RUST_LOG");
    Process::start(program, command, &unique_path(cluster))
}

/// Waits until the log of `process` contains `words`.
pub(super) fn says(process: &Process, words: &str) {
    until(words, DEADLINE, || process.log().contains(words).then_some(()));
}

/// A running service. Dropping it kills it.
pub(super) struct Driver<'a> {
    cluster: &'a Cluster,
    pub(super) socket: PathBuf,
    pub(super) process: Process,
    /// The Kubernetes API of a node service.
    pub(super) api: Option<Api>,
}

impl<'a> Driver<'a> {
    pub(super) fn start(
        cluster: &'a Cluster,
        service: &str,
        socket: PathBuf,
        options: &[String],
        key: Option<&str>,
    ) -> Self {
        let mut arguments = vec![service.to_owned(), format!("--socket={}", socket.display())];
        arguments.extend_from_slice(options);
        let mut process = start(cluster, "gabion-csi", &arguments, key);
        until("the driver listens", DEADLINE, || {
            assert!(process.ended().is_none(), "{}", process.log());
            process.log().contains("serving").then_some(())
        });
        Self {
            cluster,
            socket,
            process,
            api: None,
        }
    }

    /// Starts a controller that only answers calls.
    pub(super) fn controller(cluster: &'a Cluster, api: &Api) -> Self {
        Self::controller_with(cluster, api, "--check-every=1d")
    }

    /// Starts a controller that keeps checking its volumes.
    pub(super) fn watchful_controller(cluster: &'a Cluster, api: &Api) -> Self {
        Self::controller_with(cluster, api, "--check-every=100ms")
    }

    fn controller_with(cluster: &'a Cluster, api: &Api, option: &str) -> Self {
        let (socket, options) = (
            cluster.path().join("controller"),
            [&api.options[..], &[option.to_owned()]].concat(),
        );
        Self::start(cluster, "controller", socket, &options, Some("operator.key"))
    }

    pub(super) fn send(&self, call: &Call) -> Reply {
        let reply = self.cluster.runtime().block_on(call.clone().send(self.socket.clone()));
        reply.unwrap_or_else(|| panic!("{} got no reply: {}", call.0, self.process.log()))
    }

    /// Sends a call that must succeed, and returns its response.
    #[track_caller]
    pub(super) fn ask<M: Message + Default>(&self, call: &Call) -> M {
        let reply = self.send(call);
        assert_eq!(reply.code, 0, "{}: {}\n{}", call.0, reply.text, self.process.log());
        M::decode(reply.body.slice(5..)).expect("the response is valid")
    }

    /// Sends a call twice, because each one must be repeatable.
    #[track_caller]
    pub(super) fn ok(&self, call: &Call) {
        self.ask::<()>(call);
        self.ask::<()>(call);
    }

    #[track_caller]
    pub(super) fn fails(&self, call: &Call, code: Code, words: &str) {
        let reply = self.send(call);
        assert!(
            reply.code == code as i32 && reply.text.contains(words),
            "expected {code:?} with {words:?}: {reply:?}"
        );
    }
}

pub(super) fn plan() -> Plan {
    Cluster::plan().masters(1).tls(TlsMode::Require)
}

/// Returns `gabion` with the key whose file has the content `key`.
pub(super) fn with_key(cluster: &Cluster, key: &str) -> Tool {
    let file = unique_path(cluster);
    KeyFile::from_text(key)
        .expect("it is a key")
        .create(&file)
        .expect("a file");
    cluster.gabion().arg("--key-file").arg(file)
}

pub(super) fn capability(flags: &str) -> VolumeCapability {
    capability_in(READ_WRITE_MANY, flags)
}

pub(super) fn capability_in(mode: i32, flags: &str) -> VolumeCapability {
    VolumeCapability {
        mount: Some(MountVolume {
            fs_type: String::new(),
            mount_flags: vec![flags.to_owned()],
        }),
        access_mode: Some(Enumerated { value: mode }),
    }
}

fn at_least(required_bytes: i64) -> Option<CapacityRange> {
    Some(CapacityRange {
        required_bytes,
        limit_bytes: 0,
    })
}

pub(super) fn create_with(name: &str, bytes: i64, change: impl FnOnce(&mut CreateVolumeRequest)) -> Call {
    let mut request = CreateVolumeRequest {
        name: name.to_owned(),
        capacity_range: at_least(bytes),
        volume_capabilities: vec![capability("")],
        ..CreateVolumeRequest::default()
    };
    change(&mut request);
    Call::new("Controller/CreateVolume", &request)
}

pub(super) fn create(name: &str, bytes: i64) -> Call {
    create_with(name, bytes, |_| {})
}

/// `source` is the id of a volume or of a snapshot.
pub(super) fn copy(name: &str, bytes: i64, source: &str) -> Call {
    let id = Some(Id { id: source.to_owned() });
    let (snapshot, volume) = if source.contains('@') { (id, None) } else { (None, id) };
    create_with(name, bytes, |request| {
        request.volume_content_source = Some(VolumeContentSource { snapshot, volume })
    })
}

pub(super) fn expand(volume: &str, bytes: i64) -> Call {
    let request = ControllerExpandVolumeRequest {
        volume_id: volume.to_owned(),
        capacity_range: at_least(bytes),
    };
    Call::new("Controller/ControllerExpandVolume", &request)
}

pub(super) fn snapshot(volume: &str, name: &str) -> Call {
    let request = CreateSnapshotRequest {
        source_volume_id: volume.to_owned(),
        name: name.to_owned(),
    };
    Call::new("Controller/CreateSnapshot", &request)
}

/// `id` is that of a volume or of a snapshot.
pub(super) fn delete(id: &str) -> Call {
    let method = if id.contains('@') {
        "Controller/DeleteSnapshot"
    } else {
        "Controller/DeleteVolume"
    };
    Call::new(method, &Id { id: id.to_owned() })
}

/// Connects to the cluster with the key in the file `key` of its directory.
pub(super) fn client(cluster: &Cluster, key: &str) -> Client {
    let key = KeyFile::load(&cluster.path().join(key)).expect("it is a key");
    let connecting = Client::connect(Config::new(cluster.access().masters, key));
    cluster.runtime().block_on(connecting).expect("the cluster runs")
}
