//! The HTML of the console. `maud` escapes every text that is put into it.

pub(crate) mod confirm;
pub(crate) mod file;
pub(crate) mod folder;
pub(crate) mod history;
pub(crate) mod links;
mod parts;
mod table;

use gabion_client::FsPath;
use hyper::StatusCode;
use maud::{DOCTYPE, Html, html};

use crate::console::{Console, Method};
use crate::files::Files;
use crate::http::request::Request;
use crate::http::response::{self, Response, url};
use crate::problem::Problem;
use crate::sign_in::people::Person;
use parts::icon;

/// Changes with each release, so that browsers can keep the assets.
const VERSION: &str = env!("CARGO_PKG_VERSION");

pub(crate) fn asset(name: &str) -> Option<Response> {
    let (kind, content) = match name {
        "/console.css" => ("text/css; charset=utf-8", include_str!("../../assets/console.css")),
        "/console.js" => (
            "text/javascript; charset=utf-8",
            include_str!("../../assets/console.js"),
        ),
        "/uploads.js" => (
            "text/javascript; charset=utf-8",
            include_str!("../../assets/uploads.js"),
        ),
        "/logo.svg" => ("image/svg+xml", include_str!("../../assets/logo.svg")),
        _ => return None,
    };
    let mut response = response::bytes(StatusCode::OK, kind, content);
    response::add(&mut response, "cache-control", "max-age=3600");
    Some(response)
}

/// What surrounds the content of a page.
pub(crate) struct Frame<'a> {
    console: &'a Console,
    /// `None` if nobody is signed in, and `Some(None)` for the holder of the console's own key.
    visitor: Option<Option<&'a Person>>,
    route: &'a str,
    path: Option<FsPath>,
    /// The result of the previous action.
    notice: Option<&'static str>,
}

impl<'a> Frame<'a> {
    pub(crate) fn new(console: &'a Console, files: Option<&'a Files>, request: &'a Request) -> Self {
        let notice = request.text("done").and_then(|done| match done {
            "created" => Some("The folder was created."),
            "renamed" => Some("The name was changed."),
            "moved" => Some("The move is complete."),
            "deleted" => Some("Deleted. The history of this folder lists what can still be restored."),
            "restored" => Some("Restored."),
            "shared" => Some("The link is ready. Anyone who has it can download the file."),
            "withdrawn" => Some("The link was withdrawn."),
            _ => None,
        });
        Self {
            console,
            visitor: files.map(Files::person),
            route: request.route().0,
            path: request.path().ok(),
            notice,
        }
    }

    fn around(&self, title: &str, content: &Html) -> Html {
        let current = |is_current: bool| is_current.then_some("page");
        html! {
            (DOCTYPE)
            html lang="en" {
                head {
                    meta charset="utf-8";
                    meta name="viewport" content="width=device-width, initial-scale=1";
                    title { (parts::shown(title)) " · Gabion" }
                    link rel="icon" href="/assets/logo.svg";
                    link rel="stylesheet" href={"/assets/console.css?" (VERSION)};
                    script type="module" src={"/assets/console.js?" (VERSION)} {}
                    script type="module" src={"/assets/uploads.js?" (VERSION)} {}
                }
                body {
                    header.bar {
                        a.skip href="#content" { "Skip to the content" }
                        span.brand { img src="/assets/logo.svg" alt="" width="24" height="24"; span { "Gabion" } }
                        @if let Some(visitor) = self.visitor {
                            nav aria-label="Sections" {
                                a href="/files/" aria-current=[current(self.route != "links")] { "Files" }
                                a href="/links" aria-current=[current(self.route == "links")] { "Links" }
                            }
                            @if let Some(person) = visitor {
                                form.account method="post" action="/sign-out" {
                                    span title={"Groups: " (person.groups.join(", "))} { (parts::name(&person.name)) }
                                    button.quiet { "Sign out" }
                                }
                            }
                        }
                    }
                    main #content {
                        @if let Some(notice) = self.notice { p.notice role="status" { (icon("check")) (notice) } }
                        (content)
                    }
                    @if self.route == "files" { (folder::upload_panel()) }
                }
            }
        }
    }
}

pub(crate) fn problem(frame: &Frame<'_>, problem: &Problem) -> Html {
    let path = frame.path.as_ref().filter(|_| frame.visitor.is_some());
    let parent = path
        .and_then(FsPath::parent_and_name)
        .map_or_else(FsPath::root, |(parent, _)| parent);
    let has_provider = matches!(frame.console.method, Method::Provider(_));
    let sign_in = url("files", &frame.path.clone().unwrap_or_else(FsPath::root)) + "?sign-in";
    let content = html! {
        section.message {
            (icon("alert"))
            h1 { (problem.title()) }
            p { (parts::shown(&problem.message)) }
            @if problem.status == StatusCode::FORBIDDEN && has_provider && (frame.visitor.is_some() || frame.route == "callback") {
                p { "If you need access, ask " (frame.console.contact) "." }
            }
            div.actions {
                @if frame.visitor.is_some() {
                    a.button href=(url("files", &parent)) data-back { "Go back" }
                    @if let Some(path) = path.filter(|_| problem.status == StatusCode::NOT_FOUND && frame.route == "files") {
                        a.button href=(url("history", path)) { "Look in the history" }
                    }
                } @else if has_provider && problem.status == StatusCode::UNAUTHORIZED {
                    a.button.primary href=(sign_in) { "Sign in again" }
                } @else if frame.route == "callback" || problem.status == StatusCode::SERVICE_UNAVAILABLE && frame.route != "s" {
                    a.button href=(sign_in) { "Try again" }
                }
            }
        }
    };
    frame.around(problem.title(), &content)
}

pub(crate) fn signed_out(frame: &Frame<'_>) -> Html {
    let elsewhere = match &frame.console.method {
        Method::Provider(provider) => provider.sign_out_address(),
        Method::Code(_) => None,
    };
    let content = html! {
        section.message {
            (icon("check"))
            h1 { "You are signed out" }
            p { "On a shared computer, also sign out of your organisation's account." }
            div.actions {
                @if let Some(address) = elsewhere { a.button href=(address) { "Sign out there too" } }
                a.button.primary href="/files/?sign-in" { "Sign in again" }
            }
        }
    };
    frame.around("Signed out", &content)
}
