"""Stands in for LiteLLM's database of keys. A token is TEAM.USER."""

from litellm.proxy._types import UserAPIKeyAuth


async def caller(request, api_key):
    team, user = api_key.split(".")
    return UserAPIKeyAuth(api_key=api_key, team_id=team, user_id=user or None)
