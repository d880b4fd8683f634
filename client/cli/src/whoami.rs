//! `gabion whoami`: shows a key its own name and rights.

use gabion_client::terminal::{Failure, text};

use crate::args::admin::access::Whoami;
use crate::context::Context;
use crate::print::object;
use crate::print::print_record;

pub(crate) async fn run(context: &Context, arguments: Whoami) -> Result<(), Failure> {
    let own = context.client.rights().await?;
    let (name, root) = own.identity.name_and_root();
    let (role, grants) = (own.identity.role, &own.rights.grants);
    let record = object()
        .with("name", name)
        .with("role", role)
        .with("root", if own.identity.is_guest() { 0 } else { root })
        .with("grants", grants)
        .with("default", own.is_default);
    print_record(arguments.printing.output, &record, &|output| {
        output.line(&format!("key     {}", text::printable(name)))?;
        output.line(&format!("role    {role}"))?;
        for grant in grants {
            let (right, path) = crate::admin::access::key::describe_grant(grant);
            output.line(&format!("{right:<7} {}", text::printable(path.as_str())))?;
        }
        Ok(())
    })?;
    if grants.is_empty() && own.identity.is_guest() {
        context.say("this key is from another site, and has no access here; it gets its grants when an operator promotes the mirror");
    } else if grants.is_empty() {
        context.say("this key has no access; an operator can grant it a directory with `gabion admin key grant`");
    } else if own.is_default {
        context.say("this key has never been granted a directory, so the cluster's default applies");
    }
    Ok(())
}
