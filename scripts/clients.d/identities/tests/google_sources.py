"""Mocks of the sources of Google's access tokens."""

import importlib
import json
import re
from email.message import Message
from urllib.parse import unquote

import jwt
from cryptography.hazmat.primitives.asymmetric import rsa
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat
from google.auth import aws, compute_engine, identity_pool
from google.auth.transport.requests import Request as Transport
from google.oauth2 import service_account
from mocks import Request, TokenService, format_time, json_response, new_secret, parse_fields
from signatures import REGION, verify_signature
from tls import TlsTokenService

SCOPE = "https://www.googleapis.com/auth/cloud-platform"
ACCOUNT = "gateway@acme.iam.gserviceaccount.com"
POOL = "//iam.googleapis.com/projects/123/locations/global/workloadIdentityPools/pool/providers/cluster"
ACCESS_TOKEN = "urn:ietf:params:oauth:token-type:access_token"
JWT = "urn:ietf:params:oauth:token-type:jwt"
KEY = rsa.generate_private_key(65537, 2048)


class GoogleSource(TokenService):
    def fetch_with_sdk(self):
        credentials = self.sdk_credentials()
        credentials.refresh(Transport())
        return credentials.token

    def token_response(self, token, **more):
        return json_response({"access_token": token, "expires_in": self.life_s, "token_type": "Bearer", **more})


class GoogleMetadata(GoogleSource):
    source = "google-metadata"

    def sdk_variables(self):
        return dict.fromkeys(["GCE_METADATA_HOST", "GCE_METADATA_IP"], self.url.removeprefix("http://"))

    def sdk_credentials(self):
        # The module reads its variables when it is imported.
        importlib.reload(compute_engine._metadata)
        return compute_engine.Credentials(scopes=[SCOPE])

    def respond(self, request):
        assert request.method == "GET"
        assert request.headers["Metadata-Flavor"] == "Google"
        assert "X-Forwarded-For" not in request.headers
        account, resource = re.fullmatch("/computeMetadata/v1/instance/service-accounts/(.+)/(.*)", request.path).groups()
        assert unquote(account) in ["default", ACCOUNT]
        if (resource, request.query) == ("", "recursive=true"):
            response = json_response({"aliases": ["default"], "email": ACCOUNT, "scopes": [SCOPE]})
        else:
            assert resource == "token"
            assert parse_fields(request.query) in [{}, {"scopes": SCOPE}]
            response = self.token_response(self.issue().token)
        response.headers["Metadata-Flavor"] = "Google"
        return response


class GoogleFile(GoogleSource):
    source = "google-file"
    variable_names = {"credentials_file": "GOOGLE_APPLICATION_CREDENTIALS"}

    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.credentials_file = self.token_file.with_suffix(".json")
        self.write_file(self.url + self.path)

    def write_file(self, token_url):
        self.credentials_file.write_text(json.dumps(self.file_content(token_url)))

    def settings(self):
        return {"credentials_file": str(self.credentials_file)}


class GoogleServiceAccount(GoogleFile):
    path = "/token"

    def file_content(self, token_url):
        return {
            "type": "service_account",
            "project_id": "acme",
            "private_key_id": "first",
            "private_key": KEY.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()).decode(),
            "client_email": ACCOUNT,
            "client_id": "123",
            "token_uri": token_url,
            "universe_domain": "googleapis.com",
        }

    def sdk_credentials(self):
        return service_account.Credentials.from_service_account_file(self.credentials_file, scopes=[SCOPE])

    def respond(self, request):
        assert (request.method, request.target) == ("POST", self.path)
        fields = request.form()
        assertion = fields.pop("assertion")
        assert fields == {"grant_type": "urn:ietf:params:oauth:grant-type:jwt-bearer"}
        assert jwt.get_unverified_header(assertion).get("kid") in [None, "first"]
        # The audience stays the same at a private endpoint.
        claims = jwt.decode(assertion, KEY.public_key(), ["RS256"], audience="https://oauth2.googleapis.com/token", issuer=ACCOUNT)
        assert claims["scope"] == SCOPE
        assert claims["exp"] - claims["iat"] <= 3600
        return self.token_response(self.issue().token)


