//! `Notice/get`: the outages and the maintenance that the user's support desks have announced.

use quorumail_access::support;
use serde_json::{Value, json};

use crate::{
    args::{Args, MethodResult},
    call::Call,
    settings::Get,
};

/// The desk's record with a list of notices.
const KEY: &str = "banner";

pub(crate) async fn get(call: &mut Call<'_>, args: Args) -> MethodResult {
    let Get { account_id } = args.parse()?;
    call.require_own_account(&account_id).await?;
    let mut list = Vec::new();
    for desk in support::desks(&call.jmap.groups, &call.user.account).await? {
        for record in desk.records.get(vec![KEY.to_owned()]).await? {
            list.extend(serde_json::from_slice::<Vec<Value>>(&record.value).unwrap_or_default());
        }
    }
    Ok(json!({"accountId": account_id, "list": list}))
}
