//! `gabion admin config`: reads and changes the masters' settings while the cluster runs.

use gabion_client::terminal::{Columns, Failure, Format};
use gabion_protocol::messages::master::{SettingInfo, SettingMutability, SettingSource};
use serde::Serialize;

use crate::args::admin::access::Applying;
use crate::args::admin::config::{Config, ConfigGet};
use crate::context::Context;
use crate::print::{print_json, print_record};

#[derive(Serialize)]
struct SettingRecord {
    key: String,
    /// `null` if each master chooses a value that suits its machine.
    value: Option<String>,
    /// `command`, `creation`, `file` or `default`.
    source: &'static str,
    /// How it can be changed: `online`, `restart` or `fixed`.
    change: &'static str,
    note: Option<String>,
    /// The masters whose configuration has this key.
    files: Vec<FileRecord>,
}

#[derive(Serialize)]
struct FileRecord {
    master: u64,
    value: String,
}

#[derive(Serialize)]
pub(crate) struct ListRecord {
    leader: u64,
    settings: Vec<SettingRecord>,
    warnings: Vec<String>,
}

#[derive(Serialize)]
struct GetRecord {
    #[serde(flatten)]
    setting: SettingRecord,
    warnings: Vec<String>,
}

#[derive(Serialize)]
struct ChangeRecord {
    old: SettingRecord,
    new: SettingRecord,
    /// Whether this run changed the setting.
    changed: bool,
    warnings: Vec<String>,
}

impl From<SettingInfo> for SettingRecord {
    fn from(info: SettingInfo) -> Self {
        let files = info.files.into_iter();
        Self {
            key: info.key,
            value: info.value,
            source: match info.source {
                SettingSource::Default => "default",
                SettingSource::File => "file",
                SettingSource::Creation => "creation",
                SettingSource::Command => "command",
                _ => "unknown",
            },
            change: match info.mutability {
                SettingMutability::Online => "online",
                SettingMutability::Restart => "restart",
                SettingMutability::Fixed => "fixed",
                _ => "unknown",
            },
            note: info.note,
            files: files.map(|(id, value)| FileRecord { master: id.0, value }).collect(),
        }
    }
}

impl SettingRecord {
    fn shown_value(&self) -> &str {
        self.value.as_deref().unwrap_or("auto")
    }
}

pub(crate) async fn run(context: &Context, command: Config) -> Result<(), Failure> {
    match command {
        Config::List(printing) => list(context, printing.output).await,
        Config::Get(args) => get(context, args).await,
        Config::Set(set) => change(context, &set.key, Some(&set.value), set.applying).await,
        Config::Reset(reset) => change(context, &reset.key, None, reset.applying).await,
    }
}

fn warn(context: &Context, warnings: &[String]) {
    for warning in warnings {
        context.say(&format!("warning: {warning}"));
    }
}

/// Returns all settings, as `config list` and `admin report` print them.
pub(crate) async fn record(context: &Context) -> Result<ListRecord, Failure> {
    let list = context.operator.settings(None).await?;
    Ok(ListRecord {
        leader: list.leader.0,
        settings: list.settings.into_iter().map(Into::into).collect(),
        warnings: list.warnings,
    })
}

async fn list(context: &Context, format: Format) -> Result<(), Failure> {
    let record = record(context).await?;
    print_record(format, &record, &|output| {
        let columns = Columns::of(&record.settings)
            .names("setting", |setting| &setting.key)
            .names("value", SettingRecord::shown_value)
            .words("source", |setting| match setting.source {
                "file" => format!("file of m{}", record.leader),
                source => source.to_owned(),
            })
            .words("change", |setting| setting.change);
        output.table(&columns.table())
    })?;
    warn(context, &record.warnings);
    Ok(())
}

async fn get(context: &Context, args: ConfigGet) -> Result<(), Failure> {
    let mut list = context.operator.settings(Some(&args.key)).await?;
    let setting = list.settings.pop();
    let setting = setting.ok_or_else(|| Failure::defect("the leader's response does not contain the setting"))?;
    let record = GetRecord {
        setting: setting.into(),
        warnings: list.warnings,
    };
    print_record(args.printing.output, &record, &|output| {
        output.line(record.setting.shown_value())
    })?;
    warn(context, &record.warnings);
    Ok(())
}

/// Sets `key` to `value`, or resets it if that is `None`.
async fn change(context: &Context, key: &str, value: Option<&str>, applying: Applying) -> Result<(), Failure> {
    let (apply, format) = (applying.apply, applying.printing.output);
    let change = context.operator.change_setting(key, value, apply).await?;
    let differs = change.old != change.new;
    let record = ChangeRecord {
        old: change.old.into(),
        new: change.new.into(),
        changed: differs && apply,
        warnings: change.warnings,
    };
    print_json(format, &record)?;
    let key = &record.new.key;
    let [old, new] =
        [&record.old, &record.new].map(|setting| format!("{} ({})", setting.shown_value(), setting.source));
    context.say(&match (differs, apply) {
        (false, _) => format!("nothing to change: {key} is already {new}"),
        (true, false) => format!("plan: change {key} from {old} to {new}"),
        (true, true) => format!("changed {key} from {old} to {new}"),
    });
    if let Some(note) = record.new.note.as_ref().filter(|_| differs) {
        context.say(&format!("{note}."));
    }
    if !differs || apply {
        warn(context, &record.warnings);
        return Ok(());
    }
    context.not_applied()
}
