//! The attribute for the functions of `pg-extension` that PostgreSQL calls.

use proc_macro::{Delimiter, Group, TokenStream, TokenTree};

/// Runs the function's body in `binding::guarded`, which turns a panic into an error of PostgreSQL.
///
/// That error jumps over the function's callers, so they must have no destructors. The function must have no `where` clause.
#[proc_macro_attribute]
pub fn pg_guard(_arguments: TokenStream, function: TokenStream) -> TokenStream {
    let mut signature = Vec::from_iter(function);
    let body = signature.pop().expect("a function has a body");
    let result = signature
        .iter()
        .skip_while(|token| !matches!(token, TokenTree::Ident(word) if word.to_string() == "fn"))
        .skip_while(|token| !matches!(token, TokenTree::Group(group) if group.delimiter() == Delimiter::Parenthesis))
        .skip(1);
    let mut guarded = code("let body = move ||");
    guarded.extend(result.cloned().chain([body]));
    guarded.extend(code("; unsafe { crate::binding::guarded(body) }"));
    signature.push(Group::new(Delimiter::Brace, guarded).into());
    signature.into_iter().collect()
}

fn code(text: &str) -> TokenStream {
    text.parse().expect("the brackets are balanced")
}
