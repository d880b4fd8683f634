//! The program `gabion-csi`, which provides Gabion directories as volumes in Kubernetes. `docs/design/kubernetes.md` explains
//! the design.
//!
//! | module | subject |
//! |---|---|
//! | `program` | the command line |
//! | `controller` | creates, expands, copies and deletes volumes, and fences lost nodes |
//! | `node` | mounts volumes, and keeps them working through restarts |
//! | `chart` | the jobs of the Helm chart, which create keys and restart servers |
//! | `reservation` | keeps a `ReadWriteOnce` volume on one node |
//! | `identity`, `capability` | the calls and checks that both services share |
//! | [`messages`], `grpc`, `status` | the Container Storage Interface (CSI) on a Unix socket |
//! | `kubernetes` | a client for the Kubernetes API |

mod busy;
mod capability;
mod chart;
mod controller;
mod grpc;
mod identity;
mod kubernetes;
pub mod messages;
mod node;
mod program;
mod reservation;
mod status;

pub use program::{command, main};
pub use status::Code;
