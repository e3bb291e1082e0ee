//! Applies a PatchObject (RFC 8620 5.3).

use serde_json::Value;

use crate::{args::Object, error::SetError};

/// Applies `patch` to `object`. `null` removes a member; the caller supplies the default of a property that is absent
/// afterwards. After an error the object may be partly changed.
pub(crate) fn apply(object: &mut Object, patch: &Object) -> Result<(), SetError> {
    let invalid = |path: &str, why: &str| SetError::new("invalidPatch").describe(format!("{path:?} {why}"));
    for (path, value) in patch {
        let mut target = &mut *object;
        let mut start = 0;
        for (end, _) in path.match_indices('/') {
            if patch.contains_key(&path[..end]) {
                return Err(invalid(path, "is inside another path of the patch"));
            }
            let parent = target.get_mut(&unescape(&path[start..end])).and_then(Value::as_object_mut);
            target = parent.ok_or_else(|| invalid(path, "does not lead into an object"))?;
            start = end + 1;
        }
        let name = unescape(&path[start..]);
        if value.is_null() {
            target.remove(&name);
        } else {
            target.insert(name, value.clone());
        }
    }
    Ok(())
}

/// Decodes one token of a JSON pointer (RFC 6901 4).
pub(crate) fn unescape(token: &str) -> String {
    token.replace("~1", "/").replace("~0", "~")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn patched(patch: Value) -> Result<Value, SetError> {
        let mut object = json!({"name": "a", "keywords": {"$seen": true}, "list": [1]});
        apply(object.as_object_mut().unwrap(), patch.as_object().unwrap()).map(|()| object)
    }

    #[test]
    fn paths_set_and_remove_members() {
        assert_eq!(
            patched(json!({"name": null, "keywords/$seen": null, "keywords/a~1b~01": true})).unwrap(),
            json!({"keywords": {"a/b~1": true}, "list": [1]})
        );
    }

    #[test]
    fn overlapping_paths_and_paths_into_arrays_or_absent_members_are_invalid() {
        for patch in [json!({"keywords": {}, "keywords/a": true}), json!({"list/0": 2}), json!({"x/y": 1})] {
            assert_eq!(patched(patch).unwrap_err().kind, "invalidPatch");
        }
    }
}
