"""TLS for the token services that an SDK reaches only by HTTPS."""

import ssl
from datetime import UTC, datetime, timedelta
from ipaddress import ip_address

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat
from mocks import TokenService


def write_certificate(host, certificate_file, key_file):
    key = ec.generate_private_key(ec.SECP256R1())
    name = x509.Name.from_rfc4514_string("CN=mock")
    now = datetime.now(UTC)
    builder = x509.CertificateBuilder(name, name, key.public_key(), 1, now - timedelta(hours=1), now + timedelta(hours=1))
    builder = builder.add_extension(x509.SubjectAlternativeName([x509.IPAddress(ip_address(host))]), critical=False)
    certificate_file.write_bytes(builder.sign(key, SHA256()).public_bytes(Encoding.PEM))
    key_file.write_bytes(key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()))


class TlsTokenService(TokenService):
    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.certificate_file = self.token_file.with_suffix(".pem")
        key_file = self.token_file.with_suffix(".key")
        write_certificate(self.server_address[0], self.certificate_file, key_file)
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(self.certificate_file, key_file)
        self.socket = context.wrap_socket(self.socket, server_side=True)
        self.url = self.url.replace("http:", "https:")

    def variables(self):
        return {"SSL_CERT_FILE": str(self.certificate_file)}

    def sdk_variables(self):
        return super().sdk_variables() | {"REQUESTS_CA_BUNDLE": str(self.certificate_file)}
