"""Keys that somebody has pasted into a wrong place."""

import subprocess

import pytest
import tenants
from conftest import to

# Made up: with a known prefix, and without one.
FOREIGN_KEYS = ["sk-proj-" + "q7w8e9" * 5, "Ab3dE" * 8]


@pytest.mark.parametrize("log_format", ["text", "json"])
def test_a_key_as_the_model_or_in_the_path_reaches_no_log_and_no_span(start, collector, log_format):
    gateway = start(f'access_log = true\nlog_level = "debug"\nlog_format = "{log_format}"', **to(collector))
    keys = [tenants.Tenant(f"pasted-{log_format}").key, *FOREIGN_KEYS]
    replies = [gateway.chat(model="sk-learn-helper-large")]
    for key in keys:
        # The second name has a price, and no part of it begins as a key does. So it gets as far as an attempt.
        replies += [gateway.chat(model=key), gateway.chat(model=f"local/my-{key}", orders={"stand_in_status": 500})]
        assert [reply.status for reply in replies[-2:]] == [400, 502]
        replies += [gateway.ask(f"/{key}/v1/models"), gateway.ask(f"/v1/models/{key}")]
    gateway.stop()
    for text in gateway.log.read_text(), collector.raw.decode(errors="replace"):
        assert all(reply.id in text for reply in replies) and "sk-learn-helper-large" in text
        assert not [key for key in keys if key[-12:].lower() in text.lower()]


@pytest.mark.parametrize("name", [*FOREIGN_KEYS, "c0ffee12" * 4, "UNSET_PROVIDER_KEY_2"])
def test_the_error_about_api_key_env_shows_a_name_but_no_key(tmp_path, name):
    config = tmp_path / "gateway.toml"
    upstream = f'[upstream]\nurl = "{tenants.UPSTREAM}"\napi_key_env = "{name}"'
    config.write_text(f'name = "pasted"\ndata_dir = "{tmp_path}/data"\n{upstream}')
    command = [tenants.HOLDFAST, "gateway", "--config", config, "--listen", "127.0.0.1:0"]
    ended = subprocess.run(command, capture_output=True, text=True, timeout=tenants.PATIENCE_S, check=False)
    assert ended.returncode != 0 and "api_key_env" in ended.stderr
    assert (name[-12:] in ended.stdout + ended.stderr) == name.startswith("UNSET")
