//! A route: method, path, handler, and who may use it.

use axum::{
    handler::Handler,
    http::Method,
    routing::{self, MethodRouter},
};
use quorumail_crds::supportdesk::Role;

/// Who may use a route.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// Everybody. Forms need a CSRF token and are throttled.
    Public,
    /// Staff with at least this role.
    Staff(Role),
    /// Staff with at least this role at a desk that covers the whole cluster.
    ClusterStaff(Role),
    /// Programs. There is no session and no CSRF token: the handler checks a bearer token.
    Token,
}

impl Access {
    /// The lowest role that is admitted, if the route needs a session.
    pub(crate) fn role(self) -> Option<Role> {
        match self {
            Self::Staff(role) | Self::ClusterStaff(role) => Some(role),
            Self::Public | Self::Token => None,
        }
    }

    pub(crate) fn needs_cluster_scope(self) -> bool {
        matches!(self, Self::ClusterStaff(_))
    }

    pub(crate) fn admits(self, role: Role, cluster_scope: bool) -> bool {
        self.role().is_none_or(|lowest| role >= lowest) && (cluster_scope || !self.needs_cluster_scope())
    }
}

/// Everything about a route except its handler.
#[derive(Clone, Debug)]
pub(crate) struct Rule {
    pub(crate) method: Method,
    pub(crate) path: &'static str,
    pub(crate) access: Access,
    pub(crate) upload: bool,
    /// Whether the request is refused if it belongs to no desk.
    pub(crate) needs_desk: bool,
    /// Whether it is a page for users, in their language. Staff pages are English.
    pub(crate) is_localised: bool,
}

/// A page or a form's target.
pub struct Route {
    pub(crate) rule: Rule,
    pub(crate) handler: MethodRouter,
}

impl Route {
    /// A page. Its handler must not change anything.
    pub fn get<H: Handler<T, ()>, T: 'static>(path: &'static str, access: Access, handler: H) -> Self {
        Self::new(Method::GET, path, access, routing::get(handler))
    }

    /// An action.
    pub fn post<H: Handler<T, ()>, T: 'static>(path: &'static str, access: Access, handler: H) -> Self {
        Self::new(Method::POST, path, access, routing::post(handler))
    }

    /// Raises the limit of the request body to that of forms with attachments.
    #[must_use]
    pub fn upload(mut self) -> Self {
        self.rule.upload = true;
        self
    }

    /// Translates the page into the language of the visitor's browser.
    pub(crate) fn localised(mut self) -> Self {
        self.rule.is_localised = true;
        self
    }

    /// Serves the route even if the request belongs to no desk. The handler cannot extract a `Visitor`.
    pub(crate) fn without_desk(mut self) -> Self {
        self.rule.needs_desk = false;
        self
    }

    fn new(method: Method, path: &'static str, access: Access, handler: MethodRouter) -> Self {
        Self {
            rule: Rule { method, path, access, upload: false, needs_desk: true, is_localised: false },
            handler,
        }
    }
}

pub(crate) fn role_name(role: Role) -> &'static str {
    match role {
        Role::Viewer => "Viewer",
        Role::Agent => "Agent",
        Role::Admin => "Admin",
    }
}
