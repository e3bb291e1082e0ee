//! The MailDomains, Mailboxes and MailingLists of a MailCluster, wherever they are: in its own namespace and in those that it allows.
//!
//! Who has a namespace without a MailCluster means what is in it, and needs no rights anywhere else.

use std::collections::BTreeSet;

use axum::http::{self, header::ACCEPT};
use futures::{StreamExt as _, TryStreamExt as _};
use k8s_openapi::NamespaceResourceScope;
use kube::{
    Api, Client, Resource, ResourceExt as _,
    api::ListParams,
    core::{DeserializeGuard, Request, request},
};
use quorumail_core::default_cluster::may_be_default;
use quorumail_crds::{ClusterRef, MailCluster};
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::value::RawValue;

use crate::{
    Failure,
    connect::{Kubernetes, Target, clusters},
};

/// Namespaces that are read at a time.
const NAMESPACES_AT_ONCE: usize = 16;
/// Objects of one place that are read at a time, where each is read by itself.
const OBJECTS_AT_ONCE: usize = 8;
/// While at most one object in so many may not be well, each of these is read by itself: with more it takes less to read all together.
const ONE_IN: usize = 20;
/// A list as `kubectl get` shows it: a row of printer columns for each object.
const AS_TABLE: &str = "application/json;as=Table;v=v1;g=meta.k8s.io,application/json";
/// In `spec.allowedNamespaces`: every namespace.
const ALL_NAMESPACES: &str = "*";

/// Where members are looked for.
pub(super) struct Realm {
    pub(super) client: Client,
    /// The namespace that is meant.
    pub(super) home: String,
    /// The MailCluster there; without one all that is in the namespace counts.
    pub(super) cluster: Option<String>,
    /// Whether the objects there without a `clusterRef` are that MailCluster's.
    is_default: bool,
    /// Other namespaces.
    tenants: Vec<String>,
}

/// Which members are read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Which {
    /// All.
    All,
    /// All that are not well, and maybe others: thousands that are well cost little.
    Unwell,
}

/// Objects of one kind.
pub(super) struct ListedObjects<K> {
    pub(super) objects: Vec<K>,
    /// Those that are there and cannot be read, and why.
    pub(super) unreadable: Vec<String>,
    /// Namespaces that this user may not read.
    pub(super) left_out: Vec<String>,
}

impl<K> ListedObjects<K> {
    /// Tells on standard error what is not among the objects.
    pub(super) fn warn(&self) {
        for unreadable in &self.unreadable {
            eprintln!("skipped unreadable object: {unreadable}");
        }
        if !self.left_out.is_empty() {
            eprintln!("skipped, no permission to read: resources in {}", self.left_out.join(", "));
        }
    }
}

impl Target {
    /// Where members are looked for. Who may not read MailClusters has a namespace without one.
    pub(super) async fn realm(&self) -> Result<Realm, Failure> {
        let (client, namespace) = self.api_server().await?;
        if self.cluster.is_none() {
            let is_without = match clusters(&client, &namespace).await {
                Ok(names) => names.is_empty(),
                Err(error) if is_forbidden(&error) => true,
                Err(error) => return Err(error.into()),
            };
            if is_without {
                return Ok(Realm {
                    client,
                    home: namespace,
                    cluster: None,
                    is_default: true,
                    tenants: Vec::new(),
                });
            }
        }
        let kubernetes = self.kubernetes().await?;
        let api: Api<DeserializeGuard<MailCluster>> = Api::namespaced(client, &kubernetes.namespace);
        Ok(Realm::of(&kubernetes, api.get(&kubernetes.cluster).await?.0.ok().as_ref()))
    }
}

impl Realm {
    /// Of a MailCluster; of one that cannot be read its own namespace is all that is known.
    pub(super) fn of(kubernetes: &Kubernetes, cluster: Option<&MailCluster>) -> Self {
        let mut tenants = cluster.map(|cluster| cluster.spec.allowed_namespaces.clone()).unwrap_or_default();
        tenants.retain(|tenant| *tenant != kubernetes.namespace);
        Self {
            client: kubernetes.client.clone(),
            home: kubernetes.namespace.clone(),
            cluster: Some(kubernetes.cluster.clone()),
            is_default: cluster.is_none_or(may_be_default),
            tenants,
        }
    }

