//! What the leader observes besides the overview. Released programs decode an [`super::Overview`], so it cannot grow.

/// Masters or chunkservers by name, each with a description of its problem.
pub type Subjects = Vec<(String, String)>;

/// The results of the leader's probes, and of the registrations that it has handled.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Observations {
    /// Running servers that the leader cannot connect to at their advertised addresses.
    pub unreachable: Subjects,
    /// Chunkserver processes that may not register.
    pub refused: Subjects,
    /// Masters that belong to another Raft group with this cluster's key.
    pub split_masters: Subjects,
    /// Masters that a configuration file lists, and that belong to no Raft group.
    pub unused_masters: Subjects,
    /// The names and numbers of chunkservers that another directory has replaced, and that are not removed yet.
    pub retired: Vec<(String, crate::ids::ServerId)>,
}
