//! Splits an `async fn` into three: its unchanged body, a method that boxes the body's future, and an entry point.

use proc_macro2::{Span, TokenStream};
use quote::{format_ident, quote, quote_spanned};
use syn::{
    Attribute, Error, FnArg, GenericParam, Ident, ImplItemFn, Lifetime, ParenthesizedGenericArguments, Pat,
    ReceiverKind, ReturnType, Signature, TypeFnPtr, TypeReference, Visibility, parse_quote,
    visit_mut::{self, VisitMut},
};

/// The attributes that belong to the entry point. Others belong to the body, and `cfg` to all three methods.
const INTERFACE_ATTRIBUTES: [&str; 3] = ["doc", "deprecated", "must_use"];

pub(crate) struct Method<'a> {
    original: &'a ImplItemFn,
    body_name: Ident,
    boxing_name: Ident,
    /// The original signature, with a plain name in place of each pattern.
    signature: Signature,
    /// The names of the parameters, including `self`.
    arguments: Vec<Ident>,
}

impl<'a> Method<'a> {
    /// `prefix` goes into the names of the private methods.
    pub(crate) fn new(original: &'a ImplItemFn, prefix: &str) -> syn::Result<Self> {
        let mut signature = original.sig.clone();
        let generics = &signature.generics;
        let is_plain = |parameter: &GenericParam| match parameter {
            GenericParam::Lifetime(lifetime) => lifetime.bounds.is_empty(),
            _ => false,
        };
        if signature.asyncness.is_none()
            || generics.where_clause.is_some()
            || !generics.params.iter().all(is_plain)
        {
            return Err(Error::new_spanned(
                signature,
                "expected an `async fn` without type parameters or bounds",
            ));
        }
        let arguments = signature.inputs.iter_mut().enumerate().map(name_parameter).collect();
        // The span of the macro keeps the style lints from these names.
        let name =
            |suffix| format_ident!("__{}{}{}", prefix, signature.ident, suffix, span = Span::call_site());
        Ok(Self { original, body_name: name(""), boxing_name: name("_boxed"), signature, arguments })
    }

