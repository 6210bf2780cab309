"""Mocks of the sources of Microsoft Entra ID's access tokens."""

from azure.identity import EnvironmentCredential, ManagedIdentityCredential, WorkloadIdentityCredential
from mocks import TokenService, json_response, parse_fields
from tls import TlsTokenService

TENANT = "11111111-1111-4111-8111-111111111111"
CLIENT = "22222222-2222-4222-8222-222222222222"


class AzureSource(TokenService):
    resource = "https://cognitiveservices.azure.com"

    def fetch_with_sdk(self):
        return self.sdk_credentials().get_token(f"{self.resource}/.default").token


class AzureWorkload(AzureSource, TlsTokenService):
    source = "azure-workload"
    # AKS ends the authority host with a slash.
    path = "/"
    variable_names = {
        "endpoint": "AZURE_AUTHORITY_HOST",
        "tenant_id": "AZURE_TENANT_ID",
        "client_id": "AZURE_CLIENT_ID",
        "token_file": "AZURE_FEDERATED_TOKEN_FILE",
    }

    def settings(self):
        return {"tenant_id": TENANT, "client_id": CLIENT, "token_file": str(self.token_file)}

    def sdk_credentials(self):
        return WorkloadIdentityCredential()

    def respond(self, request):
        assert (request.method, request.target) == ("POST", f"/{TENANT}/oauth2/v2.0/token")
        assert request.form() == {
            "grant_type": "client_credentials",
            "client_id": CLIENT,
            "client_assertion": self.subject_token,
            "client_assertion_type": "urn:ietf:params:oauth:client-assertion-type:jwt-bearer",
            "scope": f"{self.resource}/.default",
        }
        lives = {"expires_in": self.life_s, "ext_expires_in": 2 * self.life_s}
        return json_response({"token_type": "Bearer", "access_token": self.issue().token, **lives})


class AzureSecret(AzureSource, TlsTokenService):
    source = "azure-secret"
    variable_names = {"endpoint": "AZURE_AUTHORITY_HOST", "tenant_id": "AZURE_TENANT_ID", "client_id": "AZURE_CLIENT_ID"}

    def settings(self):
        return {"tenant_id": TENANT, "client_id": CLIENT}

    def variables(self):
        return super().variables() | {"AZURE_CLIENT_SECRET": self.subject_token}

    def sdk_credentials(self):
        return EnvironmentCredential(disable_instance_discovery=True)

    def respond(self, request):
        path = f"/{TENANT}/oauth2/v2.0/token"
        if (request.method, request.target) == ("GET", f"/{TENANT}/v2.0/.well-known/openid-configuration"):
            issuer = f"{self.url}/{TENANT}/v2.0"
            return json_response({"issuer": issuer, "authorization_endpoint": f"{issuer}/authorize", "token_endpoint": self.url + path})
        assert (request.method, request.target) == ("POST", path)
        fields = request.form()
        assert fields.pop("client_info", "1") == "1"
        if fields.pop("client_secret") != self.subject_token:
            return json_response({"error": "invalid_client", "error_codes": [7000215]}, 401)
        assert fields == {"grant_type": "client_credentials", "client_id": CLIENT, "scope": f"{self.resource}/.default"}
        return json_response({"token_type": "Bearer", "access_token": self.issue().token, "expires_in": self.life_s})


class AzureManaged(AzureSource):
    """Both kinds send numbers as strings."""

    source = "azure-managed"
    # None: the identity that the system has assigned.
    client_id = CLIENT

    def settings(self):
        return {"client_id": self.client_id} if self.client_id else {}

    def sdk_credentials(self):
        return ManagedIdentityCredential(**self.settings())

    def issue_document(self, request, version):
        assert parse_fields(request.query) == {"api-version": version, "resource": self.resource, **self.settings()}
        credential = self.issue()
        return {"access_token": credential.token, "expires_on": str(credential.expiry_s), "resource": self.resource, "token_type": "Bearer"}


class AzureInstance(AzureManaged):
    variable_names = {"endpoint": "AZURE_POD_IDENTITY_AUTHORITY_HOST"}

    def respond(self, request):
        assert (request.method, request.path) == ("GET", "/metadata/identity/oauth2/token")
        assert request.headers["Metadata"] == "true"
        assert "X-Forwarded-For" not in request.headers
        return json_response(self.issue_document(request, "2018-02-01") | {"expires_in": str(self.life_s)})


class AzureAppService(AzureManaged):
    path = "/msi/token"
    variable_names = {"endpoint": "IDENTITY_ENDPOINT"}

    def variables(self):
        return {"IDENTITY_HEADER": self.subject_token}

    def respond(self, request):
        assert (request.method, request.path) == ("GET", self.path)
        assert request.headers["X-IDENTITY-HEADER"] == self.subject_token
        return json_response(self.issue_document(request, "2019-08-01"))
