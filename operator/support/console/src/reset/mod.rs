//! Password reset: find the mailbox, verify the caller, and show the one-time password once.

use askama::Template;
use axum::Form;
use quorumail_client::admin::OneTimePassword;
use quorumail_crds::mailbox::Identity;
use quorumail_desk::{
    DeskError, Role, access,
    reset::{Case, Fact, Verification},
};
use serde::Deserialize;

use crate::{Access, Page, PageError, PageResult, Route, Staff, operations::extra, refused, render};

const TITLE: &str = "Password reset";

pub(crate) fn routes() -> Vec<Route> {
    vec![
        Route::get("/reset/", Access::Staff(Role::Agent), show),
        Route::post("/reset/", Access::Staff(Role::Agent), reset),
    ]
}

#[derive(Template)]
#[template(path = "reset/find.html")]
struct FindPage {
    page: Page,
    address: String,
    error: Option<String>,
}

#[derive(Template)]
#[template(path = "reset/verify.html")]
struct VerifyPage {
    page: Page,
    case: Case,
    form: ResetForm,
    error: Option<String>,
}

#[derive(Template)]
#[template(path = "reset/done.html")]
struct DonePage {
    page: Page,
    case: Case,
    issued: OneTimePassword,
    account_url: String,
    turned_off_totp: bool,
    /// Whether access that the user has set is still in force.
    has_other_access: bool,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct ResetForm {
    address: String,
    /// The [`stamp`] of the page that had the form.
    stamp: Option<String>,
    method: String,
    postal_address: String,
    phone: String,
    member_number: String,
    confirmed: Option<String>,
    how: String,
    turn_off_totp: Option<String>,
}

impl ResetForm {
    fn answer(&self, fact: &Fact) -> &str {
        match fact {
            Fact::PostalAddress => &self.postal_address,
            Fact::Phone => &self.phone,
            Fact::MemberNumber => &self.member_number,
        }
    }

    fn verification(&self) -> Result<Verification, DeskError> {
        let invalid = |text: &str| Err(DeskError::Invalid(text.to_owned()));
        match self.method.as_str() {
            "facts" => Ok(Verification::Facts(Identity {
                postal_address: Some(self.postal_address.clone()),
                phone: Some(self.phone.clone()),
                member_number: Some(self.member_number.clone()),
            })),
            "callback" if self.confirmed.is_some() => Ok(Verification::CallBack),
            "callback" => invalid("Call the listed number first, and tick the box."),
            "other" => Ok(Verification::Other(self.how.clone())),
            _ => invalid("Choose how you verified the caller."),
        }
    }
}

/// Changes with each reset, so that reloading the result does not replace a password that was already read out.
pub(crate) fn stamp(case: &Case) -> String {
    case.account.password_set.map(|at| at.as_millisecond().to_string()).unwrap_or_default()
}

async fn show(staff: Staff) -> PageResult {
    let (page, address) = (staff.page.titled(TITLE), staff.page.query("address").unwrap_or_default());
    if address.trim().is_empty() {
        return render(FindPage { page, address, error: None });
    }
    match Case::open(&staff.desk, staff.role, &address).await {
        Ok(case) => render(VerifyPage { page, case, form: ResetForm::default(), error: None }),
        Err(DeskError::NotFound(_)) => {
            let error =
                "There is no such mailbox. Enter the address that the user logs in with, not an alias.";
            refused(FindPage { page, address, error: Some(error.to_owned()) })
        }
        Err(error) => Err(error.into()),
    }
}

async fn reset(staff: Staff, Form(form): Form<ResetForm>) -> PageResult {
    let case = Case::open(&staff.desk, staff.role, &form.address).await?;
    if form.stamp.as_ref().is_some_and(|seen| *seen != stamp(&case)) {
        return Err(PageError::conflict(
            "The password was reset or changed after this form was opened, so nothing more was done. A one-time \
             password is shown only once. If it is lost, start a new reset.",
        ));
    }
    // First, so that nothing can fail between the reset and showing its password.
    let account_url = format!("{}/account/password", staff.desk.platform.endpoints().await?.public_url);
    let turned_off_totp = form.turn_off_totp.is_some() && case.account.has_totp;
    let issued =
        async { case.reset(&staff.desk, &staff.address, form.verification()?, turned_off_totp).await };
    match issued.await {
        Ok(issued) => {
            let page = staff.page.titled("The password was reset");
            let access =
                extra(access::lookup(&staff.desk.admin, Some(&staff.desk), &case.account.address)).await;
            let has_other_access = access.is_some_and(|access| access.outlasts_reset());
            render(DonePage { page, case, issued, account_url, turned_off_totp, has_other_access })
        }
        Err(DeskError::Invalid(error)) => {
            refused(VerifyPage { page: staff.page.titled(TITLE), case, form, error: Some(error) })
        }
        Err(error) => Err(error.into()),
    }
}
