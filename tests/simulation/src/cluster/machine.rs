//! A client host that a scenario controls step by step.

use gabion_client::{Client, Role};
use gabion_simulated_kernel::Host;
use tokio::runtime::Handle;
use tokio::sync::mpsc;

use super::{add_client, client_config, connect};

/// A host with a connected client, whose key is named after the host.
pub(crate) struct Machine {
    pub(crate) host: Host,
    client: Client,
    runtime: Handle,
}

impl Machine {
    pub(crate) async fn start(name: &'static str) -> Self {
        let (sender, mut started) = mpsc::channel(1);
        let host = add_client(name, move || {
            let sender = sender.clone();
            async move {
                let client = connect(client_config(Role::Client, name)).await;
                sender
                    .try_send((client, Handle::current()))
                    .expect("a machine starts once");
                std::future::pending().await
            }
        });
        let (client, runtime) = started.recv().await.expect("the host keeps the sender");
        Self { host, client, runtime }
    }

    /// Runs `work` on this host, and returns its result.
    pub(crate) async fn run<F>(&self, work: impl FnOnce(Client) -> F) -> F::Output
    where
        F: Future<Output: Send> + Send + 'static,
    {
        let task = self.runtime.spawn(Box::pin(work(self.client.clone())));
        task.await.expect("a panic ends the process")
    }
}
