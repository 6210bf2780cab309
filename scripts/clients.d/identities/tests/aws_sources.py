"""Mocks of the sources of AWS credentials."""

import json
import re
import time

import botocore.session
from mocks import Response, TokenService, format_time, json_response, new_secret, parse_fields
from signatures import REGION, verify_signature

OTHER_ROLE = "arn:aws:iam::210987654321:role/models"
ROLE = "arn:aws:iam::123456789012:role/models/gateway+eu"


class AwsSource(TokenService):
    def settings(self):
        return {"region": REGION}

    def fetch_with_sdk(self):
        session = botocore.session.Session()
        session.set_config_variable("region", REGION)
        # One provider only: the default chain would go on to addresses that the test has not named.
        provider = session.get_component("credential_provider").get_provider(self.sdk_provider)
        return provider.load().get_frozen_credentials().token

    def issue_document(self):
        credential = self.issue()
        return {
            "AccessKeyId": credential.key_id,
            "SecretAccessKey": credential.secret_key,
            "Token": credential.token,
            "Expiration": format_time(credential.expiry_s),
        }


class Sts(AwsSource):
    def read_fields(self, request):
        # AWS's query protocol has both forms.
        assert (request.method, request.path) in [("POST", "/"), ("GET", "/")]
        fields = request.form() if request.method == "POST" else parse_fields(request.query)
        assert re.fullmatch(r"[\w+=,.@-]{2,64}", fields.pop("RoleSessionName"))
        assert 900 <= int(fields.pop("DurationSeconds", 3600)) <= 3600
        assert fields.pop("Version") == "2011-06-15"
        return fields

    def grant(self, action):
        credential = self.issue()
        document = f"""<{action}Response xmlns="https://sts.amazonaws.com/doc/2011-06-15/">
          <{action}Result>
            <Audience>sts.amazonaws.com</Audience>
            <AssumedRoleUser>
              <AssumedRoleId>AROAMOCK:gateway</AssumedRoleId>
              <Arn>arn:aws:sts::123456789012:assumed-role/gateway+eu/gateway</Arn>
            </AssumedRoleUser>
            <Credentials>
              <AccessKeyId>{credential.key_id}</AccessKeyId>
              <SecretAccessKey>{credential.secret_key}</SecretAccessKey>
              <SessionToken>{credential.token}</SessionToken>
              <Expiration>{format_time(credential.expiry_s)}</Expiration>
            </Credentials>
          </{action}Result>
          <ResponseMetadata><RequestId>1</RequestId></ResponseMetadata>
        </{action}Response>"""
        return Response(200, document, {"Content-Type": "text/xml"})


class AwsWebIdentity(Sts):
    source = "aws-web-identity"
    sdk_provider = "assume-role-with-web-identity"
    variable_names = {"endpoint": "AWS_ENDPOINT_URL_STS", "role_arn": "AWS_ROLE_ARN", "token_file": "AWS_WEB_IDENTITY_TOKEN_FILE"}

    def settings(self):
        return {"region": REGION, "role_arn": ROLE, "token_file": str(self.token_file)}

    def respond(self, request):
        assert "Authorization" not in request.headers
        action = "AssumeRoleWithWebIdentity"
        assert self.read_fields(request) == {"Action": action, "RoleArn": ROLE, "WebIdentityToken": self.subject_token}
        return self.grant(action)


class AwsOtherAccount(Sts):
    """A role that trusts the credentials of one source."""

    external_id = "holdfast+eu/1:a=b"

    def __init__(self, folder, trusted):
        super().__init__(folder)
        self.trusted = trusted

    def identity(self):
        return self.trusted.identity() | {"assume_role_arn": OTHER_ROLE, "external_id": self.external_id, "sts_endpoint": self.url}

    def respond(self, request):
        verify_signature(request, self.url, "sts", self.trusted.valid_credentials())
        fields = self.read_fields(request)
        if fields.pop("ExternalId", None) != self.external_id:
            return Response(403, "<ErrorResponse><Error><Code>AccessDenied</Code></Error></ErrorResponse>")
        assert fields == {"Action": "AssumeRole", "RoleArn": OTHER_ROLE}
        return self.grant("AssumeRole")


class AwsContainer(AwsSource):
    source = "aws-container"
    sdk_provider = "container-role"
    path = "/v1/credentials"
    variable_names = {"endpoint": "AWS_CONTAINER_CREDENTIALS_FULL_URI", "token_file": "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"}

    def settings(self):
        return {"region": REGION, "token_file": str(self.token_file)}

    def respond(self, request):
        assert (request.method, request.target) == ("GET", self.path)
        assert request.headers.get_all("Authorization") == [self.subject_token]
        return json_response({**self.issue_document(), "AccountId": "123456789012"})


class AwsInstance(AwsSource):
    """An instance that requires IMDSv2."""

    source = "aws-instance"
    sdk_provider = "iam-role"
    variable_names = {"endpoint": "AWS_EC2_METADATA_SERVICE_ENDPOINT"}
    metadata_token = new_secret("metadata")

    def respond(self, request):
        if (request.method, request.target) == ("PUT", "/latest/api/token"):
            name = "X-aws-ec2-metadata-token-ttl-seconds"
            assert 1 <= int(request.headers[name]) <= 21600
            assert "X-Forwarded-For" not in request.headers
            return Response(200, self.metadata_token, {name: request.headers[name]})
        assert request.method == "GET"
        assert request.headers["X-aws-ec2-metadata-token"] == self.metadata_token
        roles = "/latest/meta-data/iam/security-credentials/"
        if request.target == "/latest/meta-data/placement/availability-zone":
            return Response(200, f"{REGION}b")
        if request.target in [roles, roles.rstrip("/")]:
            return Response(200, "gateway")
        assert request.target == f"{roles}gateway"
        document = {"Code": "Success", "LastUpdated": format_time(time.time()), "Type": "AWS-HMAC", **self.issue_document()}
        return Response(200, json.dumps(document, indent=2))


class AwsEnvironment(AwsSource):
    source = "aws-environment"
    sdk_provider = "env"

    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.credential = self.issue()

    def identity(self):
        return {"source": self.source, "region": REGION}

    def variables(self):
        keys = {"AWS_ACCESS_KEY_ID": self.credential.key_id, "AWS_SECRET_ACCESS_KEY": self.credential.secret_key}
        return keys | ({"AWS_SESSION_TOKEN": self.credential.token} if self.credential.token else {})
