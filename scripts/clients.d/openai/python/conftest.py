import openai
import pytest
import tenants


class Tenant(tenants.Tenant):
    def client(self, on_answer=lambda response: None, gateway=tenants.GATEWAY, **options):
        http = openai.DefaultHttpxClient(event_hooks={"response": [self.note, on_answer]})
        return openai.OpenAI(base_url=f"{gateway}/v1", api_key=self.key, http_client=http, **options)


@pytest.fixture
def tenant():
    """A new tenant."""
    return Tenant(f"python-{next(tenants.numbers)}")