    /// The body and the method that boxes it.
    pub(crate) fn private_methods(&self) -> TokenStream {
        let Self { body_name, boxing_name, arguments, .. } = self;
        let mut body = self.original.clone();
        body.attrs.retain(|attribute| !is_interface(attribute));
        body.vis = Visibility::Inherited;
        body.sig.ident = body_name.clone();

        let conditions = self.original.attrs.iter().filter(|attribute| attribute.path().is_ident("cfg"));
        let (lifetimes, inputs) = self.named_lifetimes();
        let future = self.boxed_future();
        // A future that is not `Send` is reported at the method's name.
        let span = self.signature.ident.span();
        let boxing = quote_spanned!(span=> ::std::boxed::Box::pin(Self::#body_name(#(#arguments),*)));
        // The last parameter implies the bounds that `async_trait` states, and implied bounds do not affect the cache.
        quote! {
            #body

            #(#conditions)*
            #[allow(mismatched_lifetime_syntaxes, clippy::type_complexity, clippy::ptr_arg, clippy::boxed_local)]
            fn #boxing_name<#(#lifetimes,)* 'future>(
                #(#inputs,)*
                _: ::core::marker::PhantomData<(&'future Self, #(&'future &#lifetimes ()),*)>,
            ) -> #future {
                #boxing
            }
        }
    }

    /// The entry point with the signature that `async_trait` declares.
    pub(crate) fn trait_method(&self) -> TokenStream {
        let (attributes, name) = (self.entry_attributes(), &self.signature.ident);
        let (lifetimes, inputs) = self.named_lifetimes();
        let (future, call) = (self.boxed_future(), self.boxing_call());
        quote! {
            #(#attributes)*
            #[allow(mismatched_lifetime_syntaxes, clippy::type_complexity)]
            fn #name<#(#lifetimes,)* 'future>(#(#inputs),*) -> #future
            where
                #(#lifetimes: 'future,)*
                Self: 'future,
            {
                #call
            }
        }
    }

    /// The entry point with the original signature.
    pub(crate) fn async_wrapper(&self) -> TokenStream {
        let (attributes, call) = (self.entry_attributes(), self.boxing_call());
        let (visibility, signature) = (&self.original.vis, &self.signature);
        quote! {
            #(#attributes)*
            #visibility #signature {
                ::quorumail_opaque::OpaqueFuture::new(#call).await
            }
        }
    }

    fn entry_attributes(&self) -> impl Iterator<Item = &Attribute> {
        self.original
            .attrs
            .iter()
            .filter(|attribute| is_interface(attribute) || attribute.path().is_ident("cfg"))
    }

    fn boxing_call(&self) -> TokenStream {
        let Self { boxing_name, arguments, .. } = self;
        quote!(Self::#boxing_name(#(#arguments,)* ::core::marker::PhantomData))
    }

    fn boxed_future(&self) -> TokenStream {
        let output = match &self.signature.output {
            ReturnType::Default => quote!(()),
            ReturnType::Type(_, output) => quote!(#output),
        };
        quote! {
            ::core::pin::Pin<::std::boxed::Box<
                dyn ::core::future::Future<Output = #output> + ::core::marker::Send + 'future
            >>
        }
    }

    /// All lifetimes in the order of `async_trait`, and the parameters with those names in place of elided ones.
    fn named_lifetimes(&self) -> (Vec<Lifetime>, Vec<FnArg>) {
        let declared = self.signature.generics.lifetimes().map(|parameter| parameter.lifetime.clone());
        let mut lifetimes = Lifetimes(declared.collect());
        let mut inputs: Vec<_> = self.signature.inputs.iter().cloned().collect();
        inputs.iter_mut().for_each(|input| lifetimes.visit_fn_arg_mut(input));
        (lifetimes.0, inputs)
    }
}

fn is_interface(attribute: &Attribute) -> bool {
    INTERFACE_ATTRIBUTES.iter().any(|name| attribute.path().is_ident(name))
}

/// Reduces the pattern of a parameter to a name, and returns the name.
fn name_parameter((position, parameter): (usize, &mut FnArg)) -> Ident {
    match parameter {
        FnArg::Receiver(receiver) => {
            receiver.mutability = None;
            Ident::new("self", receiver.self_token.span)
        }
        FnArg::Typed(parameter) => {
            let name = match &*parameter.pat {
                Pat::Ident(pattern) => pattern.ident.clone(),
                _ => format_ident!("argument{position}", span = Span::mixed_site()),
            };
            *parameter.pat = parse_quote!(#name);
            name
        }
    }
}

/// Names the elided lifetimes and collects them.
struct Lifetimes(Vec<Lifetime>);

impl VisitMut for Lifetimes {
    fn visit_lifetime_mut(&mut self, lifetime: &mut Lifetime) {
        if lifetime.ident == "_" {
            *lifetime = Lifetime::new(&format!("'life{}", self.0.len()), Span::call_site());
            self.0.push(lifetime.clone());
        }
    }

    fn visit_receiver_kind_mut(&mut self, receiver: &mut ReceiverKind) {
        if let ReceiverKind::Reference(_, lifetime, _) = receiver {
            lifetime.get_or_insert_with(|| parse_quote!('_));
        }
        visit_mut::visit_receiver_kind_mut(self, receiver);
    }

    fn visit_type_reference_mut(&mut self, reference: &mut TypeReference) {
        reference.lifetime.get_or_insert_with(|| parse_quote!('_));
        visit_mut::visit_type_reference_mut(self, reference);
    }

    // The elided lifetimes of `Fn(&T)` and `fn(&T)` are not the method's.
    fn visit_parenthesized_generic_arguments_mut(&mut self, _: &mut ParenthesizedGenericArguments) {}

    fn visit_type_fn_ptr_mut(&mut self, _: &mut TypeFnPtr) {}
}
