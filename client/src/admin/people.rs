//! People who sign in with the identity provider. people.proto describes the calls.

use holdfast_proto::v1::{self, methods};

use crate::client::Client;
use crate::core::Kind;
use crate::error::CallError;

impl Client {
    /// A page of the people that the caller may see.
    pub async fn people(&self, request: v1::ListPeopleRequest) -> Result<v1::ListPeopleResponse, CallError> {
        self.unary(Kind::Read, request, methods::PEOPLE_LIST).await
    }

    /// One person, with everything that freezing or removing this person would affect.
    pub async fn person(&self, user: &str) -> Result<v1::PersonReport, CallError> {
        self.unary(Kind::Read, v1::GetPersonRequest { user: user.to_owned() }, methods::PEOPLE_GET).await
    }

    /// Freezes, unfreezes or removes a person. If it fails, repeat it: it does what is left.
    pub async fn stop_person(&self, request: v1::StopPersonRequest) -> Result<v1::PersonReport, CallError> {
        self.unary(Kind::Once, request, methods::PEOPLE_STOP).await
    }

    /// For gateways: exchanges a token for a session.
    pub async fn sign_in(&self, request: v1::SignInRequest) -> Result<v1::SignInResponse, CallError> {
        self.unary(Kind::Repeatable, request, methods::PEOPLE_SIGN_IN).await
    }

    /// For gateways: ends a session.
    pub async fn sign_out(&self, session: &str) -> Result<(), CallError> {
        let request = v1::SignOutRequest { session: session.to_owned() };
        self.unary(Kind::Repeatable, request, methods::PEOPLE_SIGN_OUT).await.map(drop)
    }

    /// For gateways: what they need of a record.
    pub async fn find_person(&self, request: v1::FindPersonRequest) -> Result<v1::PersonRecord, CallError> {
        Ok(self.unary(Kind::Read, request, methods::PEOPLE_FIND).await?.record.unwrap_or_default())
    }
}
