//! The arguments and results of the standard methods (RFC 8620 5).
//!
//! A method with further arguments embeds one of these types with `#[serde(flatten)]`. Unknown arguments are ignored.

use std::collections::{BTreeMap, HashSet};

use serde::{Deserialize, Deserializer, Serialize, de::DeserializeOwned};
use serde_json::{Map, Value, json};

use crate::{
    error::{MethodError, SetError},
    limits::{
        MAX_COMPARATORS, MAX_FILTER_DEPTH, MAX_FILTER_TERMS, MAX_OBJECTS_IN_GET, MAX_OBJECTS_IN_SET,
        MAX_RESULTS,
    },
};

/// A JSON object.
pub(crate) type Object = Map<String, Value>;
/// The arguments of a method's response, or its error.
pub(crate) type MethodResult = Result<Value, MethodError>;

/// The arguments of a method call, with result references resolved.
#[derive(Debug, Clone)]
pub(crate) struct Args(pub(crate) Object);

impl Args {
    pub(crate) fn parse<T: DeserializeOwned>(self) -> Result<T, MethodError> {
        serde_json::from_value(Value::Object(self.0))
            .map_err(|error| MethodError::invalid_arguments(error.to_string()))
    }
}

/// For `#[serde(default, deserialize_with = "or_default")]`: `null` means the same as an absent value.
pub(crate) fn or_default<'de, D, T>(deserializer: D) -> Result<T, D::Error>
where
    D: Deserializer<'de>,
    T: Deserialize<'de> + Default,
{
    Ok(Option::<T>::deserialize(deserializer)?.unwrap_or_default())
}

/// A state string that changes with `value`.
pub(crate) fn state_of(value: &impl Serialize) -> String {
    blake3::hash(&serde_json::to_vec(value).unwrap_or_default()).to_hex()[..16].to_owned()
}

/// RFC 8620 5.1.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct GetArgs {
    pub(crate) account_id: String,
    /// `None`: all objects. Use [`GetArgs::ids`].
    pub(crate) ids: Option<Vec<String>>,
    pub(crate) properties: Option<Vec<String>>,
}

impl GetArgs {
    /// The ids without duplicates, with creation ids resolved. Checks `maxObjectsInGet`.
    pub(crate) fn ids(&self, call: &crate::call::Call<'_>) -> Result<Option<Vec<String>>, MethodError> {
        let Some(ids) = &self.ids else { return Ok(None) };
        if ids.len() > MAX_OBJECTS_IN_GET {
            return Err(MethodError::too_large(format!("maxObjectsInGet is {MAX_OBJECTS_IN_GET}")));
        }
        let mut seen = HashSet::new();
        Ok(Some(ids.iter().map(|id| call.resolve(id)).filter(|id| seen.insert(id.clone())).collect()))
    }

    /// The whole response, for a type with few objects: picks the requested ids and properties from `all`. Each object
    /// has an `id`; `known` are the type's properties.
    pub(crate) fn select(
        &self,
        call: &crate::call::Call<'_>,
        state: &str,
        known: &[&str],
        all: Vec<Value>,
    ) -> MethodResult {
        if let Some(unknown) = self.properties.iter().flatten().find(|name| !known.contains(&name.as_str())) {
            return Err(MethodError::invalid_arguments(format!("unknown property {unknown:?}")));
        }
        let (mut list, mut not_found) = (all, Vec::new());
        if let Some(ids) = self.ids(call)? {
            let id_of = |object: &Value| object["id"].as_str().unwrap_or_default().to_owned();
            let mut by_id: BTreeMap<String, Value> =
                list.drain(..).map(|object| (id_of(&object), object)).collect();
            for id in ids {
                match by_id.remove(&id) {
                    Some(object) => list.push(object),
                    None => not_found.push(id),
                }
            }
        }
        for object in list.iter_mut().filter_map(Value::as_object_mut) {
            object.retain(|name, _| self.wants(name));
        }
        Ok(self.response(state, list, not_found))
    }