    /// The members of a kind, by namespace and name.
    pub(super) async fn members<K>(
        &self,
        which: Which,
        reference: impl Fn(&K) -> Option<&ClusterRef>,
    ) -> Result<ListedObjects<K>, Failure>
    where
        K: Resource<DynamicType = (), Scope = NamespaceResourceScope> + DeserializeOwned + Send + 'static,
    {
        // What is at home is in every namespace too: who may read all of them reads nothing twice.
        let everywhere = self.tenants == [ALL_NAMESPACES];
        let places = std::iter::once(&self.home).chain(&self.tenants).skip(usize::from(everywhere));
        let list = async |place| Ok::<_, Failure>((place, self.list::<K>(place, which).await?));
        let lists = futures::stream::iter(places.map(String::as_str)).map(list).buffered(NAMESPACES_AT_ONCE);
        let mut lists: Vec<_> = lists.try_collect().await?;
        if everywhere && lists.iter().all(|(_, objects)| objects.is_none()) {
            lists.insert(0, (self.home.as_str(), self.list::<K>(&self.home, which).await?));
        }
        let mut found = ListedObjects { objects: Vec::new(), unreadable: Vec::new(), left_out: Vec::new() };
        for (place, objects) in lists {
            let Some(objects) = objects else {
                let name = if place == ALL_NAMESPACES { "other namespaces" } else { place };
                found.left_out.push(name.to_owned());
                continue;
            };
            for object in objects {
                let own = object.namespace().unwrap_or_default();
                let name = self.name_of(&object);
                match object.0 {
                    Ok(object) if self.means(&own, reference(&object)) => found.objects.push(object),
                    Ok(_) => {}
                    Err(invalid) => {
                        found.unreadable.push(format!("{} {name}: {}", K::kind(&()), invalid.error));
                    }
                }
            }
        }
        found.objects.sort_by_cached_key(|object| {
            (object.namespace() != Some(self.home.clone()), self.name_of(object))
        });
        Ok(found)
    }

    /// The objects of a kind in one place; none where this user may not read them.
    async fn list<K>(&self, place: &str, which: Which) -> Result<Option<Vec<DeserializeGuard<K>>>, Failure>
    where
        K: Resource<DynamicType = ()> + DeserializeOwned + Send + 'static,
    {
        let path = K::url_path(&(), (place != ALL_NAMESPACES).then_some(place));
        let mut wanted = vec![ListParams::default()];
        if which == Which::Unwell {
            let Some(text) = self.ask(table_of(&path)).await? else { return Ok(None) };
            if let Some(names) = aside(move || unwell(&text)).await {
                // From the memory of the API server: an older one would otherwise go through its whole store for a name in every
                // namespace. Names are asked for by `list`, so that no other right is needed.
                let named = ListParams::default().match_any();
                let named = |name: String| named.clone().fields(&format!("metadata.name={name}"));
                wanted = names.into_iter().map(named).collect();
            }
        }
        let lists = wanted.into_iter().map(|wanted| self.objects::<K>(&path, wanted));
        let lists: Vec<_> = futures::stream::iter(lists).buffered(OBJECTS_AT_ONCE).try_collect().await?;
        let lists: Option<Vec<_>> = lists.into_iter().collect();
        Ok(lists.map(|lists| lists.into_iter().flatten().collect()))
    }

    /// Those that are wanted of the objects under a path; none where this user may not read them.
    async fn objects<K>(
        &self,
        path: &str,
        wanted: ListParams,
    ) -> Result<Option<Vec<DeserializeGuard<K>>>, Failure>
    where
        K: Resource<DynamicType = ()> + DeserializeOwned + Send + 'static,
    {
        let Some(text) = self.ask(Request::new(path).list(&wanted)).await? else { return Ok(None) };
        let objects = aside(move || read::<K>(&text)).await;
        Ok(Some(objects.map_err(kube::Error::SerdeError)?))
    }

    /// What the API server answers; none where this user may not ask.
    async fn ask(
        &self,
        request: Result<http::Request<Vec<u8>>, request::Error>,
    ) -> Result<Option<String>, Failure> {
        match self.client.request_text(request.map_err(kube::Error::BuildRequest)?).await {
            Ok(text) => Ok(Some(text)),
            Err(error) if is_forbidden(&error) => Ok(None),
            Err(error) => Err(error.into()),
        }
    }

