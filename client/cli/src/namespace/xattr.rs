//! `gabion xattr`: shows and changes extended attributes.

use std::os::unix::ffi::OsStringExt as _;

use gabion_client::AttributeChange;
use gabion_client::terminal::{Columns, Failure, Output, Table, print};
use gabion_protocol::ErrorCode;
use gabion_protocol::limits::ATTRIBUTES_BYTES_MAX;
use serde::Serialize;
use tokio::io::AsyncReadExt as _;

use crate::args::ExtendedAttributes;
use crate::context::Context;
use crate::print::object;

pub(crate) async fn run(context: &Context, asked: ExtendedAttributes) -> Result<(), Failure> {
    let client = &context.client;
    match asked {
        ExtendedAttributes::List(list) => {
            let told = client.attributes(&client.resolve(&list.path).await?.0).await?;
            let records = Vec::from_iter(told.extended.iter().map(attribute_json));
            let listing = object()
                .with("path", &list.path)
                .with("owner", &told.owner)
                .with("group", &told.group)
                .with("attributes", &records);
            print(list.printing.output, &listing, &records, || table(&told.extended))
        }
        ExtendedAttributes::Get(get) => {
            let told = client.attributes(&client.resolve(&get.path).await?.0).await?;
            let Some((_, value)) = told.extended.iter().find(|(name, _)| *name == get.name) else {
                return Err(Failure::code(
                    ErrorCode::NotFound,
                    format!("{} has no attribute {:?}", get.path, get.name),
                    format!("list its attributes with `gabion xattr list {}`", get.path),
                ));
            };
            let mut output = Output::stdout();
            output.bytes(value)?;
            output.flush()
        }
        ExtendedAttributes::Set(set) => {
            let value = match set.value {
                Some(value) => value.into_vec(),
                None => from_stdin().await?,
            };
            let change = AttributeChange::Set { name: set.name, value };
            client.change_attributes(&set.path, change).await?;
            Ok(())
        }
        ExtendedAttributes::Rm(remove) => {
            let change = AttributeChange::Remove { name: remove.name };
            client.change_attributes(&remove.path, change).await?;
            Ok(())
        }
    }
}

/// Reads a value from standard input, but at most one byte more than is allowed: the masters then return the right
/// error.
async fn from_stdin() -> Result<Vec<u8>, Failure> {
    let mut value = Vec::new();
    let mut input = tokio::io::stdin().take(ATTRIBUTES_BYTES_MAX as u64 + 1);
    let read = input.read_to_end(&mut value).await;
    read.map_err(|error| Failure::local("read", "standard input", &error))?;
    Ok(value)
}

/// The value may be any bytes, so it is also shown in hexadecimal digits.
fn attribute_json((name, value): &(String, Vec<u8>)) -> impl Serialize {
    object()
        .with("name", name)
        .with("bytes", value.len())
        .with("value_hex", gabion_protocol::keys::hex(value))
        .with("value", std::str::from_utf8(value).ok())
}

fn table(attributes: &[(String, Vec<u8>)]) -> Table {
    Columns::of(attributes)
        .numbers("bytes", |(_, value)| value.len())
        .names("name", |(name, _)| name)
        .table()
}
