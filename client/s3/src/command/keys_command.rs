//! `gabion serve s3 keys`, and the settings that are printed for clients.

use std::fs::File;
use std::io::Read as _;
use std::path::Path;

use gabion_client::Client;
use gabion_client::terminal::{Columns, Failure, Format, Output};
use gabion_protocol::output::note;
use gabion_protocol::process::wall_ms;
use serde_json::{Value, json};

use crate::access::keys::{AccessKey, KeyStore, OwnPolicy};
use crate::command::args::{Common, Keys, KeysVerb, Print};
use crate::command::{import, secrets};
use crate::documents::json_input;
use crate::objects::attributes::xml_time;
use crate::store;
use crate::store::cached::CACHE_TIME;

/// Far more than a policy that fits needs. The limit ends the reading of a wrong file.
const POLICY_FILE_BYTES_MAX: u64 = 1 << 20;

/// Carries out `command` and prints its result.
pub(crate) async fn run(common: &Common, command: Keys) -> Result<(), Failure> {
    let client = Client::connect(common.config()?.for_recovery_tool()).await?;
    let root = store::optional(client.resolve(&common.root).await)?;
    let root = root.as_ref().map_or(&common.root, |(path, _)| path);
    let keys = KeyStore::new(client.clone(), root)?;
    let mut output = Output::stdout();
    let mut show = |name: &str, key: &AccessKey, print: &Print| {
        if command.json {
            let mut object = describe(name, key);
            object["secret_access_key"] = key.secret.as_str().into();
            return output.object(Format::Json, &object);
        }
        output.line(&client_settings(name, &key.secret, common.region_name(), print))
    };
    match command.verb {
        KeysVerb::Add {
            name,
            bucket,
            read_only,
            policy_only,
            policy,
            parent,
            owner,
            expires,
            secret_file,
            print,
        } => {
            let mut key = AccessKey {
                owner: keys.accept_owner(owner).await?,
                bucket,
                is_read_only: read_only,
                is_policy_only: policy_only || policy.is_some(),
                policy: policy.as_deref().map(read_policy).transpose()?,
                expires_ms: expires.and_then(|expiry| expiry.0),
                ..AccessKey::new(&name, secret_file.as_deref().map(secrets::from_file).transpose()?)?
            };
            if let Some(parent) = parent {
                let account = key.under(&keys.find(&parent).await?);
                key = account.map_err(|why| Failure::usage(why, format!("name the parent of {parent} instead")))?;
            }
            keys.add(&key).await?;
            // The masters may have chosen the owner.
            key.owner = keys.find(&name).await?.owner;
            show(&name, &key, &print)?;
            if let Some(owner) = key.person().filter(|owner| !command.json && *owner != name) {
                note(format_args!(
                    "the access key {name} belongs to {owner}, and ends when that is revoked"
                ));
            }
        }
        KeysVerb::Show { name, print } => show(&name, &keys.find(&name).await?, &print)?,
        KeysVerb::Change {
            name,
            policy,
            owner,
            expires,
        } => {
            let key = keys.find(&name).await?;
            let mut changed = key.clone();
            if let Some(policy) = policy.as_deref().map(read_policy).transpose()? {
                (changed.policy, changed.boundary, changed.bucket, changed.is_policy_only) =
                    (Some(policy), None, None, true);
                if let Some(imported) = &mut changed.imported {
                    imported.has_own_policy = true;
                }
            }
            if let Some(owner) = keys.accept_owner(owner).await? {
                if key.parent.is_some() {
                    let message = format!("{name} is a service account, so it belongs to its parent");
                    return Err(Failure::usage(message, "change the owner of the parent instead"));
                }
                changed.owner = Some(owner);
            }
            changed.expires_ms = expires.map_or(key.expires_ms, |expiry| expiry.0);
            keys.replace(&key, &changed).await?;
            tokio::time::sleep(CACHE_TIME).await;
            match command.json {
                true => output.object(Format::Json, &describe(&name, &changed))?,
                false => note(format_args!("changed the access key {name}")),
            }
        }
        KeysVerb::Import(options) => {
            Box::pin(import::run(&keys, &options, command.json, &mut output)).await?;
        }
        KeysVerb::List if command.json => {
            let all = Vec::from_iter(keys.all().await?.iter().map(|(name, key)| describe(name, key)));
            output.object(Format::Json, &json!({ "keys": all }))?;
        }
        KeysVerb::List => {
            let all = Vec::from_iter(keys.all().await?);
            let columns = Columns::of(&all)
                .names("name", |(name, _)| name)
                .names("bucket", |(_, key)| {
                    let buckets = match key.is_policy_only {
                        true if key.parent.is_some() && key.policy.is_none() => "(as parent)",
                        true => "(by policy)",
                        false => "(all)",
                    };
                    key.bucket.as_deref().unwrap_or(buckets)
                })
                .names("parent", |(_, key)| {
                    key.parent.as_ref().map_or("-", |parent| &parent.name)
                })
                .names("owner", |(_, key)| key.person().unwrap_or("-"))
                .words("access", |(_, key)| {
                    let access = match key.is_policy_only {
                        _ if key.is_read_only => "read-only",
                        true => "by policy",
                        false => "read-write",
                    };
                    match key.expires_ms.map(xml_time) {
                        _ if key.suspension.is_some() => "suspended".to_owned(),
                        _ if key.is_disabled() => "disabled".to_owned(),
                        Some(time) if key.has_expired(wall_ms()) => format!("expired at {time}"),
                        Some(time) => format!("{access} until {time}"),
                        None => access.to_owned(),
                    }
                });
            output.table(&columns.table())?;
            if all
                .iter()
                .any(|(_, key)| key.owner.is_none() && key.parent.is_none() && key.guest.is_none())
            {
                output.flush()?;
                let help = "`gabion serve s3 keys change NAME --owner PERSON`";
                note(format_args!(
                    "warning: some keys come from an earlier release and have no owner; set one with {help}"
                ));
            }
        }
        KeysVerb::Remove { name } => remove(&keys, &name, command.json, &mut output).await?,
        KeysVerb::Reclaim => reclaim(&keys, command.json, &mut output).await?,
    }
    output.flush()
}

