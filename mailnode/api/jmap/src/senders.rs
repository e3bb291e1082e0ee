//! `SenderList/set`: puts one address on the user's allow or deny list, for webmail's "Block sender".

use quorumail_access::mail_settings;
use quorumail_message::Address;
use quorumail_store::MailSettings;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::{
    args::{Args, MethodResult},
    call::Call,
    error::MethodError,
};

#[derive(Clone, Copy, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
enum List {
    Allow,
    Deny,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct Set {
    account_id: String,
    address: String,
    /// Without it, the address is taken off both lists.
    list: Option<List>,
}

pub(crate) async fn set(call: &mut Call<'_>, args: Args) -> MethodResult {
    let Set { account_id, address, list } = args.parse()?;
    call.require_own_account(&account_id).await?;
    let address: Address =
        address.parse().map_err(|_| MethodError::invalid_arguments("this is not a mail address"))?;
    let (groups, account) = (&call.jmap.groups, &call.user.account);
    if list == Some(List::Deny) && address.key() == account.address.key() {
        return Err(MethodError::invalid_arguments("denying your own address would refuse your own mail"));
    }
    let sender = address.to_string().to_lowercase();
    let MailSettings { allow, deny, .. } = mail_settings::get(groups, account.id).await?;
    let previous = [(List::Deny, deny), (List::Allow, allow)]
        .into_iter()
        .find_map(|(name, senders)| senders.contains(&sender).then_some(name));
    let edit = |own: &mut MailSettings| {
        for (name, senders) in [(List::Allow, &mut own.allow), (List::Deny, &mut own.deny)] {
            senders.retain(|listed| *listed != sender);
            if Some(name) == list {
                senders.push(sender.clone());
                senders.sort();
            }
        }
    };
    mail_settings::change(groups, account.id, edit).await?;
    Ok(json!({"accountId": account_id, "previous": previous}))
}
