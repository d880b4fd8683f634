//! The attribute `gabion_simulated_kernel::test`. Rust requires a separate crate for it.

use proc_macro::{Delimiter, Group, TokenStream, TokenTree};

/// Declares a test that runs in virtual time, in a process of its own. An async test gets a single-threaded tokio runtime.
#[proc_macro_attribute]
pub fn test(arguments: TokenStream, function: TokenStream) -> TokenStream {
    assert!(arguments.is_empty(), "this attribute takes no arguments");
    let mut head = Vec::from_iter(function);
    let mut body = TokenStream::from_iter(head.pop());
    if let Some(keyword) = head.iter().position(|token| token.to_string() == "async") {
        let future = TokenStream::from_iter([head.remove(keyword).into(), body]);
        body = call("::gabion_simulated_kernel::block_on", call("Box::pin", future));
    }
    let name = head.iter().skip_while(|token| token.to_string() != "fn").nth(1);
    let name = name.expect("this attribute applies to a function");
    let mut arguments = code(&format!(r#"concat!(module_path!(), "::{name}"), ||"#));
    arguments.extend(body);
    let body = group(Delimiter::Brace, call("::gabion_simulated_kernel::run_test", arguments));
    TokenStream::from_iter([code("#[::core::prelude::v1::test]"), head.into_iter().collect(), body])
}

fn code(text: &str) -> TokenStream {
    text.parse().expect("the text is valid Rust")
}

fn group(delimiter: Delimiter, content: TokenStream) -> TokenStream {
    TokenTree::from(Group::new(delimiter, content)).into()
}

fn call(function: &str, arguments: TokenStream) -> TokenStream {
    TokenStream::from_iter([code(function), group(Delimiter::Parenthesis, arguments)])
}
