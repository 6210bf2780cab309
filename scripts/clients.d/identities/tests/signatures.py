"""Has botocore recompute a signature of AWS from the bytes that have arrived."""

import calendar
import hashlib
import re
import time
from urllib.parse import parse_qsl

from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

REGION = "eu-west-1"


def verify_signature(request, url, service, credentials):
    """Returns the one of the credentials that has signed."""
    headers = request.headers
    pattern = r"AWS4-HMAC-SHA256 Credential=(\w+)/(\S+), ?SignedHeaders=(\S+), ?Signature=(\w+)"
    key_id, scope, names, signature = re.fullmatch(pattern, headers["Authorization"]).groups()
    credential = {credential.key_id: credential for credential in credentials}[key_id]
    assert headers.get_all("X-Amz-Security-Token", [None]) == [credential.token]
    [date] = headers.get_all("X-Amz-Date")
    assert abs(calendar.timegm(time.strptime(date, "%Y%m%dT%H%M%SZ")) - time.time()) < 300
    assert scope == f"{date[:8]}/{REGION}/{service}/aws4_request"
    signed = names.split(";")
    assert {"host", *(name for name in map(str.lower, headers) if name.startswith(("x-amz-", "x-amzn-bedrock-")))} <= set(signed)
    # botocore believes this header.
    assert headers["X-Amz-Content-SHA256"] in [None, hashlib.sha256(request.body).hexdigest()]

    params = parse_qsl(request.query, keep_blank_values=True)
    copy = AWSRequest(request.method, url + request.path, data=request.body, params=params)
    for name in signed:
        for value in headers.get_all(name):
            copy.headers.add_header(name, value)
    copy.context["timestamp"] = date
    signer = SigV4Auth(Credentials(key_id, credential.secret_key), service, REGION)
    canonical = signer.canonical_request(copy)
    assert signature == signer.signature(signer.string_to_sign(copy, canonical), copy), f"signed: {names}\n{canonical}"
    return credential
