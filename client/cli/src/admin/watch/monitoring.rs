//! `gabion admin monitoring`: writes what Prometheus and Grafana need to watch this cluster.
//!
//! Texts in the YAML files are written as JSON strings, which YAML reads alike.

mod alerts;
mod dashboard;

use std::num::NonZeroU16;
use std::path::Path;

use gabion_client::terminal::{Failure, text};
use gabion_protocol::http_port;
use gabion_protocol::messages::master::Overview;
use serde_json::{Value, json};

use crate::args::admin::monitoring::Monitoring;
use crate::context::Context;

pub(crate) async fn run(context: &Context, args: Monitoring) -> Result<(), Failure> {
    let status = context.client.operator().status().await?;
    let Monitoring { out, job, .. } = &args;
    // Each name begins with the job's, so that a directory with Prometheus' own files is safe.
    let files = [
        ("targets.json", format!("{:#}\n", targets(&status, &args)?)),
        ("alerts.yml", alerts::rules(job)),
        ("dashboard.json", format!("{:#}\n", dashboard::dashboard(job))),
        ("prometheus.yml", configuration(&args)?),
    ];
    gabion_protocol::durable::create_dir(out, 0o777)
        .map_err(|error| Failure::local("create", out.display(), &error))?;
    let path = |name: &str| out.join(format!("{job}-{name}"));
    for (name, content) in files {
        // A running Prometheus reads the targets whenever they change, and must not find half of them.
        let path = path(name);
        let written = gabion_protocol::durable::replace_file(&path, content.as_bytes(), 0o666);
        written.map_err(|error| Failure::local("write", path.display(), &error))?;
    }
    context.say(&format!(
        "wrote scrape targets for {} and {}, alert rules and a dashboard\nnext: prometheus --config.file={}\n      in \
         Grafana, import {}",
        text::count(status.masters.len() as u64, "master"),
        text::count(status.servers.len() as u64, "chunkserver"),
        path("prometheus.yml").display(),
        path("dashboard.json").display(),
    ));
    if args.token_file.is_none() {
        context.say(
            "note: to scrape servers on other machines, set `http` and `http_token_file` on those servers, enable HTTPS \
             or set `allow_http`, and run this command with --token-file",
        );
    }
    Ok(())
}

/// Returns all servers in the form of Prometheus' discovery by file.
fn targets(status: &Overview, args: &Monitoring) -> Result<Value, Failure> {
    let masters = status.master_infos().map(|master| {
        let address = http_address(&master.client_address, args.master_port);
        ("master", format!("m{}", master.id), address)
    });
    let chunkservers = status.server_infos().map(|server| {
        let address = http_address(&server.address, args.chunkserver_port);
        ("chunkserver", server.name.clone(), address)
    });
    let target = |(kind, name, address): (&str, String, Option<String>)| {
        let unknown = || {
            Failure::usage(
                format!("{name} has no default HTTP port"),
                format!("specify the port with --{kind}-port"),
            )
        };
        Ok(json!({ "targets": [address.ok_or_else(unknown)?], "labels": { "component": kind, "server": name } }))
    };
    masters.chain(chunkservers).map(target).collect()
}

/// Returns the host of `address` with `port`, or else with its default HTTP port.
fn http_address(address: &str, port: Option<NonZeroU16>) -> Option<String> {
    let (host, port) = match port {
        Some(port) => (address.rsplit_once(':')?.0, port.get()),
        None => http_port::of_server(address)?,
    };
    Some(format!("{host}:{port}"))
}

fn configuration(args: &Monitoring) -> Result<String, Failure> {
    let job = &args.job;
    let mut text = format!(
        r#"# Written by `gabion admin monitoring`. Use this file as is, or copy both entries into your prometheus.yml.
rule_files:
  - "{job}-alerts.yml"
scrape_configs:
  - job_name: "{job}"
    scrape_interval: 15s
    file_sd_configs:
      - files: ["{job}-targets.json"]
"#
    );
    if let Some(file) = &args.token_file {
        text += &format!("    authorization:\n      credentials_file: {}\n", quoted_path(file)?);
    }
    if args.https || args.ca_file.is_some() {
        text += "    scheme: https\n";
    }
    if let Some(file) = &args.ca_file {
        text += &format!("    tls_config:\n      ca_file: {}\n", quoted_path(file)?);
    }
    Ok(text)
}

/// Returns the absolute path of `file`, because Prometheus would look for a relative one beside its configuration.
fn quoted_path(file: &Path) -> Result<Value, Failure> {
    let file = std::path::absolute(file).map_err(|error| Failure::local("find", file.display(), &error))?;
    Ok(json!(file.to_string_lossy()))
}
