//! The attribute macros of `quorumail-opaque`, which re-exports and tests them.

mod method;

use proc_macro::TokenStream;
use quote::quote;
use syn::{
    Error, Ident, ImplItem, ImplItemFn, ItemImpl, Path, TypePath, parse_macro_input, parse_quote,
    visit_mut::{self, VisitMut},
};

use crate::method::Method;

/// Takes the place of `#[async_trait]` on an `impl`. The trait keeps `#[async_trait]`.
///
/// `async_trait` gives each method lifetime bounds, under which the compiler does not reuse its proofs that a type is
/// `Send` (rust-lang/rust#157595). This macro moves the bodies to private inherent methods without such bounds. A call
/// still allocates once.
///
/// The type must belong to the crate, and the methods cannot have type parameters. If a type implements two traits
/// of the same name, write one of them with its path.
#[proc_macro_attribute]
pub fn async_impl(arguments: TokenStream, item: TokenStream) -> TokenStream {
    parse_macro_input!(arguments as syn::parse::Nothing);
    expand_impl(parse_macro_input!(item)).unwrap_or_else(Error::into_compile_error).into()
}

/// Compiles the body of an inherent `async fn` once, instead of in every crate that awaits it.
///
/// The signature does not change. The future is `Send` and `Sync`, and allocates when it is first polled, so use this
/// for large methods that do I/O. The method cannot have type parameters.
#[proc_macro_attribute]
pub fn boxed(arguments: TokenStream, item: TokenStream) -> TokenStream {
    parse_macro_input!(arguments as syn::parse::Nothing);
    expand_method(&parse_macro_input!(item)).unwrap_or_else(Error::into_compile_error).into()
}

fn expand_method(original: &ImplItemFn) -> syn::Result<proc_macro2::TokenStream> {
    let method = Method::new(original, "")?;
    let (wrapper, private) = (method.async_wrapper(), method.private_methods());
    Ok(quote!(#wrapper #private))
}

fn expand_impl(mut block: ItemImpl) -> syn::Result<proc_macro2::TokenStream> {
    let Some((trait_path, _)) = block.trait_.clone() else {
        return Err(Error::new_spanned(&block.self_ty, "expected the implementation of a trait"));
    };
    // Two traits of one type may have methods of the same name.
    let prefix: String =
        trait_path.segments.iter().map(|part| format!("{}_", part.ident).to_lowercase()).collect();
    let names = block.items.iter().filter_map(|item| match item {
        ImplItem::Type(associated) => Some(associated.ident.clone()),
        _ => None,
    });
    let mut associated_types = AssociatedTypes { names: names.collect(), trait_path };

    let mut private = Vec::new();
    for item in &mut block.items {
        if let ImplItem::Fn(original) = item
            && original.sig.asyncness.is_some()
        {
            associated_types.visit_impl_item_fn_mut(original);
            let method = Method::new(original, &prefix)?;
            private.push(method.private_methods());
            *item = ImplItem::Verbatim(method.trait_method());
        }
    }
    let ItemImpl { attrs, generics, self_ty, .. } = &block;
    let where_clause = &generics.where_clause;
    Ok(quote! {
        #block
        #(#attrs)*
        impl #generics #self_ty #where_clause { #(#private)* }
    })
}

/// Rewrites `Self::Name` as `<Self as Trait>::Name`, which an inherent method can resolve.
struct AssociatedTypes {
    names: Vec<Ident>,
    trait_path: Path,
}

impl VisitMut for AssociatedTypes {
    fn visit_type_path_mut(&mut self, ty: &mut TypePath) {
        visit_mut::visit_type_path_mut(self, ty);
        if let [first, name] = ty.path.segments.iter().collect::<Vec<_>>()[..]
            && first.ident == "Self"
            && self.names.contains(&name.ident)
        {
            let trait_path = &self.trait_path;
            *ty = parse_quote!(<Self as #trait_path>::#name);
        }
    }
}
