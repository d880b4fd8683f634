//! `gabion-local` starts again what dies, and only that; and servers tell a service manager how they are.

use std::net::TcpListener;
use std::os::unix::net::UnixDatagram;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use gabion_tests::binaries::binary;
use gabion_tests::command::{Outcome, Tool};
use gabion_tests::{DEADLINE, until};
use rustix::process::{Pid, Signal};

/// A cluster of one master and one chunkserver that has been created, in a directory whose name must be quoted.
struct Local {
    dir: PathBuf,
    host: String,
    cleaner: Child,
    scratch: tempfile::TempDir,
}

impl Local {
    fn new() -> Self {
        Self::on(gabion_tests::own_host())
    }

    fn on(host: String) -> Self {
        let scratch = tempfile::tempdir().expect("a temporary directory can be made");
        let dir = scratch.path().join("it's a \"cluster\" \\ $é");
        // The nodes must not outlive this test, however that ends: its end of the pipe is closed then.
        let cleaner = Command::new("bash")
            .args(["-c", "read -r; \"$0\" remove --apply --dir \"$1\" &>/dev/null"])
            .args([&binary("gabion-local"), &dir])
            .stdin(Stdio::piped())
            .process_group(0)
            .spawn()
            .expect("bash starts");
        let create = format!("create --single --address m1={host} --address c1={host}");
        let local = Self {
            dir,
            host,
            cleaner,
            scratch,
        };
        let _ = local.run(&create).ok();
        local
    }

    fn tool(&self, program: &Path) -> Tool {
        Tool::new(program).without("GABION_BIN").env("GABION_DIR", &self.dir)
    }

    fn run(&self, words: &str) -> Outcome {
        self.tool(&binary("gabion-local")).args(words.split_whitespace()).run()
    }

    /// Runs `line` in a shell that `env` has pointed at the cluster, and returns what it prints.
    fn shell(&self, line: &str) -> String {
        let shell = self
            .tool(Path::new("/bin/sh"))
            .args(["-c", &format!("eval \"$(\"$0\" env)\" && {line}")]);
        shell.arg(binary("gabion-local")).run().ok().text()
    }

    fn pid(&self, node: &str) -> Option<Pid> {
        let text = std::fs::read_to_string(self.dir.join(node).join("pid")).ok()?;
        Pid::from_raw(text.trim().parse().ok()?)
    }

    fn signal(&self, node: &str, signal: Signal) -> Pid {
        let pid = self.pid(node).expect("the node runs");
        gabion_tests::process::send_signal(pid, signal).expect("it can be signalled");
        pid
    }

    /// Returns the command lines of the cluster's servers and supervisors. Without a supervisor, nothing can start a node.
    fn processes(&self) -> Vec<String> {
        let all = std::fs::read_dir("/proc").expect("processes can be listed").flatten();
        let lines = all.filter_map(|process| std::fs::read_to_string(process.path().join("cmdline")).ok());
        lines
            .filter(|line| line.contains(&*self.dir.to_string_lossy()) && !line.starts_with("bash"))
            .collect()
    }

    fn await_no_processes(&self) {
        until("no process is left", DEADLINE, || {
            self.processes().is_empty().then_some(())
        });
    }
}

impl Drop for Local {
    fn drop(&mut self) {
        drop(self.cleaner.stdin.take());
        let _ = self.cleaner.wait();
    }
}

/// The socket on which a service manager receives notifications.
struct Manager(UnixDatagram, PathBuf);

impl Manager {
    fn new(local: &Local, name: &str) -> Self {
        let path = local.scratch.path().join(name);
        let socket = UnixDatagram::bind(&path).expect("a socket can be made");
        socket.set_read_timeout(Some(DEADLINE)).expect("it takes a timeout");
        Self(socket, path)
    }

    fn receive(&self) -> String {
        let mut message = [0; 64];
        let length = self.0.recv(&mut message).expect("a notification comes");
        String::from_utf8_lossy(&message[..length]).trim().to_owned()
    }
}

#[test]
fn what_dies_is_started_again_and_what_was_stopped_is_not() {
    let local = Local::new();
    let _ = local.run("up").ok();
    local.shell("echo kept | gabion upload - /file");
    let killed = ["m1", "c1"].map(|node| (node, local.signal(node, Signal::KILL)));
    for (node, killed) in killed {
        until("it runs again", DEADLINE, || {
            local.pid(node).filter(|pid| *pid != killed)
        });
    }
    assert_eq!(local.shell("gabion cat /file"), "kept\n");

    let _ = local.run("kill c1").ok();
    local.signal("m1", Signal::TERM);
    local.await_no_processes();

    // Measurements kill the nodes of ops/cluster by their process ids, and count on them to stay down.
    let script = local
        .tool(Path::new("../ops/cluster"))
        .env("GABION_BIN", binary("gabion").with_file_name(""));
    let _ = script.arg("up").run().ok();
    local.signal("c1", Signal::KILL);
    local.signal("m1", Signal::STOP);
    let _ = local.run("stop m1").ok();
    local.await_no_processes();
}

#[test]
fn a_local_cluster_is_closed_to_all_keys_but_its_own() {
    let local = Local::new();
    let _ = local.run("up").ok();
    let json = |line: &str| serde_json::from_str::<serde_json::Value>(&local.shell(line)).unwrap();
    assert_eq!(json("gabion admin tls status -o json")["mode"], "require");
    assert_eq!(json("gabion admin key list -o json")["default"], "none");
    let write = r#"echo text | gabion --key-file "$GABION_DIR/keys/client.key" upload --force - /f"#;
    local.shell(write);

    local.shell("gabion admin key withdraw user / --apply");
    let _ = local.run("up").ok();
    assert_eq!(local.shell(&format!("{{ {write}; echo $?; }}")), "6\n");
}

