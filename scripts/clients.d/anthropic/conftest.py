import anthropic
import pytest
import tenants


class Tenant(tenants.Tenant):
    def client(self, gateway=tenants.GATEWAY, **options):
        http = anthropic.DefaultHttpxClient(event_hooks={"response": [self.note]})
        return anthropic.Anthropic(base_url=gateway, api_key=self.key, http_client=http, **options)


@pytest.fixture
def tenant():
    """A new tenant."""
    return Tenant(f"anthropic-{next(tenants.numbers)}")