/// Removes the key `name` and its service accounts, and prints their names.
async fn remove(keys: &KeyStore, name: &str, is_json: bool, output: &mut Output) -> Result<(), Failure> {
    let all = keys.all().await?;
    let is_its_account = |key: &&AccessKey| all.get(name).is_some_and(|parent| key.is_under(parent));
    let accounts = Vec::from_iter(all.values().filter(is_its_account).map(|key| &key.name));
    keys.remove(name).await?;
    // They have all ended by now, but the masters have not deleted those of another site, or from before the upgrade.
    for account in &accounts {
        store::optional(keys.remove(account).await)?;
    }
    // Gateways are not known to anything, so they cannot be told. After this wait none accepts the key.
    tokio::time::sleep(CACHE_TIME).await;
    if is_json {
        return output.object(
            Format::Json,
            &json!({ "access_key_id": name, "service_accounts": accounts }),
        );
    }
    note(format_args!("removed the access key {name}"));
    for account in accounts {
        note(format_args!("removed its service account {account}"));
    }
    Ok(())
}

/// Makes the root's earlier keys valid again, and prints their names.
async fn reclaim(keys: &KeyStore, is_json: bool, output: &mut Output) -> Result<(), Failure> {
    keys.reclaim().await?;
    // After this wait, no gateway accepts the keys of the directory that has had the path meanwhile.
    tokio::time::sleep(CACHE_TIME).await;
    let names = Vec::from_iter(keys.all().await?.into_keys());
    if is_json {
        return output.object(Format::Json, &json!({ "access_key_ids": names }));
    }
    for name in names {
        note(format_args!("reclaimed the access key {name}"));
    }
    Ok(())
}

/// Returns the policy in the file `path`.
fn read_policy(path: &Path) -> Result<OwnPolicy, Failure> {
    let mut bytes = Vec::new();
    File::open(path)
        .and_then(|file| file.take(POLICY_FILE_BYTES_MAX).read_to_end(&mut bytes))
        .map_err(|error| Failure::local("read", path.display(), &error))?;
    let policy = json_input::decode(&bytes).and_then(|text| OwnPolicy::new(&text));
    policy.map_err(|why| {
        let help = "use only the elements that the manual lists for policies, and no Principal";
        Failure::usage(format!("the policy in {} is refused: {why}", path.display()), help)
    })
}

fn describe(name: &str, key: &AccessKey) -> Value {
    let mut object = json!({ "access_key_id": name, "bucket": key.bucket, "read_only": key.is_read_only });
    if key.is_policy_only {
        object["policy_only"] = true.into();
    }
    let optional = [
        ("policy", key.policy.as_ref().map(OwnPolicy::to_json)),
        ("boundary", key.boundary.as_ref().map(OwnPolicy::to_json)),
        ("parent", key.parent.as_ref().map(|parent| parent.name.as_str().into())),
        (
            "imported_from",
            key.imported.as_ref().map(|imported| imported.source.as_str().into()),
        ),
        ("disabled", key.is_disabled().then_some(Value::Bool(true))),
        ("owner", key.person().map(Value::from)),
        ("expires", key.expires_ms.map(|ms| xml_time(ms).into())),
    ];
    for (field, value) in optional {
        if let Some(value) = value {
            object[field] = value;
        }
    }
    object
}

/// Returns what an S3 client must be told: only the variables of AWS's tools, or also what to paste for rclone and boto3.
fn client_settings(name: &str, secret: &str, region: &str, Print { endpoint, env }: &Print) -> String {
    // It stands in single quotes.
    let (for_shell, for_python) = (secret.replace('\'', r"'\''"), Value::from(secret));
    let variables = format!(
        "export AWS_ENDPOINT_URL='{endpoint}' AWS_REGION={region} AWS_DEFAULT_REGION={region}
export AWS_ACCESS_KEY_ID={name} AWS_SECRET_ACCESS_KEY='{for_shell}'"
    );
    if *env {
        return variables;
    }
    format!(
        r#"Access key:  {name}
Secret key:  {secret}

# aws, and most other tools (from version 2.13 on, aws needs no --endpoint-url)
{variables}
aws --endpoint-url "$AWS_ENDPOINT_URL" s3 ls

# rclone
rclone config create gabion s3 provider=Other endpoint='{endpoint}' region={region} \
    access_key_id={name} secret_access_key='{for_shell}' list_url_encode=true
rclone lsd gabion:

# boto3
import boto3, botocore.config
s3 = boto3.client("s3", endpoint_url="{endpoint}", region_name="{region}",
    aws_access_key_id="{name}", aws_secret_access_key={for_python},
    config=botocore.config.Config(signature_version="s3v4"))"#
    )
}