class GoogleExternalAccount(GoogleFile):
    path = "/v1/token"
    exchange_scopes = [SCOPE]

    def file_content(self, token_url):
        return {
            "type": "external_account",
            "universe_domain": "googleapis.com",
            "audience": POOL,
            "subject_token_type": JWT,
            "token_url": token_url,
            "credential_source": {"file": str(self.token_file), "format": {"type": "text"}},
        }

    def sdk_credentials(self):
        return identity_pool.Credentials.from_file(self.credentials_file, scopes=[SCOPE])

    def exchange_token(self):
        return self.issue().token

    def check_subject(self, kind, token):
        assert (kind, token) == (JWT, self.subject_token)

    def respond(self, request):
        assert (request.method, request.target) == ("POST", self.path)
        assert "Authorization" not in request.headers
        fields = request.form()
        assert fields.pop("scope") in self.exchange_scopes
        self.check_subject(fields.pop("subject_token_type"), fields.pop("subject_token"))
        assert fields == {
            "grant_type": "urn:ietf:params:oauth:grant-type:token-exchange",
            "audience": POOL,
            "requested_token_type": ACCESS_TOKEN,
        }
        return self.token_response(self.exchange_token(), issued_token_type=ACCESS_TOKEN)


class GoogleImpersonation(GoogleExternalAccount, TlsTokenService):
    """The federated token is good only for getting the service account's token."""

    exchange_scopes = [SCOPE, "https://www.googleapis.com/auth/iam"]
    impersonation_path = f"/v1/projects/-/serviceAccounts/{ACCOUNT}:generateAccessToken"
    federated_token = new_secret("federated")

    def file_content(self, token_url):
        return super().file_content(token_url) | {"service_account_impersonation_url": self.url + self.impersonation_path}

    def exchange_token(self):
        return self.federated_token

    def respond(self, request):
        if unquote(request.target) != self.impersonation_path:
            return super().respond(request)
        assert request.method == "POST"
        assert request.headers["Authorization"] == f"Bearer {self.federated_token}"
        fields = request.json()
        assert not fields.pop("delegates", None)
        assert fields.pop("lifetime", "3600s") == "3600s"
        assert fields == {"scope": [SCOPE]}
        credential = self.issue()
        return json_response({"accessToken": credential.token, "expireTime": format_time(credential.expiry_s)})


class GoogleFromAws(GoogleExternalAccount):
    """Checks the signed request in a subject token as AWS would."""

    token_type = "urn:ietf:params:aws:token-type:aws4_request"
    query = "Action=GetCallerIdentity&Version=2011-06-15"

    def __init__(self, folder, trusted):
        self.trusted = trusted
        super().__init__(folder)

    def file_content(self, token_url):
        source = {
            "environment_id": "aws1",
            "region_url": f"{self.trusted.url}/latest/meta-data/placement/availability-zone",
            "url": f"{self.trusted.url}/latest/meta-data/iam/security-credentials",
            "imdsv2_session_token_url": f"{self.trusted.url}/latest/api/token",
            "regional_cred_verification_url": "https://sts.{region}.amazonaws.com?" + self.query,
        }
        return super().file_content(token_url) | {"subject_token_type": self.token_type, "credential_source": source}

    def sdk_credentials(self):
        return aws.Credentials.from_file(self.credentials_file, scopes=[SCOPE])

    def check_subject(self, kind, token):
        assert kind == self.token_type
        assert re.fullmatch(r"[\w%/.~-]+", token), "the token is not URL-encoded"
        document = json.loads(unquote(token))
        headers = Message()
        for header in document.pop("headers"):
            headers[header["key"]] = header["value"]
        url = f"https://sts.{REGION}.amazonaws.com"
        assert document == {"method": "POST", "url": f"{url}?{self.query}"}
        assert sorted(headers) == ["Authorization", "host", "x-amz-date", "x-amz-security-token", "x-goog-cloud-target-resource"]
        assert headers["x-goog-cloud-target-resource"] == POOL
        verify_signature(Request("POST", f"/?{self.query}", headers, b""), url, "sts", self.trusted.valid_credentials())


class GoogleImpersonationFromAws(GoogleFromAws, GoogleImpersonation):
    pass