    /// Its name, with its namespace where that is another than the one that is meant.
    pub(super) fn name_of<K: Resource>(&self, object: &K) -> String {
        match object.namespace() {
            Some(own) if own != self.home => format!("{own}/{}", object.name_any()),
            _ => object.name_any(),
        }
    }

    fn means(&self, own: &str, named: Option<&ClusterRef>) -> bool {
        let Some(cluster) = &self.cluster else { return true };
        named.map_or(self.is_default && own == self.home, |named| named.means(own, &self.home, cluster))
    }
}

/// Thousands of objects take a while, in which others wait for answers of mailnodes.
async fn aside<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    match tokio::task::spawn_blocking(work).await {
        Ok(done) => done,
        Err(error) => std::panic::resume_unwind(error.into_panic()),
    }
}

/// Asks for the table of the objects under a path, without the objects: a tenth as much.
fn table_of(path: &str) -> Result<http::Request<Vec<u8>>, request::Error> {
    let request = http::Request::get(format!("{path}?includeObject=None")).header(ACCEPT, AS_TABLE);
    request.body(Vec::new()).map_err(request::Error::BuildRequest)
}

/// A list as a table.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Table<'a> {
    column_definitions: Vec<Column>,
    #[serde(borrow)]
    rows: Vec<Row<'a>>,
}

#[derive(Deserialize)]
struct Column {
    name: String,
}

/// An object: a cell for each column, as it is written.
#[derive(Deserialize)]
struct Row<'a> {
    #[serde(borrow)]
    cells: Vec<&'a RawValue>,
}

