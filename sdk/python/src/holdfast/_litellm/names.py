"""The tenant, the user and the labels of a request to LiteLLM's proxy.

`holdfast import litellm` gives the same names (cli/src/import/names.rs). sdk/litellm-names.json has the cases of both.
"""

import hashlib
import re
from collections.abc import Iterator, Mapping
from typing import Any

TAG_LABELS_MAX = 12
"""A request has at most 16 labels besides `key`, and the callback has three others."""

NAME_BYTES_MAX = 256
SECRET = "sk-"  # noqa: S105
PLAIN = re.compile("[A-Za-z0-9][A-Za-z0-9._-]{0,58}")
NOT_PLAIN = re.compile("[^A-Za-z0-9._-]")
NOT_IN_A_NAME = re.compile(r"[\x00-\x1f\x7f-\x9f\ud800-\udfff]|^[\s{]|\s$")


def tenant_of(key: Any) -> str:
    """The key's team."""
    return key.team_id or "no-team"


def user_of(key: Any) -> str | None:
    """The key's user, or the key itself if it belongs to nobody."""
    if key.user_id and key.user_id != "default_user_id":
        return str(key.user_id)
    alias = _alias_of(key)
    return NOT_PLAIN.sub("-", alias)[:60] if alias else _by_hash(key)


def labels_of(key: Any, request: Mapping[str, Any]) -> dict[str, str | None]:
    """`key`, `org`, `end-user`, `tag` with the first tag, and `tag.NAME` for each tag.

    Only the end user and further tags come from the request. LiteLLM's own budgets take them from there too.
    """
    alias, org, end_user = _alias_of(key), getattr(key, "org_id", None), getattr(key, "end_user_id", None)
    tags = list(dict.fromkeys(_tags_of(key, request)))[:TAG_LABELS_MAX]
    return {
        "key": plain(alias) if alias else _by_hash(key),
        "org": name(str(org)) if org else None,
        "end-user": name(str(end_user)) if end_user else None,
        "tag": name(tags[0]) if tags else None,
        **{f"tag.{plain(tag)}": "yes" for tag in tags},
    }


def name(text: str) -> str:
    """The text, if it can be the value of a label. Otherwise as `plain`."""
    is_name = not NOT_IN_A_NAME.search(text) and len(text.encode()) <= NAME_BYTES_MAX
    return text if is_name and not text.startswith(SECRET) else plain(text)


def plain(text: str) -> str:
    """The text, if a key or a label can have it in its name. Otherwise its beginning and a hash, so that names stay apart."""
    if PLAIN.fullmatch(text) and not text.startswith(SECRET):
        return text
    start = "" if SECRET in text else NOT_PLAIN.sub("-", text[:40]).strip("._-")
    return f"{start or 'hash'}-{hashlib.sha256(text.encode(errors='surrogatepass')).hexdigest()[:12]}"


def _alias_of(key: Any) -> str | None:
    """The alias, unless somebody has put a secret there."""
    return str(key.key_alias) if key.key_alias and not key.key_alias.startswith(SECRET) else None


def _by_hash(key: Any) -> str | None:
    # With an authentication of one's own, this may be a secret instead of its hash.
    is_hash = re.fullmatch("[0-9a-f]{64}", key.api_key or "")
    return f"key-{key.api_key[:12]}" if is_hash else None


def _tags_of(key: Any, request: Mapping[str, Any]) -> Iterator[str]:
    """Those of the key, the team and the project come first, so that a caller cannot push them out with its own."""
    given = [getattr(key, part, None) for part in ("metadata", "team_metadata", "project_metadata")]
    for holder in (*given, request.get("litellm_metadata"), request.get("metadata"), request):
        tags = holder.get("tags") if isinstance(holder, Mapping) else None
        if isinstance(tags, list):
            yield from (tag for tag in tags if isinstance(tag, str) and tag)
