//! `gabion whoami`: shows a key its own name and rights.

use gabion_client::terminal::{Failure, text};
use gabion_protocol::access::DirectoryGrant;
use gabion_protocol::keys::Role;
use serde::Serialize;

use crate::args::admin::access::Whoami;
use crate::context::Context;
use crate::print::print_record;

#[derive(Serialize)]
struct Record<'a> {
    name: &'a str,
    role: Role,
    /// The number of the root key that the key was issued from. It is 0 for a key from another site.
    root: u32,
    grants: &'a [DirectoryGrant],
    /// Whether the grants are the cluster's default, because the key has never been granted a directory.
    default: bool,
}

pub(crate) async fn run(context: &Context, arguments: Whoami) -> Result<(), Failure> {
    let own = context.client.rights().await?;
    let (name, root) = own.identity.name_and_root();
    let record = Record {
        name,
        role: own.identity.role,
        root: if own.identity.is_guest() { 0 } else { root },
        grants: &own.rights.grants,
        default: own.is_default,
    };
    print_record(arguments.printing.output, &record, &|output| {
        output.line(&format!("key     {}", text::printable(name)))?;
        output.line(&format!("role    {}", record.role))?;
        for grant in record.grants {
            let (right, path) = crate::admin::access::key::describe_grant(grant);
            output.line(&format!("{right:<7} {}", text::printable(path.as_str())))?;
        }
        Ok(())
    })?;
    if record.grants.is_empty() && own.identity.is_guest() {
        context.say("this key is from another site, and has no access here; it gets its grants when an operator promotes the mirror");
    } else if record.grants.is_empty() {
        context.say("this key has no access; an operator can grant it a directory with `gabion admin key grant`");
    } else if record.default {
        context.say("this key has never been granted a directory, so the cluster's default applies");
    }
    Ok(())
}