/// Names of the objects in a table that may not be well: that say so, or that the operator has not answered as they are now, as it never
/// does when it cannot read them. None when these are not few, or when the table does not tell, as that of an older definition.
fn unwell(text: &str) -> Option<BTreeSet<String>> {
    let table: Table<'_> = serde_json::from_str(text).ok()?;
    let column = |name: &str| table.column_definitions.iter().position(|column| column.name == name);
    let (name, ready) = (column("Name")?, column("Ready")?);
    let (generation, observed) = (column("Generation")?, column("Observed")?);
    // Not every kind can be.
    let degraded = column("Degraded");
    let mut names = BTreeSet::new();
    for row in &table.rows {
        let cell = |at: usize| row.cells.get(at).map(|cell| cell.get());
        let is_well = cell(ready) != Some(r#""False""#)
            && degraded.and_then(cell) != Some(r#""True""#)
            && cell(generation) == cell(observed);
        if !is_well {
            names.insert(serde_json::from_str(cell(name)?).ok()?);
        }
    }
    (names.len() * ONE_IN <= table.rows.len()).then_some(names)
}

/// A list, as the API server gives it.
#[derive(Deserialize)]
struct Listed<'a> {
    #[serde(borrow)]
    items: Vec<&'a RawValue>,
}

/// Reads a list. The guard that tells why an object cannot be read copies all of it twice first, which takes several times as long as
/// reading it. With thousands of mailboxes somebody waits for that: only those that cannot be read go there.
fn read<K: Resource + DeserializeOwned>(text: &str) -> Result<Vec<DeserializeGuard<K>>, serde_json::Error> {
    let listed: Listed<'_> = serde_json::from_str(text)?;
    let object = |text: &RawValue| match serde_json::from_str::<K>(text.get()) {
        Ok(object) => Ok(DeserializeGuard(Ok(object))),
        Err(_) => serde_json::from_str(text.get()),
    };
    listed.items.into_iter().map(object).collect()
}

/// Whether the user may not do it, though others may.
pub(super) fn is_forbidden(error: &kube::Error) -> bool {
    matches!(error, kube::Error::Api(status) if status.code == 403)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use axum::{
        Json, Router,
        extract::State,
        http::{HeaderMap, StatusCode, Uri},
    };
    use quorumail_crds::{MailDomain, Mailbox};
    use serde_json::{Value, json};

    use super::*;

    /// Answers lists by path, as tables where that is asked, and forbids all others.
    async fn list(
        State(lists): State<BTreeMap<&'static str, Value>>,
        uri: Uri,
        headers: HeaderMap,
    ) -> (StatusCode, Json<Value>) {
        let Some(items) = lists.get(uri.path()).and_then(Value::as_array) else {
            let why = json!({"status": "Failure", "message": "no", "reason": "Forbidden", "code": 403});
            return (StatusCode::FORBIDDEN, Json(why));
        };
        if headers.get(ACCEPT).is_some_and(|accepted| accepted == AS_TABLE) {
            return (StatusCode::OK, Json(table(uri.path(), items)));
        }
        let selector = uri.query().and_then(|query| query.split_once("fieldSelector=metadata.name%3D"));
        let wanted = selector.and_then(|(_, rest)| rest.split('&').next());
        let is_wanted = |item: &&Value| wanted.is_none_or(|wanted| item["metadata"]["name"] == wanted);
        let items: Vec<_> = items.iter().filter(is_wanted).collect();
        (StatusCode::OK, Json(json!({"apiVersion": "v1", "kind": "List", "metadata": {}, "items": items})))
    }

    /// With the printer columns of the definition that is checked in.
    fn table(path: &str, items: &[Value]) -> Value {
        let mut definitions = quorumail_crds::definitions().into_iter();
        let definition = definitions.find(|one| path.ends_with(&one.spec.names.plural)).unwrap();
        let columns = definition.spec.versions[0].additional_printer_columns.clone().unwrap_or_default();
        let names = std::iter::once("Name").chain(columns.iter().map(|column| column.name.as_str()));
        let names: Vec<_> = names.map(|name| json!({"name": name})).collect();
        let row = |item: &Value| {
            let cells = columns.iter().map(|column| cell(item, &column.json_path));
            let cells: Vec<_> = std::iter::once(cell(item, ".metadata.name")).chain(cells).collect();
            json!({"cells": cells, "object": null})
        };
        let rows: Vec<_> = items.iter().map(row).collect();
        json!({"kind": "Table", "metadata": {}, "columnDefinitions": names, "rows": rows})
    }

    /// What a printer column shows of an object.
    fn cell(object: &Value, path: &str) -> Value {
        let at = |path: &str| object.pointer(&path.replace('.', "/")).cloned().unwrap_or_default();
        let Some((all, rest)) = path.split_once("[?(@.type=='") else { return at(path) };
        let (kind, field) = rest.split_once("')].").unwrap();
        let all = at(all);
        let found = all.as_array().into_iter().flatten().find(|one| one["type"] == kind);
        found.map_or(Value::Null, |one| one[field].clone())
    }

    async fn api_server(lists: BTreeMap<&'static str, Value>) -> Client {
        quorumail_listener::tls::install_provider();
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let router = Router::new().fallback(list).with_state(lists);
        tokio::spawn(async move { axum::serve(listener, router).await });
        Client::try_from(kube::Config::new(url.parse().unwrap())).unwrap()
    }

    fn domain(namespace: &str, name: &str, spec: Value) -> Value {
        json!({"apiVersion": "quorumail.io/v1alpha1", "kind": "MailDomain",
            "metadata": {"name": name, "namespace": namespace}, "spec": spec})
    }

    async fn found(realm: &Realm) -> (Vec<String>, Vec<String>, Vec<String>) {
        let found =
            realm.members(Which::All, |domain: &MailDomain| domain.spec.cluster_ref.as_ref()).await.unwrap();
        (found.objects.iter().map(|domain| realm.name_of(domain)).collect(), found.unreadable, found.left_out)
    }

    #[tokio::test]
    async fn members_are_found_in_every_namespace_that_the_cluster_allows() {
        let ours = json!({"name": "mail", "namespace": "mail"});
        let of_a = json!([
            domain("a", "site", json!({"domain": "a.example", "clusterRef": ours})),
            domain("a", "own", json!({"domain": "own.example"})),
        ]);
        let at_home = json!([
            domain("mail", "home", json!({"domain": "home.example"})),
            domain("mail", "other", json!({"domain": "other.example", "clusterRef": {"name": "other"}})),
            domain("mail", "of-tomorrow", json!({"domain": 7})),
        ]);
        let client = api_server(BTreeMap::from([
            ("/apis/quorumail.io/v1alpha1/namespaces/mail/maildomains", at_home.clone()),
            ("/apis/quorumail.io/v1alpha1/namespaces/a/maildomains", of_a.clone()),
        ]))
        .await;
        let realm = |cluster: Option<&str>, home: &str, tenants: &[&str]| Realm {
            client: client.clone(),
            home: home.to_owned(),
            cluster: cluster.map(str::to_owned),
            is_default: true,
            tenants: tenants.iter().map(|tenant| (*tenant).to_owned()).collect(),
        };
        let (names, unreadable, left_out) = found(&realm(Some("mail"), "mail", &["a", "b"])).await;
        assert_eq!(names, ["home", "a/site"]);
        assert!(
            unreadable.len() == 1 && unreadable[0].starts_with("MailDomain of-tomorrow: "),
            "{unreadable:?}"
        );
        assert_eq!(left_out, ["b"], "this user may not read it");
        assert_eq!(found(&realm(None, "a", &[])).await.0, ["own", "site"], "a tenant's own namespace");
        assert_eq!(found(&realm(Some("mail"), "mail", &["*"])).await.2, ["other namespaces"]);
    }

    /// Changed once since it was made; which of the two generations the operator answered, -1 for none, and how.
    fn mailbox(namespace: &str, name: &str, address: Value, answered: i64, condition: [&str; 2]) -> Value {
        let [kind, status] = condition;
        json!({"apiVersion": "quorumail.io/v1alpha1", "kind": "Mailbox",
            "metadata": {"name": name, "namespace": namespace, "generation": 2},
            "spec": {"address": address, "clusterRef": {"name": "mail", "namespace": "mail"}},
            "status": {"observedGeneration": answered, "conditions": [{"type": kind, "status": status,
                "reason": "Told", "message": "told", "lastTransitionTime": "2026-01-01T00:00:00Z"}]}})
    }

    async fn unwell_mailboxes(realm: &Realm) -> (Vec<String>, Vec<String>) {
        let found = realm
            .members(Which::Unwell, |mailbox: &Mailbox| mailbox.spec.cluster_ref.as_ref())
            .await
            .unwrap();
        (found.objects.iter().map(|mailbox| realm.name_of(mailbox)).collect(), found.unreadable)
    }

    #[tokio::test]
    async fn of_many_mailboxes_only_those_are_read_that_may_not_be_well() {
        let address = || json!("a@example.org");
        let well = |number: usize| mailbox("mail", &format!("m-{number}"), address(), 2, ["Ready", "True"]);
        let unwell = [
            mailbox("mail", "refused", address(), 2, ["Ready", "False"]),
            mailbox("mail", "forwards", address(), 2, ["Degraded", "True"]),
            mailbox("mail", "spoiled", json!(7), 1, ["Ready", "True"]),
            mailbox("a", "changed", address(), 1, ["Ready", "True"]),
            mailbox("a", "new", address(), -1, ["NearQuota", "False"]),
        ];
        let among = async |count: usize| {
            let all: Vec<_> = (0..count).map(well).chain(unwell.clone()).collect();
            let path = "/apis/quorumail.io/v1alpha1/mailboxes";
            let client = api_server(BTreeMap::from([(path, Value::from(all))])).await;
            let (home, cluster) = ("mail".to_owned(), Some("mail".to_owned()));
            unwell_mailboxes(&Realm {
                client,
                home,
                cluster,
                is_default: true,
                tenants: vec![ALL_NAMESPACES.to_owned()],
            })
            .await
        };
        let (names, unreadable) = among(unwell.len() * ONE_IN).await;
        assert_eq!(names, ["forwards", "refused", "a/changed", "a/new"]);
        assert!(unreadable.len() == 1 && unreadable[0].starts_with("Mailbox spoiled: "), "{unreadable:?}");
        let (names, unreadable) = among(unwell.len()).await;
        assert_eq!((names.len(), unreadable.len()), (9, 1), "all are read where many are not well");
    }

    #[test]
    fn a_table_that_does_not_tell_who_is_well_is_not_believed() {
        let table = |columns: &[&str]| {
            let columns: Vec<_> = columns.iter().map(|name| json!({"name": name})).collect();
            json!({"columnDefinitions": columns, "rows": []}).to_string()
        };
        assert_eq!(unwell(&table(&["Name", "Ready", "Generation", "Observed"])), Some(BTreeSet::new()));
        assert_eq!(unwell(&table(&["Name", "Ready", "Message"])), None, "an older definition");
        assert_eq!(unwell(r#"{"kind": "MailboxList", "items": []}"#), None, "no table");
    }
}
