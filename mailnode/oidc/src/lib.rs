//! OpenID Connect: discovery, the authorization code flow, and the validation of tokens.