    /// Whether a property is requested, if all are by default.
    pub(crate) fn wants(&self, property: &str) -> bool {
        property == "id"
            || self.properties.as_ref().is_none_or(|names| names.iter().any(|name| name == property))
    }

    pub(crate) fn response(&self, state: &str, list: Vec<Value>, not_found: Vec<String>) -> Value {
        let mut response = json!({"accountId": self.account_id, "state": state, "notFound": not_found});
        response["list"] = Value::Array(list);
        response
    }
}

/// RFC 8620 5.2.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct ChangesArgs {
    pub(crate) account_id: String,
    pub(crate) since_state: String,
    max_changes: Option<u64>,
}

/// The result of a `/changes`.
#[derive(Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Changes {
    pub(crate) new_state: String,
    pub(crate) has_more_changes: bool,
    pub(crate) created: Vec<String>,
    pub(crate) updated: Vec<String>,
    pub(crate) destroyed: Vec<String>,
}

impl ChangesArgs {
    /// The most ids to return: 1 to [`MAX_RESULTS`].
    pub(crate) fn max_changes(&self) -> Result<usize, MethodError> {
        match self.max_changes {
            Some(0) => Err(MethodError::invalid_arguments("maxChanges must be greater than 0")),
            // Clients pass the ids to a /get by reference.
            None => Ok(MAX_OBJECTS_IN_GET),
            wanted => Ok(capped(wanted)),
        }
    }

    pub(crate) fn response(&self, changes: &Changes) -> Value {
        let mut response = json!(changes);
        response["accountId"] = self.account_id.as_str().into();
        response["oldState"] = self.since_state.as_str().into();
        response
    }

    /// The whole response, for a type that keeps no history: no changes, or `cannotCalculateChanges`.
    pub(crate) fn without_history(&self, state: &str) -> MethodResult {
        self.max_changes()?;
        if self.since_state != state {
            return Err(MethodError::cannot_calculate_changes());
        }
        Ok(self.response(&Changes { new_state: state.to_owned(), ..Changes::default() }))
    }
}

fn capped(wanted: Option<u64>) -> usize {
    wanted
        .and_then(|wanted| usize::try_from(wanted).ok())
        .map_or(MAX_RESULTS, |wanted| wanted.min(MAX_RESULTS))
}

/// RFC 8620 5.3. The keys of `update` and the ids of `destroy` may be creation ids: see `Call::resolve`.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct SetArgs {
    pub(crate) account_id: String,
    pub(crate) if_in_state: Option<String>,
    #[serde(default, deserialize_with = "or_default")]
    pub(crate) create: BTreeMap<String, Object>,
    #[serde(default, deserialize_with = "or_default")]
    pub(crate) update: BTreeMap<String, Object>,
    #[serde(default, deserialize_with = "or_default")]
    pub(crate) destroy: Vec<String>,
}

impl SetArgs {
    /// Checks `maxObjectsInSet` and `ifInState`, and starts the response.
    pub(crate) fn begin(&self, state: &str) -> Result<SetResponse, MethodError> {
        let objects = self.create.len() + self.update.len() + self.destroy.len();
        SetResponse::begin(&self.account_id, objects, self.if_in_state.as_deref(), state)
    }
}

/// Collects the outcomes of a `/set`, `/copy` or `/import`. The request's creation ids are taken from the finished
/// response; a method that resolves its own creation ids also calls `Call::created`.
#[derive(Debug, Default)]
pub(crate) struct SetResponse {
    account_id: String,
    old_state: String,
    pub(crate) created: Object,
    pub(crate) updated: Object,
    pub(crate) destroyed: Vec<String>,
    pub(crate) not_created: BTreeMap<String, SetError>,
    pub(crate) not_updated: BTreeMap<String, SetError>,
    pub(crate) not_destroyed: BTreeMap<String, SetError>,
}

