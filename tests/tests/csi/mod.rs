//! The CSI driver through its socket, and what it needs from the servers. `tests/kubernetes` tests it in a real Kubernetes.

mod api;
mod broken;
mod crashes;
mod driver;
mod exclusive;
mod keys;
mod mounts;
mod node;
mod probe;
mod rollout;
mod volumes;
