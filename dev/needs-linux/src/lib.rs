//! Reports all tests of a test binary as ignored on systems other than Linux, where they are still compiled.
//!
//! `#[ignore]` has no effect on a module. Instead, these lines in the crate root replace `#[test]` in every module:
//!
//! ```ignore
//! #[cfg(not(target_os = "linux"))]
//! #[macro_use]
//! extern crate varve_needs_linux;
//! ```
//!
//! They do not affect `#[tokio::test]`.
#![forbid(unsafe_code)]

use proc_macro::{Delimiter, TokenStream, TokenTree};

/// Defines an ignored test. One that is already ignored keeps its reason.
#[proc_macro_attribute]
pub fn test(_arguments: TokenStream, function: TokenStream) -> TokenStream {
    let attributes = if function.clone().into_iter().any(is_ignore_attribute) {
        "#[::core::prelude::v1::test]"
    } else {
        r#"#[::core::prelude::v1::test] #[ignore = "needs Linux"]"#
    };
    let mut output: TokenStream = attributes.parse().expect("the attributes are valid");
    output.extend(function);
    output
}

fn is_ignore_attribute(token: TokenTree) -> bool {
    matches!(token, TokenTree::Group(group)
        if group.delimiter() == Delimiter::Bracket && group.stream().to_string().starts_with("ignore"))
}
