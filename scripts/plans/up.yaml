# The first plan of `holdfast up`. A team is a tenant, and a person is a user of it. docs/reference/plan.md explains every key.
schema: admissionBudget.v1
currency: USD

labels:
  run: # one run of an agent, with its sub-agents
    from: caller
    header: [x-run-id, x-claude-code-session-id, session-id, x-parent-session-id, x-session-id]
    idle: 7d
    values_max: 10_000

routes:
  - name: all
    match: { route: "*" }
    settle_unknown_after: 5m # what a lost gateway has left open is then booked as held
    min_tokens: 1024 # near the end of a budget, a request gets a shorter response instead of a refusal
    reservation_max: { micros: 50 USD }
    # Without these two, one person's wrong number can use up the limits that others share.
    execution_max: { micros: 100 USD }
    debt_max: { micros: 100 USD }

# To give one team another amount: holdfast limit set team-month "900 USD" --tenant web
limits:
  company-month: { scope: global, unit: micros, period: { limit: 2000 USD, every: month } }
  team-month: { scope: tenant, unit: micros, period: { limit: 500 USD, every: month } }
  person-month: { scope: tenant+user, unit: micros, period: { limit: 100 USD, every: month } }
  run-cap: { scope: tenant+run, unit: micros, period: { limit: 20 USD, every: lifetime }, ladder: none }
  team-parallel: # half of the 256 requests that may run at one provider
    scope: tenant
    unit: slots
    concurrency: 128
    # All routes of the gateway except batch.run, since a batch would keep its slot for hours.
    match: { route: [chat.generate, embeddings, models, images, "audio.*", rerank, moderations, batch.files, batch.manage] }

