//! The service of `rules.proto`.

use std::sync::{Arc, OnceLock};

use quorumail_message::Address;
use quorumail_opaque::async_impl;
use quorumail_pipeline::Pipeline;
use quorumail_proto::admin::{
    TestRulesRequest, TestRulesResponse,
    mail_rules_server::{MailRules, MailRulesServer},
};
use tonic::{Request, Response, Status};

const MAX_REQUEST: usize = 64 << 20;
const MAX_RECIPIENTS: usize = 100;

/// The service of `rules.proto`.
pub struct RulesService {
    pipeline: Arc<OnceLock<Arc<Pipeline>>>,
}

impl RulesService {
    /// The tonic service. It is unavailable until `pipeline` is set.
    pub fn server(pipeline: Arc<OnceLock<Arc<Pipeline>>>) -> MailRulesServer<Self> {
        MailRulesServer::new(Self { pipeline }).max_decoding_message_size(MAX_REQUEST)
    }
}

#[async_impl]
impl MailRules for RulesService {
    async fn test_rules(
        &self,
        request: Request<TestRulesRequest>,
    ) -> Result<Response<TestRulesResponse>, Status> {
        let TestRulesRequest { sender, recipients, message, from_outside, .. } = request.into_inner();
        if !(1..=MAX_RECIPIENTS).contains(&recipients.len()) {
            return Err(Status::invalid_argument(format!("give 1 to {MAX_RECIPIENTS} recipients")));
        }
        let parse = |text: &String| {
            Address::parse_foreign(text)
                .map_err(|_| Status::invalid_argument(format!("{text:?} is not an address")))
        };
        let sender = (!sender.is_empty()).then(|| parse(&sender)).transpose()?;
        let recipients = recipients.iter().map(parse).collect::<Result<Vec<_>, _>>()?;
        let pipeline = self.pipeline.get().ok_or_else(|| Status::unavailable("this node is starting"))?;
        pipeline
            .groups
            .directory_is_current()
            .await
            .map_err(|error| Status::unavailable(error.to_string()))?;
        let tested = pipeline.test_rules(sender, recipients, message.into(), from_outside).await;
        tested.map(Response::new).map_err(Status::internal)
    }
}
