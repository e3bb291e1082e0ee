//! `quorumail mailbox reset`.

use std::time::Duration;

use clap::Args;
use jiff::{SignedDuration, Timestamp};
use quorumail_crds::Span;
use quorumail_desk::{accounts, reset};
use serde::Serialize;

use crate::{
    Failure, access,
    connect::Target,
    output::{self, Format},
};

const MAX_VALIDITY: Duration = Duration::from_secs(7 * 24 * 3600);

#[derive(Debug, Args)]
pub(super) struct ResetArgs {
    /// Address of the mailbox.
    address: String,
    /// How long the one-time password is valid, at most 7d [default: 24h].
    #[arg(long, value_name = "DURATION", value_parser = validity)]
    valid_for: Option<SignedDuration>,
    /// How the user was verified, for the audit trail.
    #[arg(long, value_name = "TEXT")]
    reason: Option<String>,
    /// Also turn off two-step verification, for a user who has lost the phone and the recovery codes.
    #[arg(long)]
    turn_off_totp: bool,
}

fn validity(text: &str) -> Result<SignedDuration, String> {
    let duration = text.parse::<Span>().map_err(|error| error.to_string())?.duration();
    let allowed =
        SignedDuration::try_from(duration).ok().filter(|_| !duration.is_zero() && duration <= MAX_VALIDITY);
    allowed.ok_or_else(|| "must be between 1s and 7d".to_owned())
}

#[derive(Serialize)]
struct Issued<'a> {
    address: &'a str,
    password: &'a str,
    expires: Timestamp,
    notified: bool,
}

pub(super) async fn run(target: &Target, format: Format, args: &ResetArgs) -> Result<(), Failure> {
    let expires = || Timestamp::now() + args.valid_for.unwrap_or(reset::VALIDITY);
    let (account, issued) = match target.find_desk().await? {
        Some(desk) => {
            let account = accounts::find(&desk, &args.address).await?;
            let method = format!("By command: {}", args.reason.as_deref().unwrap_or("no reason given"));
            let (actor, turn_off_totp) = (crate::actor(), args.turn_off_totp && account.has_totp);
            let issued =
                reset::issue(&desk, &actor, &account.address, &method, expires(), turn_off_totp).await?;
            access::warn_of_remaining(&desk.admin, &account.address).await;
            (account, issued)
        }
        None => {
            let admin = target.connect().await?;
            let account = accounts::lookup(&admin, &args.address).await?;
            let issued = admin.reset_password(&account.address, expires(), None, args.turn_off_totp).await?;
            access::warn_of_remaining(&admin, &account.address).await;
            (account, issued)
        }
    };
    let (address, expires, notified) = (account.address.as_str(), issued.expires, issued.notified);
    eprintln!(
        "{address}: this one-time password is valid until {expires:.0}, and only for choosing a new password on the \
         mail server's page /account/"
    );
    if account.suspended {
        eprintln!("warning: the mailbox is suspended; the password works only once the suspension is lifted");
    }
    match (account.has_totp, args.turn_off_totp) {
        (true, true) => eprintln!("{address}: two-step verification is now off"),
        (true, false) => eprintln!(
            "note: two-step verification stays on, so the user also needs a code; if the phone and the recovery \
             codes are lost, repeat this with --turn-off-totp"
        ),
        (false, _) => {}
    }
    if !notified {
        eprintln!("warning: the notice could not be put into the mailbox; it may be full");
    }
    let issued = Issued { address, password: &issued.password, expires, notified };
    output::print(format, &issued, |issued| issued.password.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_one_time_password_is_valid_for_at_most_a_week() {
        assert_eq!(validity("1h30m"), Ok(SignedDuration::from_mins(90)));
        assert_eq!(
            ["1s", "7d", "7d1s", "0s", "soon"].map(|text| validity(text).is_ok()),
            [true, true, false, false, false]
        );
    }
}