# The makers' prices for a million tokens. The first plan has those of 2026-12-28, from the price list of LiteLLM 1.108.22.
# `holdfast prices update` brings newer prices and more models. A model without a price is refused.
prices:
  models:
    claude-haiku-4-5: { input: 1 USD, output: 5 USD, cached: 0.10 USD, cache_write: 1.25 USD, cache_write_hour: 2 USD, discount: { batch: 50% }, input_max: 200000 }
    claude-haiku-4-5-20251001: { input: 1 USD, output: 5 USD, cached: 0.10 USD, cache_write: 1.25 USD, cache_write_hour: 2 USD, discount: { batch: 50% }, input_max: 200000 }
    claude-haiku-5-5: { input: 0.10 USD, output: 0.50 USD, cached: 0.01 USD, cache_write: 0.125 USD, cache_write_hour: 0.20 USD, each: { web_search_requests: 0.01 USD }, above: { 100000: { input: 0.50 USD, output: 2.50 USD, cached: 0.05 USD, cache_write: 0.625 USD, cache_write_hour: 1 USD } }, discount: { batch: 50% }, when: { inference_geo=us: 110% }, input_max: 1000000 }
    claude-opus-4-8: { input: 5 USD, output: 25 USD, cached: 0.50 USD, cache_write: 6.25 USD, cache_write_hour: 10 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50% }, when: { inference_geo=us: 110%, speed=fast: 200% }, input_max: 1000000 }
    claude-opus-5: { input: 5 USD, output: 25 USD, cached: 0.50 USD, cache_write: 6.25 USD, cache_write_hour: 10 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50% }, when: { inference_geo=us: 110%, speed=fast: 200% }, input_max: 1000000 }
    claude-opus-5-5: { input: 4 USD, output: 20 USD, cached: 0.20 USD, cache_write: 5 USD, cache_write_hour: 8 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50% }, when: { inference_geo=us: 110%, speed=fast: 200% }, input_max: 1000000 }
    claude-sonnet-4-6: { input: 3 USD, output: 15 USD, cached: 0.30 USD, cache_write: 3.75 USD, cache_write_hour: 6 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50% }, when: { inference_geo=us: 110% }, input_max: 1000000 }
    claude-sonnet-5: { input: 2 USD, output: 10 USD, cached: 0.20 USD, cache_write: 2.50 USD, cache_write_hour: 4 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50% }, when: { inference_geo=us: 110% }, input_max: 1000000 }
    claude-sonnet-5-5: { input: 2 USD, output: 10 USD, cached: 0.10 USD, cache_write: 2.50 USD, cache_write_hour: 4 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50% }, when: { inference_geo=us: 110% }, input_max: 1000000 }
    gemini-2.5-flash: { input: 0.30 USD, output: 2.50 USD, cached: 0.03 USD, reasoning: 2.50 USD, audio_input: 1 USD, per_million: { cached_audio: 0.10 USD }, each: { prompt_tokens_details.google_maps_grounding_requests: 0.025 USD, web_search_requests: 0.035 USD }, surcharge: { priority: 80% }, when: { service_tier=fast: 180%, service_tier=batch: { input: 0.15 USD, output: 1.25 USD, cached: 0.03 USD, audio_input: 0.50 USD, per_million: { cached_audio: 0.10 USD } }, service_tier=flex: { input: 0.15 USD, output: 1.25 USD, cached: 0.03 USD, audio_input: 0.50 USD, per_million: { cached_audio: 0.10 USD } } }, input_max: 1048576 }
    gemini-2.5-pro: { input: 1.25 USD, output: 10 USD, cached: 0.125 USD, each: { prompt_tokens_details.google_maps_grounding_requests: 0.025 USD, web_search_requests: 0.035 USD }, above: { 200000: { input: 2.50 USD, output: 15 USD, cached: 0.25 USD } }, surcharge: { priority: 80% }, when: { service_tier=fast: 180%, service_tier=batch: { input: 0.625 USD, output: 5 USD, cached: 0.125 USD }, service_tier=flex: { input: 0.625 USD, output: 5 USD, cached: 0.125 USD } }, input_max: 1048576 }
    gemini-3.8-flash: { input: 0.75 USD, output: 3.75 USD, cached: 0.075 USD, reasoning: 3.75 USD, each: { prompt_tokens_details.google_maps_grounding_requests: 0.014 USD, web_search_requests: 0.014 USD }, discount: { batch: 50%, flex: 50% }, surcharge: { priority: 80% }, when: { service_tier=fast: 180% }, input_max: 1048576 }
    gpt-4.1: { input: 2 USD, output: 8 USD, cached: 0.50 USD, each: { web_search_requests: 0.025 USD }, discount: { batch: 50% }, surcharge: { priority: 75% }, when: { service_tier=fast: 175% }, input_max: 1047576 }
    gpt-4.1-mini: { input: 0.40 USD, output: 1.60 USD, cached: 0.10 USD, each: { web_search_requests: 0.025 USD }, discount: { batch: 50% }, surcharge: { priority: 75% }, when: { service_tier=fast: 175% }, input_max: 1047576 }
    gpt-4o: { input: 2.50 USD, output: 10 USD, cached: 1.25 USD, discount: { batch: 50% }, surcharge: { priority: 70% }, when: { service_tier=fast: 170% }, input_max: 128000 }
    gpt-4o-mini: { input: 0.15 USD, output: 0.60 USD, cached: 0.075 USD, each: { web_search_requests: 0.025 USD }, discount: { batch: 50% }, when: { service_tier=fast: { input: 0.25 USD, output: 1 USD, cached: 0.125 USD }, service_tier=priority: { input: 0.25 USD, output: 1 USD, cached: 0.125 USD } }, input_max: 128000 }
    gpt-5: { input: 1.25 USD, output: 10 USD, cached: 0.125 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50%, flex: 50% }, surcharge: { priority: 100% }, when: { service_tier=fast: 200% }, input_max: 272000 }
    gpt-5-mini: { input: 0.25 USD, output: 2 USD, cached: 0.025 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50%, flex: 50% }, surcharge: { priority: 80% }, when: { service_tier=fast: 180% }, input_max: 272000 }
    gpt-5.4: { input: 2.50 USD, output: 15 USD, cached: 0.25 USD, above: { 272000: { input: 5 USD, output: 22.50 USD, cached: 0.50 USD } }, surcharge: { priority: 100% }, when: { service_tier=fast: 200%, service_tier=batch: { input: 1.25 USD, output: 7.50 USD, cached: 0.13 USD, above: { 272000: { input: 2.50 USD, output: 11.25 USD, cached: 0.25 USD } } }, service_tier=flex: { input: 1.25 USD, output: 7.50 USD, cached: 0.13 USD, above: { 272000: { input: 2.50 USD, output: 11.25 USD, cached: 0.25 USD } } } }, input_max: 1050000 }
    gpt-5.4-mini: { input: 0.75 USD, output: 4.50 USD, cached: 0.075 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50%, flex: 50% }, surcharge: { priority: 100% }, when: { service_tier=fast: 200% }, input_max: 272000 }
    gpt-5.5: { input: 5 USD, output: 30 USD, cached: 0.50 USD, each: { web_search_requests: 0.01 USD }, above: { 272000: { input: 10 USD, output: 45 USD, cached: 1 USD } }, discount: { batch: 50%, flex: 50% }, surcharge: { priority: 150% }, when: { service_tier=fast: 250% }, input_max: 1050000 }
    gpt-5.6: { input: 4 USD, output: 20 USD, cached: 0.40 USD, cache_write: 5 USD, each: { web_search_requests: 0.01 USD }, above: { 272000: { input: 8 USD, output: 30 USD, cached: 0.80 USD, cache_write: 10 USD } }, discount: { batch: 50%, flex: 50% }, surcharge: { priority: 100% }, when: { service_tier=fast: 200% }, input_max: 922000 }
    gpt-6-luna: { input: 0.10 USD, output: 0.50 USD, cached: 0.01 USD, cache_write: 0.125 USD, each: { web_search_requests: 0.01 USD }, above: { 272000: { input: 0.20 USD, output: 0.75 USD, cached: 0.02 USD, cache_write: 0.25 USD } }, discount: { batch: 50%, flex: 50% }, surcharge: { priority: 100% }, when: { service_tier=fast: 200% }, input_max: 922000 }
    gpt-6-sol: { input: 2 USD, output: 10 USD, cached: 0.20 USD, cache_write: 2.50 USD, each: { web_search_requests: 0.01 USD }, above: { 272000: { input: 4 USD, output: 15 USD, cached: 0.40 USD, cache_write: 5 USD } }, discount: { batch: 50%, flex: 50% }, surcharge: { priority: 100% }, when: { service_tier=fast: 200% }, input_max: 922000 }
    gpt-6.1-sol: { input: 2 USD, output: 10 USD, cached: 0.10 USD, cache_write: 2.50 USD, each: { web_search_requests: 0.01 USD }, above: { 272000: { input: 4 USD, output: 15 USD, cached: 0.20 USD, cache_write: 5 USD } }, discount: { batch: 50%, flex: 50% }, surcharge: { priority: 100%, ultrafast: 500% }, when: { service_tier=fast: 200% }, input_max: 922000 }
    text-embedding-3-large: { input: 0.13 USD, output: 0, discount: { batch: 50% } }
    text-embedding-3-small: { input: 0.02 USD, output: 0, discount: { batch: 50% } }