impl SetResponse {
    /// Checks the number of `objects` against `maxObjectsInSet`, and `if_in_state` against `state`.
    pub(crate) fn begin(
        account_id: &str,
        objects: usize,
        if_in_state: Option<&str>,
        state: &str,
    ) -> Result<Self, MethodError> {
        if objects > MAX_OBJECTS_IN_SET {
            return Err(MethodError::too_large(format!("maxObjectsInSet is {MAX_OBJECTS_IN_SET}")));
        }
        if if_in_state.is_some_and(|expected| expected != state) {
            return Err(MethodError::new("stateMismatch"));
        }
        Ok(Self { account_id: account_id.to_owned(), old_state: state.to_owned(), ..Self::default() })
    }

    /// `Ok` holds the `id` and the other properties that the server has set.
    pub(crate) fn create(&mut self, creation_id: &str, outcome: Result<Value, SetError>) {
        match outcome {
            Ok(object) => drop(self.created.insert(creation_id.to_owned(), object)),
            Err(error) => drop(self.not_created.insert(creation_id.to_owned(), error)),
        }
    }

    pub(crate) fn update(&mut self, id: &str, outcome: Result<(), SetError>) {
        match outcome {
            Ok(()) => drop(self.updated.insert(id.to_owned(), Value::Null)),
            Err(error) => drop(self.not_updated.insert(id.to_owned(), error)),
        }
    }

    pub(crate) fn destroy(&mut self, id: &str, outcome: Result<(), SetError>) {
        match outcome {
            Ok(()) => self.destroyed.push(id.to_owned()),
            Err(error) => drop(self.not_destroyed.insert(id.to_owned(), error)),
        }
    }

    /// The response. If the new state could not be read, pass `None`: the client then gets the old one, from which
    /// `/changes` still leads to the present.
    pub(crate) fn finish(self, new_state: Option<&str>) -> Value {
        let or_null = |is_empty: bool, value: Value| if is_empty { Value::Null } else { value };
        json!({
            "accountId": self.account_id,
            "oldState": self.old_state,
            "newState": new_state.unwrap_or(&self.old_state),
            "created": or_null(self.created.is_empty(), json!(self.created)),
            "updated": or_null(self.updated.is_empty(), json!(self.updated)),
            "destroyed": or_null(self.destroyed.is_empty(), json!(self.destroyed)),
            "notCreated": or_null(self.not_created.is_empty(), json!(self.not_created)),
            "notUpdated": or_null(self.not_updated.is_empty(), json!(self.not_updated)),
            "notDestroyed": or_null(self.not_destroyed.is_empty(), json!(self.not_destroyed)),
        })
    }
}

/// A filter of RFC 8620 5.5, with conditions of type `C`. Its depth and size are bounded.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Filter<C> {
    And(Vec<Self>),
    Or(Vec<Self>),
    /// None of them matches.
    Not(Vec<Self>),
    Condition(C),
}

impl<C> Filter<C> {
    /// Reads a `filter` argument; `null` matches everything. `condition` reads one FilterCondition.
    pub(crate) fn parse(
        value: &Value,
        condition: &mut impl FnMut(&Object) -> Result<C, MethodError>,
    ) -> Result<Self, MethodError> {
        if value.is_null() {
            return Ok(Self::And(Vec::new()));
        }
        Self::parse_term(value, condition, 0, &mut 0)
    }

    fn parse_term(
        value: &Value,
        condition: &mut impl FnMut(&Object) -> Result<C, MethodError>,
        depth: usize,
        terms: &mut usize,
    ) -> Result<Self, MethodError> {
        *terms += 1;
        if depth > MAX_FILTER_DEPTH || *terms > MAX_FILTER_TERMS {
            let text = format!("a filter has at most {MAX_FILTER_TERMS} terms in {MAX_FILTER_DEPTH} levels");
            return Err(MethodError::new("unsupportedFilter").describe(text));
        }
        let object =
            value.as_object().ok_or_else(|| MethodError::invalid_arguments("a filter is an object"))?;
        let Some(operator) = object.get("operator") else { return condition(object).map(Self::Condition) };
        let Some(Value::Array(conditions)) = object.get("conditions") else {
            return Err(MethodError::invalid_arguments("a filter operator needs an array of conditions"));
        };
        let mut parsed = Vec::new();
        for term in conditions {
            parsed.push(Self::parse_term(term, condition, depth + 1, terms)?);
        }
        match operator.as_str() {
            Some("AND") => Ok(Self::And(parsed)),
            Some("OR") => Ok(Self::Or(parsed)),
            Some("NOT") => Ok(Self::Not(parsed)),
            _ => Err(MethodError::invalid_arguments("a filter's operator is AND, OR or NOT")),
        }
    }