#[test]
fn a_server_that_a_restart_cannot_fix_stays_down_and_says_why() {
    let local = Local::new();
    let _ = local.run("up").ok();
    std::fs::write(local.dir.join("c1/data/disk.id"), "gabion disk 1\nwhat?\n").unwrap();
    local.signal("c1", Signal::KILL);
    until("only the master and its supervisor are left", DEADLINE, || {
        (local.processes().len() == 2).then_some(())
    });
    let status = until("the reason is told", DEADLINE, || {
        Some(local.run("status")).filter(|status| status.stderr.contains("c1 failed and will not be restarted"))
    });
    assert!(
        status.text().contains("c1   does not run") && status.stderr.contains("STALE_DIRECTORY"),
        "{status}"
    );
}

#[test]
fn taken_ports_are_avoided_by_a_new_cluster_and_named_by_an_old_one() {
    let first = Local::new();
    let masters = first.shell("echo $GABION_MASTERS");
    let _taken = TcpListener::bind(masters.trim()).unwrap();
    let _ = first
        .run("")
        .fails(5, &["m1 did not start", "cannot listen", masters.trim()]);
    first.await_no_processes();
    assert_ne!(Local::on(first.host.clone()).shell("echo $GABION_MASTERS"), masters);
}

#[test]
fn the_foreground_ends_with_all_its_nodes() {
    let local = Local::new();
    let manager = Manager::new(&local, "notify");
    for signal in [Signal::INT, Signal::HUP] {
        let mut running = local
            .tool(&binary("gabion-local"))
            .env("NOTIFY_SOCKET", &manager.1)
            .start();
        assert_eq!(manager.receive(), "READY=1");
        let _ = local.run("").fails(4, &["is already running"]);
        running.signal(signal);
        let ended = running.wait().ok();
        assert!(ended.stderr.contains("eval \"$("), "{ended}");
        assert_eq!([local.pid("m1"), local.pid("c1")], [None; 2]);
        local.await_no_processes();
    }
}

#[test]
fn nothing_but_the_cluster_is_killed_or_removed() {
    let local = Local::new();
    let mut other = Tool::new(Path::new("/bin/cat")).start_piped();
    std::fs::write(local.dir.join("m1/pid"), other.id().to_string()).unwrap();
    let own = local.dir.join("keys/mine");
    std::fs::write(&own, "").unwrap();
    let _ = local.run("remove").ok();
    assert!(local.dir.join("c1").exists());
    let _ = local.run("remove --apply").ok();
    assert!(other.is_running() && !local.dir.join("c1").exists());
    std::fs::write(local.dir.join("nodes"), "keys\n").unwrap();
    let _ = local.run("remove --apply").fails(3, &["there is no cluster"]);
    assert!(own.exists());
}

#[test]
fn a_gateway_serves_when_up_returns() {
    let local = Local::new();
    let _ = local.run("env --s3").fails(3, &["up --s3"]);
    let _ = local.run("create --s3").ok();
    let address = format!("{}:7500", local.host);
    let config = format!("listen = {address:?}\nallow_anonymous = true");
    std::fs::write(local.dir.join("s3/config.toml"), config).unwrap();
    let _ = local.run("up").ok();
    std::net::TcpStream::connect(&address).unwrap();
    let arguments = std::fs::read_to_string(format!("/proc/{}/cmdline", local.pid("s3").unwrap().as_raw_nonzero()));
    assert!(arguments.unwrap().contains("--allow-anonymous"));
    assert!(!local.run("env").ok().text().contains("AWS_"));
    let settings = local.run("env --s3").ok().text();
    assert!(
        settings.contains("AWS_SECRET_ACCESS_KEY") && settings.contains(&address),
        "{settings}"
    );
    let _ = local.run("down").ok();
    local.await_no_processes();
}

#[test]
fn a_server_alone_reports_ready_and_feeds_the_watchdog() {
    let local = Local::new();
    for (program, node) in [("gabion-chunkserver", "c1"), ("gabion-master", "m1")] {
        let manager = Manager::new(&local, node);
        let server = Tool::new(&binary(program))
            .arg("--config")
            .arg(local.dir.join(node).join("config.toml"));
        let _running = server
            .env("NOTIFY_SOCKET", &manager.1)
            .env("WATCHDOG_USEC", "200000")
            .without("WATCHDOG_PID")
            .start();
        assert_eq!(
            [(); 3].map(|()| manager.receive()),
            ["READY=1", "WATCHDOG=1", "WATCHDOG=1"]
        );
    }
}

/// A server that kept its caller's descriptors would hold the locks and pipes of a script for as long as it runs.
#[test]
fn nodes_do_not_keep_the_descriptors_of_their_caller() {
    let local = Local::new();
    let lock = local.scratch.path().join("lock");
    let script = local
        .tool(Path::new("/bin/bash"))
        .args(["-c", "exec 9>\"$1\" && flock 9 && \"$0\" start c1"]);
    let _ = script.arg(binary("gabion-local")).arg(&lock).run().ok();
    assert!(local.pid("c1").is_some());
    std::fs::File::open(lock).unwrap().try_lock().unwrap();
}
