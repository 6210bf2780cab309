"""Debian's LemonLDAP::NG as an OpenID provider, set up by the recipe in the guide."""

import json
import shutil
from pathlib import Path

from harness.commands import run, spawn, succeeds, wait_until
from harness.sandbox import mount_overlay
from harness.tools import install_debian

PACKAGES = (
    "liblemonldap-ng-portal-perl",
    # Debian only recommends what the portal uses for OpenID Connect and for its captcha.
    "libcrypt-openssl-bignum-perl",
    "libio-string-perl",
    "libstring-random-perl",
    "libunicode-string-perl",
    "libgd-securityimage-perl",
    "libimage-magick-perl",
    # The web server
    "starman",
    "libio-socket-ssl-perl",
)

# For a browser, this is another site than the gateway's 127.0.0.1. So the rules for cookies apply as they do in production.
HOST = "localhost"
PORT = 9443
ISSUER = f"https://{HOST}:{PORT}/"
CLIENT_SECRET = "the-secret-of-this-test"

ROOT = Path("/var/lib/lemonldap/root")
CERTIFICATE = ROOT / "srv/tls.pem"


def install() -> Path:
    """Returns the root folder of a Debian with the portal and a web server."""
    return install_debian("lemonldap", *PACKAGES)


def configure(redirect_uri: str) -> None:
    signing_key = run("openssl", "genrsa", "-traditional", "2048")
    relying_party = {
        "oidcRPMetaDataOptionsClientID": "holdfast",
        "oidcRPMetaDataOptionsClientSecret": CLIENT_SECRET,
        "oidcRPMetaDataOptionsRedirectUris": redirect_uri,
        "oidcRPMetaDataOptionsIDTokenSignAlg": "RS256",
        "oidcRPMetaDataOptionsRequirePKCE": 1,
    }
    changes = {
        "portal": ISSUER,
        "domain": HOST,
        "issuerDBOpenIDConnectActivation": 1,
        "oidcServicePrivateKeySig": signing_key,
        "oidcServicePublicKeySig": run("openssl", "pkey", "-pubout", stdin=signing_key),
        "oidcRPMetaDataOptions": {"holdfast": relying_party},
        "oidcRPMetaDataExportedVars": {"holdfast": {"email": "mail", "groups": "groups"}},
        # Registration would need packages for mail.
        "registerDB": "Null",
    }
    file = ROOT / "var/lib/lemonldap-ng/conf/lmConf-1.json"
    file.write_text(json.dumps(json.loads(file.read_text()) | changes))


def create_certificate() -> None:
    subject = ("-subj", f"/CN={HOST}", "-addext", f"subjectAltName=DNS:{HOST}", "-addext", "basicConstraints=CA:FALSE")
    run("openssl", "req", "-x509", "-noenc", *subject, "-out", CERTIFICATE, "-keyout", CERTIFICATE.with_suffix(".key"))


def start(redirect_uri: str) -> None:
    mount_overlay(install(), ROOT.parent, ROOT)
    run("mount", "--bind", "/dev", ROOT / "dev")
    configure(redirect_uri)
    create_certificate()
    shutil.copy(Path(__file__).with_name("portal.psgi"), ROOT / "srv")
    # An idle connection occupies a worker, and Chromium opens up to six.
    server = ("starman", "--preload-app", "--workers=10", "--disable-keepalive", f"--listen=127.0.0.1:{PORT}")
    tls = ("--enable-ssl", "--ssl-cert=/srv/tls.pem", "--ssl-key=/srv/tls.key")
    spawn("lemonldap", "chroot", ROOT, *server, *tls, "/srv/portal.psgi")
    discovery = f"{ISSUER}.well-known/openid-configuration"
    wait_until("LemonLDAP::NG answers", lambda: succeeds("curl", "--fail", "--cacert", CERTIFICATE, discovery))