    /// Evaluates the filter, given the outcome of each condition.
    pub(crate) fn matches(&self, test: &impl Fn(&C) -> bool) -> bool {
        match self {
            Self::And(terms) => terms.iter().all(|term| term.matches(test)),
            Self::Or(terms) => terms.iter().any(|term| term.matches(test)),
            Self::Not(terms) => !terms.iter().any(|term| term.matches(test)),
            Self::Condition(condition) => test(condition),
        }
    }
}

/// One key of a sort. RFC 8620 5.5.
#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Comparator {
    pub(crate) property: String,
    #[serde(default = "ascending")]
    pub(crate) is_ascending: bool,
    pub(crate) collation: Option<String>,
    /// RFC 8621 4.4.2.
    pub(crate) keyword: Option<String>,
}

fn ascending() -> bool {
    true
}

/// The only collation (RFC 5051).
pub(crate) const COLLATION: &str = "i;unicode-casemap";

/// Refuses too many comparators, unknown collations, and properties that are not `supported`.
pub(crate) fn check_sort(sort: &[Comparator], supported: &[&str]) -> Result<(), MethodError> {
    let is_supported = |comparator: &Comparator| {
        supported.contains(&comparator.property.as_str())
            && comparator.collation.as_deref().is_none_or(|name| name == COLLATION)
    };
    if sort.len() <= MAX_COMPARATORS && sort.iter().all(is_supported) {
        return Ok(());
    }
    Err(MethodError::new("unsupportedSort").describe(format!("the sort keys are {}", supported.join(", "))))
}

/// RFC 8620 5.5.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct QueryArgs {
    pub(crate) account_id: String,
    /// For [`Filter::parse`].
    #[serde(default)]
    pub(crate) filter: Value,
    #[serde(default, deserialize_with = "or_default")]
    pub(crate) sort: Vec<Comparator>,
    #[serde(default, deserialize_with = "or_default")]
    pub(crate) position: i64,
    pub(crate) anchor: Option<String>,
    #[serde(default, deserialize_with = "or_default")]
    pub(crate) anchor_offset: i64,
    limit: Option<u64>,
    #[serde(default, deserialize_with = "or_default")]
    pub(crate) calculate_total: bool,
}

impl QueryArgs {
    /// The most ids to return: up to [`MAX_RESULTS`].
    pub(crate) fn limit(&self) -> usize {
        capped(self.limit)
    }

    /// The response with one page of results. `total` is returned if it was requested.
    pub(crate) fn response(
        &self,
        state: &str,
        can_calculate_changes: bool,
        position: usize,
        ids: &[String],
        total: usize,
    ) -> Value {
        let mut response = json!({
            "accountId": self.account_id,
            "queryState": state,
            "canCalculateChanges": can_calculate_changes,
            "position": position,
            "ids": ids,
        });
        if self.calculate_total {
            response["total"] = total.into();
        }
        if self.limit != Some(self.limit() as u64) {
            response["limit"] = self.limit().into();
        }
        response
    }

    /// The response with the requested page of `all` results.
    pub(crate) fn page(&self, state: &str, can_calculate_changes: bool, all: &[String]) -> MethodResult {
        let start = match &self.anchor {
            Some(anchor) => {
                let index = all.iter().position(|id| id == anchor);
                (index.ok_or(MethodError::new("anchorNotFound"))? as i64).saturating_add(self.anchor_offset)
            }
            None if self.position < 0 => all.len() as i64 + self.position,
            None => self.position,
        };
        let start = usize::try_from(start).unwrap_or(0).min(all.len());
        let end = all.len().min(start + self.limit());
        Ok(self.response(state, can_calculate_changes, start, &all[start..end], all.len()))
    }
}

/// RFC 8620 5.6. `upToId` only permits an optimisation, and is ignored.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct QueryChangesArgs {
    pub(crate) account_id: String,
    /// For [`Filter::parse`].
    #[serde(default)]
    pub(crate) filter: Value,
    #[serde(default, deserialize_with = "or_default")]
    pub(crate) sort: Vec<Comparator>,
    pub(crate) since_query_state: String,
    pub(crate) max_changes: Option<u64>,
    #[serde(default, deserialize_with = "or_default")]
    pub(crate) calculate_total: bool,
}

impl QueryChangesArgs {
    /// The response, or `tooManyChanges`. `added` holds ids with their indexes, in ascending order.
    pub(crate) fn response(
        &self,
        new_state: &str,
        removed: &[String],
        added: &[(String, usize)],
        total: usize,
    ) -> MethodResult {
        if self.max_changes.is_some_and(|most| (removed.len() + added.len()) as u64 > most) {
            return Err(MethodError::new("tooManyChanges"));
        }
        let added: Vec<Value> = added.iter().map(|(id, index)| json!({"id": id, "index": index})).collect();
        let mut response = json!({
            "accountId": self.account_id,
            "oldQueryState": self.since_query_state,
            "newQueryState": new_state,
            "removed": removed,
            "added": added,
        });
        if self.calculate_total {
            response["total"] = total.into();
        }
        Ok(response)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn page(mut arguments: Value) -> MethodResult {
        arguments["accountId"] = "A1".into();
        let all = ["a", "b", "c", "d"].map(str::to_owned);
        serde_json::from_value::<QueryArgs>(arguments).unwrap().page("1", false, &all)
    }

    #[test]
    fn a_page_starts_at_the_position_or_the_anchor() {
        for (arguments, position, ids) in [
            (json!({"position": 1, "limit": 2}), 1, json!(["b", "c"])),
            (json!({"position": -1}), 3, json!(["d"])),
            (json!({"position": i64::MIN, "limit": 1}), 0, json!(["a"])),
            (json!({"position": i64::MAX}), 4, json!([])),
            (json!({"position": 3, "anchor": "c", "anchorOffset": -1, "limit": 1}), 1, json!(["b"])),
            (json!({"anchor": "b", "anchorOffset": -9, "limit": 1}), 0, json!(["a"])),
        ] {
            let response = page(arguments).unwrap();
            assert_eq!((&response["position"], &response["ids"]), (&json!(position), &ids));
        }
        assert_eq!(page(json!({"anchor": "x"})).unwrap_err().kind, "anchorNotFound");
    }

    #[test]
    fn a_limit_that_the_server_changed_is_reported() {
        assert_eq!(page(json!({"limit": 1_000_000})).unwrap()["limit"], MAX_RESULTS);
        assert!(page(json!({"limit": 2})).unwrap().get("limit").is_none());
    }

    fn filter(value: &Value) -> Result<Filter<bool>, MethodError> {
        Filter::parse(value, &mut |condition: &Object| Ok(condition.contains_key("yes")))
    }

    #[test]
    fn not_matches_if_none_of_its_conditions_does() {
        let matches = |conditions: Value| {
            let value = json!({"operator": "NOT", "conditions": conditions});
            filter(&value).unwrap().matches(&|outcome: &bool| *outcome)
        };
        assert!(matches(json!([{}, {}])));
        assert!(!matches(json!([{}, {"yes": 1}])));
    }

    #[test]
    fn filters_that_are_too_deep_or_too_wide_are_refused() {
        let wrap = |inner: Value| json!({"operator": "AND", "conditions": [inner]});
        let deep = (0..=MAX_FILTER_DEPTH).fold(json!({}), |inner, _| wrap(inner));
        let wide = json!({"operator": "OR", "conditions": vec![json!({}); MAX_FILTER_TERMS]});
        for value in [deep, wide] {
            assert_eq!(filter(&value).unwrap_err().kind, "unsupportedFilter");
        }
    }
}
