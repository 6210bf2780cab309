# The first plan of `holdfast up`. A team is a tenant, and a person is a user of it. docs/reference/plan.md explains every key.
schema: admissionBudget.v1
currency: USD

labels:
  department: { from: tenant } # holdfast tenant label web department=research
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
# A department has no budget until it gets one: holdfast limit set department-month "1500 USD" --label department=research
# Neither has a key: holdfast key create ci --tenant web --budget "50 USD"
limits:
  company-month: { scope: global, unit: micros, period: { limit: 2000 USD, every: month } }
  department-month: { scope: department, unit: micros, period: { limit: unlimited, every: month } }
  team-month: { scope: tenant, unit: micros, period: { limit: 500 USD, every: month } }
  person-month: { scope: tenant+user, unit: micros, period: { limit: 100 USD, every: month } }
  key-month: { scope: tenant+key, unit: micros, period: { limit: unlimited, every: month } }
  run-cap: { scope: tenant+run, unit: micros, period: { limit: 20 USD, every: lifetime }, ladder: none }
  team-parallel: # half of the 256 requests that may run at one provider
    scope: tenant
    unit: slots
    concurrency: 128
    # All routes of the gateway except batch.run, since a batch would keep its slot for hours.
    match: { route: [chat.generate, embeddings, models, images, "audio.*", rerank, moderations, batch.files, batch.manage] }

# Prices for a million tokens. `holdfast prices update` brings newer prices and more models.
prices:
  # A guess for all other models, your own too. It is high, but some models cost more. To refuse such models, write `unknown: refuse`.
  unknown:
    input: 15 USD
    output: 75 USD
    cached: 1.50 USD
    cache_write: 18.75 USD
    cache_write_hour: 30 USD
    each: { web_search_requests: 0.025 USD }
    discount: { batch: 50%, flex: 50% }
    surcharge: { priority: 100% }
    when: { service_tier=fast: 200% }
  models:
    # From the price list of LiteLLM 1.115.1 (https://github.com/BerriAI/litellm, MIT licence), read on 2027-01-01.
    chat-latest: { input: 5 USD, output: 30 USD, cached: 0.50 USD, each: { web_search_requests: 0.01 USD }, input_max: 272000 }
    chatgpt-image-latest: { input: 5 USD, output: 10 USD, cached: 1.25 USD, per_million: { cached_image: 2 USD, image_input: 8 USD, image_output: 32 USD }, when: { service_tier=batch: { input: 2.50 USD, output: 5 USD, cached: 0.63 USD, per_million: { cached_image: 1 USD, image_input: 4 USD, image_output: 16 USD } } } }
    claude-fable-5: { input: 10 USD, output: 50 USD, cached: 1 USD, cache_write: 12.50 USD, cache_write_hour: 20 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50% }, when: { inference_geo=us: 110% }, input_max: 1000000 }
    claude-fable-5-1: { input: 10 USD, output: 50 USD, cached: 0.25 USD, cache_write: 12.50 USD, cache_write_hour: 20 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50% }, when: { inference_geo=us: 110% }, input_max: 1000000 }
    claude-fable-5-2: { input: 8 USD, output: 40 USD, cached: 0.20 USD, cache_write: 10 USD, cache_write_hour: 16 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50% }, when: { inference_geo=us: 110%, speed=fast: 200% }, input_max: 1000000 }
    claude-fable-latest: { input: 8 USD, output: 40 USD, cached: 0.20 USD, cache_write: 10 USD, cache_write_hour: 16 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50% }, when: { inference_geo=us: 110%, speed=fast: 200% }, input_max: 1000000 }
    claude-haiku-4-5: { input: 1 USD, output: 5 USD, cached: 0.10 USD, cache_write: 1.25 USD, cache_write_hour: 2 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50% }, input_max: 200000 }
    claude-haiku-5-5: { input: 0.10 USD, output: 0.50 USD, cached: 0.01 USD, cache_write: 0.125 USD, cache_write_hour: 0.20 USD, each: { web_search_requests: 0.01 USD }, above: { 100000: { input: 0.50 USD, output: 2.50 USD, cached: 0.05 USD, cache_write: 0.625 USD, cache_write_hour: 1 USD } }, discount: { batch: 50% }, when: { inference_geo=us: 110% }, input_max: 1000000 }
    claude-haiku-latest: { input: 0.10 USD, output: 0.50 USD, cached: 0.01 USD, cache_write: 0.125 USD, cache_write_hour: 0.20 USD, each: { web_search_requests: 0.01 USD }, above: { 100000: { input: 0.50 USD, output: 2.50 USD, cached: 0.05 USD, cache_write: 0.625 USD, cache_write_hour: 1 USD } }, discount: { batch: 50% }, when: { inference_geo=us: 110% }, input_max: 1000000 }
    claude-mythos-5: { input: 10 USD, output: 50 USD, cached: 1 USD, cache_write: 12.50 USD, cache_write_hour: 20 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50% }, when: { inference_geo=us: 110% }, input_max: 1000000 }
    claude-mythos-5-1: { input: 10 USD, output: 50 USD, cached: 0.25 USD, cache_write: 12.50 USD, cache_write_hour: 20 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50% }, when: { inference_geo=us: 110% }, input_max: 1000000 }
    claude-mythos-5-2: { input: 8 USD, output: 40 USD, cached: 0.20 USD, cache_write: 10 USD, cache_write_hour: 16 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50% }, when: { inference_geo=us: 110%, speed=fast: 200% }, input_max: 1000000 }
    claude-mythos-preview: { input: 10 USD, output: 50 USD, cached: 1 USD, cache_write: 12.50 USD, cache_write_hour: 20 USD, each: { web_search_requests: 0.01 USD }, when: { inference_geo=us: 110% }, input_max: 1000000 }
    claude-opus-4-5: { input: 5 USD, output: 25 USD, cached: 0.50 USD, cache_write: 6.25 USD, cache_write_hour: 10 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50% }, input_max: 200000 }
    claude-opus-4-6: { input: 5 USD, output: 25 USD, cached: 0.50 USD, cache_write: 6.25 USD, cache_write_hour: 10 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50% }, when: { inference_geo=us: 110% }, input_max: 1000000 }
    claude-opus-4-7: { input: 5 USD, output: 25 USD, cached: 0.50 USD, cache_write: 6.25 USD, cache_write_hour: 10 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50% }, when: { inference_geo=us: 110% }, input_max: 1000000 }
    claude-opus-4-8: { input: 5 USD, output: 25 USD, cached: 0.50 USD, cache_write: 6.25 USD, cache_write_hour: 10 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50% }, when: { inference_geo=us: 110% }, input_max: 1000000 }
    claude-opus-5: { input: 5 USD, output: 25 USD, cached: 0.50 USD, cache_write: 6.25 USD, cache_write_hour: 10 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50% }, when: { inference_geo=us: 110%, speed=fast: 200% }, input_max: 1000000 }
    claude-opus-5-5: { input: 4 USD, output: 20 USD, cached: 0.20 USD, cache_write: 5 USD, cache_write_hour: 8 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50% }, when: { inference_geo=us: 110%, speed=fast: 200% }, input_max: 1000000 }
    claude-opus-latest: { input: 4 USD, output: 20 USD, cached: 0.20 USD, cache_write: 5 USD, cache_write_hour: 8 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50% }, when: { inference_geo=us: 110%, speed=fast: 200% }, input_max: 1000000 }
    claude-sonnet-4-5: { input: 3 USD, output: 15 USD, cached: 0.30 USD, cache_write: 3.75 USD, cache_write_hour: 6 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50% }, input_max: 200000 }
    claude-sonnet-4-6: { input: 3 USD, output: 15 USD, cached: 0.30 USD, cache_write: 3.75 USD, cache_write_hour: 6 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50% }, when: { inference_geo=us: 110% }, input_max: 1000000 }
    claude-sonnet-5: { input: 2 USD, output: 10 USD, cached: 0.20 USD, cache_write: 2.50 USD, cache_write_hour: 4 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50% }, when: { inference_geo=us: 110% }, input_max: 1000000 }
    claude-sonnet-5-5: { input: 2 USD, output: 10 USD, cached: 0.10 USD, cache_write: 2.50 USD, cache_write_hour: 4 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50% }, when: { inference_geo=us: 110% }, input_max: 1000000 }
    claude-sonnet-latest: { input: 2 USD, output: 10 USD, cached: 0.10 USD, cache_write: 2.50 USD, cache_write_hour: 4 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50% }, when: { inference_geo=us: 110% }, input_max: 1000000 }
    computer-use-preview: { input: 3 USD, output: 12 USD, each: { web_search_requests: 0.01 USD }, input_max: 8192 }
    daybreak-blue-latest: { input: 5 USD, output: 30 USD, cached: 0.50 USD, cache_write: 6.25 USD, each: { web_search_requests: 0.01 USD }, above: { 272000: { input: 10 USD, output: 45 USD, cached: 1 USD, cache_write: 12.50 USD } }, input_max: 922000 }
    daybreak-red-latest: { input: 12.50 USD, output: 75 USD, cached: 1.25 USD, cache_write: 15.625 USD, each: { web_search_requests: 0.01 USD }, above: { 272000: { input: 25 USD, output: 112.50 USD, cached: 2.50 USD, cache_write: 31.25 USD } }, input_max: 272000 }
    deep-research-max-preview-04-2026: { input: 2 USD, output: 12 USD, each: { web_search_requests: 0.035 USD }, discount: { batch: 50% }, input_max: 1048576 }
    deep-research-preview-04-2026: { input: 2 USD, output: 12 USD, each: { web_search_requests: 0.035 USD }, discount: { batch: 50% }, input_max: 1048576 }
    deep-research-pro-preview-12-2025: { input: 2 USD, output: 12 USD, each: { web_search_requests: 0.035 USD }, discount: { batch: 50% }, input_max: 1048576 }
    ft:gpt-3.5-turbo: { input: 3 USD, output: 6 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50% }, input_max: 16385 }
    ft:gpt-4-0613: { input: 30 USD, output: 60 USD, each: { web_search_requests: 0.01 USD }, input_max: 8192 }
    ft:gpt-4.1-2025-04-14: { input: 3 USD, output: 12 USD, cached: 0.75 USD, each: { web_search_requests: 0.01 USD }, when: { service_tier=batch: { input: 1.50 USD, output: 6 USD, cached: 0.50 USD } }, input_max: 1047576 }
    ft:gpt-4.1-mini-2025-04-14: { input: 0.80 USD, output: 3.20 USD, cached: 0.20 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50% }, input_max: 1047576 }
    ft:gpt-4.1-nano-2025-04-14: { input: 0.20 USD, output: 0.80 USD, cached: 0.05 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50% }, input_max: 1047576 }
    ft:gpt-4o-2024-08-06: { input: 3.75 USD, output: 15 USD, cached: 1.875 USD, each: { web_search_requests: 0.01 USD }, when: { service_tier=batch: { input: 2.225 USD, output: 12.50 USD, cached: 0.90 USD } }, input_max: 128000 }
    ft:gpt-4o-2024-11-20: { input: 3.75 USD, output: 15 USD, cache_write: 1.875 USD, each: { web_search_requests: 0.01 USD }, input_max: 128000 }
    ft:gpt-4o-mini-2024-07-18: { input: 0.30 USD, output: 1.20 USD, cached: 0.15 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50% }, input_max: 128000 }
    ft:o4-mini-2025-04-16: { input: 4 USD, output: 16 USD, cached: 1 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50% }, input_max: 200000 }
    gemini-2.5-computer-use-preview-10-2025: { input: 1.25 USD, output: 10 USD, each: { web_search_requests: 0.014 USD }, above: { 200000: { input: 2.50 USD, output: 15 USD } }, input_max: 128000 }
    gemini-2.5-flash: { input: 0.30 USD, output: 2.50 USD, cached: 0.03 USD, audio_input: 1 USD, per_million: { cached_audio: 0.10 USD }, each: { prompt_tokens_details.google_maps_grounding_requests: 0.025 USD, web_search_requests: 0.035 USD }, surcharge: { priority: 80% }, when: { service_tier=fast: 180%, service_tier=batch: { input: 0.15 USD, output: 1.25 USD, cached: 0.03 USD, audio_input: 0.50 USD, per_million: { cached_audio: 0.10 USD } }, service_tier=flex: { input: 0.15 USD, output: 1.25 USD, cached: 0.03 USD, audio_input: 0.50 USD, per_million: { cached_audio: 0.10 USD } } }, input_max: 1048576 }
    gemini-2.5-flash-image: { input: 0.30 USD, output: 2.50 USD, cached: 0.03 USD, audio_input: 1 USD, per_million: { image_output: 30 USD }, each: { web_search_requests: 0.035 USD }, discount: { batch: 50%, flex: 50% }, surcharge: { priority: 80% }, when: { service_tier=fast: 180% } }
    gemini-2.5-flash-lite: { input: 0.10 USD, output: 0.40 USD, cached: 0.01 USD, audio_input: 0.30 USD, per_million: { cached_audio: 0.03 USD }, each: { prompt_tokens_details.google_maps_grounding_requests: 0.025 USD, web_search_requests: 0.035 USD }, surcharge: { priority: 80% }, when: { service_tier=fast: 180%, service_tier=batch: { input: 0.05 USD, output: 0.20 USD, cached: 0.01 USD, audio_input: 0.15 USD, per_million: { cached_audio: 0.03 USD } }, service_tier=flex: { input: 0.05 USD, output: 0.20 USD, cached: 0.01 USD, audio_input: 0.15 USD, per_million: { cached_audio: 0.03 USD } } }, input_max: 1048576 }
    gemini-2.5-flash-native-audio-latest: { input: 0.50 USD, output: 2 USD, audio_input: 3 USD, audio_output: 12 USD, each: { web_search_requests: 0.014 USD }, input_max: 131072 }
    gemini-2.5-flash-native-audio-preview-09-2025: { input: 0.50 USD, output: 2 USD, audio_input: 3 USD, audio_output: 12 USD, each: { web_search_requests: 0.014 USD }, input_max: 1048576 }
    gemini-2.5-flash-native-audio-preview-12-2025: { input: 0.50 USD, output: 2 USD, audio_input: 3 USD, audio_output: 12 USD, per_million: { video_input: 3 USD }, each: { web_search_requests: 0.014 USD }, input_max: 131072 }
    gemini-2.5-flash-preview-tts: { input: 0.50 USD, output: 10 USD, discount: { batch: 50% } }
    gemini-2.5-pro: { input: 1.25 USD, output: 10 USD, cached: 0.125 USD, each: { prompt_tokens_details.google_maps_grounding_requests: 0.025 USD, web_search_requests: 0.035 USD }, above: { 200000: { input: 2.50 USD, output: 15 USD, cached: 0.25 USD } }, surcharge: { priority: 80% }, when: { service_tier=fast: 180%, service_tier=batch: { input: 0.625 USD, output: 5 USD, cached: 0.125 USD, above: { 200000: { input: 1.25 USD, output: 7.50 USD, cached: 0.25 USD } } }, service_tier=flex: { input: 0.625 USD, output: 5 USD, cached: 0.125 USD, above: { 200000: { input: 1.25 USD, output: 7.50 USD, cached: 0.25 USD } } } }, input_max: 1048576 }
    gemini-2.5-pro-preview-tts: { input: 1 USD, output: 20 USD, cached: 0.125 USD, audio_input: 0.70 USD, each: { web_search_requests: 0.035 USD }, discount: { batch: 50% }, input_max: 8192 }
    gemini-3-flash-preview: { input: 0.50 USD, output: 3 USD, cached: 0.05 USD, audio_input: 1 USD, per_million: { cached_audio: 0.10 USD }, each: { prompt_tokens_details.google_maps_grounding_requests: 0.014 USD, web_search_requests: 0.014 USD }, surcharge: { priority: 80% }, when: { service_tier=fast: 180%, service_tier=batch: { input: 0.25 USD, output: 1.50 USD, cached: 0.05 USD, audio_input: 0.50 USD, per_million: { cached_audio: 0.10 USD } }, service_tier=flex: { input: 0.25 USD, output: 1.50 USD, cached: 0.05 USD, audio_input: 0.50 USD, per_million: { cached_audio: 0.10 USD } } }, input_max: 1048576 }
    gemini-3-pro-image: { input: 2 USD, output: 12 USD, per_million: { image_output: 120 USD }, each: { web_search_requests: 0.014 USD }, discount: { batch: 50%, flex: 50% }, surcharge: { priority: 80% }, when: { service_tier=fast: 180% } }
    gemini-3-pro-image-preview: { input: 2 USD, output: 12 USD, per_million: { image_output: 120 USD }, each: { web_search_requests: 0.014 USD }, discount: { batch: 50%, flex: 50% }, surcharge: { priority: 80% }, when: { service_tier=fast: 180% } }
    gemini-3.1-flash-image: { input: 0.50 USD, output: 3 USD, per_million: { image_output: 60 USD }, each: { web_search_requests: 0.014 USD }, discount: { batch: 50% } }
    gemini-3.1-flash-image-preview: { input: 0.50 USD, output: 3 USD, per_million: { image_output: 60 USD }, each: { web_search_requests: 0.014 USD }, discount: { batch: 50% } }
    gemini-3.1-flash-lite: { input: 0.25 USD, output: 1.50 USD, cached: 0.025 USD, audio_input: 0.50 USD, per_million: { cached_audio: 0.05 USD }, each: { prompt_tokens_details.google_maps_grounding_requests: 0.014 USD, web_search_requests: 0.014 USD }, discount: { batch: 50%, flex: 50% }, surcharge: { priority: 80% }, when: { service_tier=fast: 180% }, input_max: 1048576 }
    gemini-3.1-flash-lite-image: { input: 0.25 USD, output: 1.50 USD, per_million: { image_output: 30 USD }, discount: { batch: 50% } }
    gemini-3.1-flash-lite-preview: { input: 0.25 USD, output: 1.50 USD, cached: 0.025 USD, audio_input: 0.50 USD, per_million: { cached_audio: 0.05 USD }, each: { prompt_tokens_details.google_maps_grounding_requests: 0.014 USD, web_search_requests: 0.014 USD }, discount: { batch: 50%, flex: 50% }, surcharge: { priority: 80% }, when: { service_tier=fast: 180% }, input_max: 1048576 }
    gemini-3.1-flash-live-preview: { input: 0.75 USD, output: 4.50 USD, audio_input: 3 USD, audio_output: 12 USD, per_million: { image_input: 1 USD, video_input: 1 USD }, each: { web_search_requests: 0.014 USD }, input_max: 131072 }
    gemini-3.1-flash-tts-preview: { input: 1 USD, output: 20 USD, discount: { batch: 50% } }
    gemini-3.1-pro-preview: { input: 2 USD, output: 12 USD, cached: 0.20 USD, each: { prompt_tokens_details.google_maps_grounding_requests: 0.014 USD, web_search_requests: 0.014 USD }, above: { 200000: { input: 4 USD, output: 18 USD, cached: 0.40 USD } }, surcharge: { priority: 80% }, when: { service_tier=fast: 180%, service_tier=batch: { input: 1 USD, output: 6 USD, cached: 0.20 USD, above: { 200000: { input: 2 USD, output: 9 USD, cached: 0.40 USD } } }, service_tier=flex: { input: 1 USD, output: 6 USD, cached: 0.20 USD, above: { 200000: { input: 2 USD, output: 9 USD, cached: 0.40 USD } } } }, input_max: 1048576 }
    gemini-3.1-pro-preview-customtools: { input: 2 USD, output: 12 USD, cached: 0.20 USD, each: { prompt_tokens_details.google_maps_grounding_requests: 0.014 USD, web_search_requests: 0.014 USD }, above: { 200000: { input: 4 USD, output: 18 USD, cached: 0.40 USD } }, surcharge: { priority: 80% }, when: { service_tier=fast: 180%, service_tier=batch: { input: 1 USD, output: 6 USD, cached: 0.20 USD, above: { 200000: { input: 2 USD, output: 9 USD, cached: 0.40 USD } } }, service_tier=flex: { input: 1 USD, output: 6 USD, cached: 0.20 USD, above: { 200000: { input: 2 USD, output: 9 USD, cached: 0.40 USD } } } }, input_max: 1048576 }
    gemini-3.5-flash: { input: 1.50 USD, output: 9 USD, cached: 0.15 USD, each: { prompt_tokens_details.google_maps_grounding_requests: 0.014 USD, web_search_requests: 0.014 USD }, discount: { batch: 50% }, surcharge: { priority: 80% }, when: { service_tier=fast: 180%, service_tier=flex: { input: 0.75 USD, output: 4.50 USD, cached: 0.08 USD } }, input_max: 1048576 }
    gemini-3.5-flash-lite: { input: 0.30 USD, output: 2.50 USD, cached: 0.03 USD, each: { prompt_tokens_details.google_maps_grounding_requests: 0.014 USD, web_search_requests: 0.014 USD }, discount: { batch: 50% }, when: { service_tier=fast: { input: 0.54 USD, output: 4.50 USD, cached: 0.05 USD }, service_tier=flex: { input: 0.15 USD, output: 1.25 USD, cached: 0.02 USD }, service_tier=priority: { input: 0.54 USD, output: 4.50 USD, cached: 0.05 USD } }, input_max: 1048576 }
    gemini-3.5-live-translate-preview: { input: 3.50 USD, output: 21 USD, each: { web_search_requests: 0.014 USD }, input_max: 131072 }
    gemini-3.5-transcribe: { input: 2 USD, output: 12 USD }
    gemini-3.5-transcribe-live: { input: 3.50 USD, output: 21 USD }
    gemini-3.6-flash: { input: 0.75 USD, output: 3.75 USD, cached: 0.075 USD, each: { prompt_tokens_details.google_maps_grounding_requests: 0.014 USD, web_search_requests: 0.014 USD }, discount: { batch: 50%, flex: 50% }, surcharge: { priority: 80% }, when: { service_tier=fast: 180% }, input_max: 1048576 }
    gemini-3.7-flash: { input: 0.75 USD, output: 3.75 USD, cached: 0.075 USD, each: { prompt_tokens_details.google_maps_grounding_requests: 0.014 USD, web_search_requests: 0.014 USD }, discount: { batch: 50%, flex: 50% }, surcharge: { priority: 80% }, when: { service_tier=fast: 180% }, input_max: 1048576 }
    gemini-3.8-flash: { input: 0.75 USD, output: 3.75 USD, cached: 0.075 USD, each: { prompt_tokens_details.google_maps_grounding_requests: 0.014 USD, web_search_requests: 0.014 USD }, discount: { batch: 50%, flex: 50% }, surcharge: { priority: 80% }, when: { service_tier=fast: 180% }, input_max: 1048576 }
    gemini-3.8-flash-lite-tts: { input: 0.50 USD, output: 6 USD, discount: { batch: 50%, flex: 50% }, surcharge: { priority: 80% }, when: { service_tier=fast: 180% } }
    gemini-3.8-flash-tts: { input: 0.50 USD, output: 9 USD, discount: { batch: 50%, flex: 50% }, surcharge: { priority: 80% }, when: { service_tier=fast: 180% } }
    gemini-3.8-live: { input: 0.75 USD, output: 4.50 USD, audio_input: 3 USD, audio_output: 12 USD, per_million: { image_input: 1 USD, video_input: 1 USD }, each: { web_search_requests: 0.014 USD }, input_max: 131072 }
    gemini-3.8-live-extended-thinking: { input: 0.75 USD, output: 4.50 USD, audio_input: 3 USD, audio_output: 12 USD, per_million: { image_input: 1 USD, video_input: 1 USD }, each: { web_search_requests: 0.014 USD }, input_max: 131072 }
    gemini-4-argon: { input: 4 USD, output: 20 USD, cached: 0.20 USD, each: { prompt_tokens_details.google_maps_grounding_requests: 0.014 USD, web_search_requests: 0.014 USD }, discount: { batch: 50%, flex: 50% }, surcharge: { priority: 80% }, when: { service_tier=fast: 180% }, input_max: 1048576 }
    gemini-4-carbon: { input: 4 USD, output: 20 USD, cached: 0.20 USD, each: { prompt_tokens_details.google_maps_grounding_requests: 0.014 USD, web_search_requests: 0.014 USD }, discount: { batch: 50%, flex: 50% }, surcharge: { priority: 80% }, when: { service_tier=fast: 180% }, input_max: 1048576 }
    gemini-4-hydrogen: { input: 1.50 USD, output: 7.50 USD, cached: 0.075 USD, each: { prompt_tokens_details.google_maps_grounding_requests: 0.014 USD, web_search_requests: 0.014 USD }, discount: { batch: 50%, flex: 50% }, surcharge: { priority: 80% }, when: { service_tier=fast: 180% }, input_max: 1048576 }
    gemini-4-live: { input: 0.75 USD, output: 4.50 USD, audio_input: 3 USD, audio_output: 12 USD, per_million: { image_input: 1 USD, video_input: 1 USD }, each: { web_search_requests: 0.014 USD }, input_max: 131072 }
    gemini-4-neon: { input: 3 USD, output: 15 USD, cached: 0.15 USD, each: { prompt_tokens_details.google_maps_grounding_requests: 0.014 USD, web_search_requests: 0.014 USD }, discount: { batch: 50%, flex: 50% }, surcharge: { priority: 80% }, when: { service_tier=fast: 180% }, input_max: 1048576 }
    gemini-decision-1: { input: 0.10 USD, output: 0 }
    gemini-embedding-001: { input: 0.15 USD, output: 0, discount: { batch: 50% } }
    gemini-embedding-2: { input: 0.20 USD, output: 0, audio_input: 6.50 USD, per_million: { image_input: 0.45 USD, video_input: 12 USD }, discount: { batch: 50% } }
    gemini-embedding-2-preview: { input: 0.20 USD, output: 0, audio_input: 6.50 USD, per_million: { image_input: 0.45 USD, video_input: 12 USD }, discount: { batch: 50% } }
    gemini-exp-1114: { input: 0, output: 0, each: { web_search_requests: 0.014 USD }, above: { 128000: { input: 0, output: 0 } }, input_max: 1048576 }
    gemini-exp-1206: { input: 0.30 USD, output: 2.50 USD, cached: 0.03 USD, audio_input: 1 USD, each: { web_search_requests: 0.035 USD }, input_max: 1048576 }
    gemini-flash-latest: { input: 0.75 USD, output: 3.75 USD, cached: 0.075 USD, each: { prompt_tokens_details.google_maps_grounding_requests: 0.014 USD, web_search_requests: 0.014 USD }, discount: { batch: 50%, flex: 50% }, surcharge: { priority: 80% }, when: { service_tier=fast: 180% }, input_max: 1048576 }
    gemini-flash-lite-latest: { input: 0.30 USD, output: 2.50 USD, cached: 0.03 USD, each: { prompt_tokens_details.google_maps_grounding_requests: 0.014 USD, web_search_requests: 0.014 USD }, discount: { batch: 50% }, when: { service_tier=fast: { input: 0.54 USD, output: 4.50 USD, cached: 0.05 USD }, service_tier=flex: { input: 0.15 USD, output: 1.25 USD, cached: 0.02 USD }, service_tier=priority: { input: 0.54 USD, output: 4.50 USD, cached: 0.05 USD } }, input_max: 1048576 }
    gemini-gemma-2-27b-it: { input: 0.35 USD, output: 1.05 USD, each: { web_search_requests: 0.014 USD }, input_max: 8192 }
    gemini-gemma-2-9b-it: { input: 0.35 USD, output: 1.05 USD, each: { web_search_requests: 0.014 USD }, input_max: 8192 }
    gemini-live-2.5-flash-preview-native-audio-09-2025: { input: 0.50 USD, output: 2 USD, audio_input: 3 USD, audio_output: 12 USD, each: { web_search_requests: 0.035 USD }, input_max: 1048576 }
    gemini-nano-banana-2.1: { input: 1.50 USD, output: 7.50 USD, per_million: { image_output: 30 USD }, each: { web_search_requests: 0.014 USD }, discount: { batch: 50% } }
    gemini-nano-banana-3: { input: 1.50 USD, output: 7.50 USD, per_million: { image_output: 30 USD }, each: { web_search_requests: 0.014 USD }, discount: { batch: 50% } }
    gemini-omni-1.1-flash: { input: 1.50 USD, output: 9 USD, per_million: { video_output: 12 USD }, each: { web_search_requests: 0.014 USD }, input_max: 131072 }
    gemini-omni-1.2-flash: { input: 1.50 USD, output: 9 USD, per_million: { image_input: 1.50 USD, video_input: 1.50 USD, video_output: 12 USD }, each: { web_search_requests: 0.014 USD }, input_max: 131072 }
    gemini-omni-flash-preview: { input: 1.50 USD, output: 9 USD, per_million: { video_output: 12 USD }, each: { web_search_requests: 0.014 USD }, input_max: 131072 }
    gemini-pro-latest: { input: 2 USD, output: 12 USD, cached: 0.20 USD, each: { prompt_tokens_details.google_maps_grounding_requests: 0.014 USD, web_search_requests: 0.014 USD }, above: { 200000: { input: 4 USD, output: 18 USD, cached: 0.40 USD } }, surcharge: { priority: 80% }, when: { service_tier=fast: 180%, service_tier=batch: { input: 1 USD, output: 6 USD, cached: 0.20 USD, above: { 200000: { input: 2 USD, output: 9 USD, cached: 0.40 USD } } }, service_tier=flex: { input: 1 USD, output: 6 USD, cached: 0.20 USD, above: { 200000: { input: 2 USD, output: 9 USD, cached: 0.40 USD } } } }, input_max: 1048576 }
    gemini-robotics-er-2-preview: { input: 1 USD, output: 5 USD, cached: 0.10 USD, each: { web_search_requests: 0.014 USD }, discount: { batch: 50% }, input_max: 131072 }
    gemini-robotics-er-2-streaming-preview: { input: 1 USD, output: 5 USD, each: { web_search_requests: 0.014 USD }, input_max: 131072 }
    gemini-transcribe-1: { input: 1.25 USD, output: 7.50 USD }
    gemini-transcribe-live-1: { input: 2.50 USD, output: 15 USD }
    gemma-3-27b-it: { input: 0, output: 0, each: { web_search_requests: 0.014 USD }, above: { 128000: { input: 0, output: 0 } }, input_max: 131072 }
    gemma-4-26b-a4b-it: { input: 0, output: 0, each: { web_search_requests: 0.014 USD }, input_max: 262144 }
    gemma-4-31b-it: { input: 0, output: 0, each: { web_search_requests: 0.014 USD }, input_max: 262144 }
    genie-4: { input: 1.50 USD, output: 9 USD, per_million: { image_input: 1.50 USD, video_output: 17.50 USD }, each: { web_search_requests: 0.014 USD }, input_max: 1048576 }
    gpt-3.5-turbo: { input: 0.50 USD, output: 1.50 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50% }, input_max: 16385 }
    gpt-3.5-turbo-1106: { input: 1 USD, output: 2 USD, each: { web_search_requests: 0.01 USD }, when: { service_tier=batch: 100% }, input_max: 16385 }
    gpt-3.5-turbo-16k: { input: 3 USD, output: 4 USD, each: { web_search_requests: 0.01 USD }, input_max: 16385 }
    gpt-4: { input: 30 USD, output: 60 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50% }, input_max: 8192 }
    gpt-4-1106-preview: { input: 10 USD, output: 30 USD, each: { web_search_requests: 0.01 USD }, input_max: 128000 }
    gpt-4-turbo: { input: 10 USD, output: 30 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50% }, input_max: 128000 }
    gpt-4.1: { input: 2 USD, output: 8 USD, cached: 0.50 USD, each: { web_search_requests: 0.025 USD }, discount: { batch: 50% }, surcharge: { priority: 75% }, when: { service_tier=fast: 175% }, input_max: 1047576 }
    gpt-4.1-mini: { input: 0.40 USD, output: 1.60 USD, cached: 0.10 USD, each: { web_search_requests: 0.025 USD }, discount: { batch: 50% }, surcharge: { priority: 75% }, when: { service_tier=fast: 175% }, input_max: 1047576 }
    gpt-4.1-nano: { input: 0.10 USD, output: 0.40 USD, cached: 0.025 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50% }, surcharge: { priority: 100% }, when: { service_tier=fast: 200% }, input_max: 1047576 }
    gpt-4o: { input: 2.50 USD, output: 10 USD, cached: 1.25 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50% }, surcharge: { priority: 70% }, when: { service_tier=fast: 170% }, input_max: 128000 }
    gpt-4o-2024-05-13: { input: 5 USD, output: 15 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50% }, surcharge: { priority: 75% }, when: { service_tier=fast: 175% }, input_max: 128000 }
    gpt-4o-audio-preview-2024-12-17: { input: 2.50 USD, output: 10 USD, audio_input: 40 USD, audio_output: 80 USD, each: { web_search_requests: 0.01 USD }, input_max: 128000 }
    gpt-4o-audio-preview-2025-06-03: { input: 2.50 USD, output: 10 USD, audio_input: 40 USD, audio_output: 80 USD, each: { web_search_requests: 0.01 USD }, input_max: 128000 }
    gpt-4o-mini: { input: 0.15 USD, output: 0.60 USD, cached: 0.075 USD, each: { web_search_requests: 0.025 USD }, discount: { batch: 50% }, when: { service_tier=fast: { input: 0.25 USD, output: 1 USD, cached: 0.125 USD }, service_tier=priority: { input: 0.25 USD, output: 1 USD, cached: 0.125 USD } }, input_max: 128000 }
    gpt-4o-mini-audio-preview-2024-12-17: { input: 0.15 USD, output: 0.60 USD, audio_input: 10 USD, audio_output: 20 USD, each: { web_search_requests: 0.01 USD }, input_max: 128000 }
    gpt-4o-mini-realtime-preview-2024-12-17: { input: 0.60 USD, output: 2.40 USD, cached: 0.30 USD, audio_input: 10 USD, audio_output: 20 USD, each: { web_search_requests: 0.01 USD }, input_max: 128000 }
    gpt-4o-mini-search-preview: { input: 0.15 USD, output: 0.60 USD, cached: 0.075 USD, each: { requests: 0.025 USD, web_search_requests: 0 }, discount: { batch: 50% }, input_max: 128000 }
    gpt-4o-mini-transcribe: { input: 1.25 USD, output: 5 USD, audio_input: 3 USD }
    gpt-4o-mini-tts: { input: 0.60 USD, output: 10 USD, audio_output: 12 USD }
    gpt-4o-search-preview: { input: 2.50 USD, output: 10 USD, cached: 1.25 USD, each: { requests: 0.025 USD, web_search_requests: 0 }, discount: { batch: 50% }, input_max: 128000 }
    gpt-4o-transcribe: { input: 2.50 USD, output: 10 USD, audio_input: 6 USD }
    gpt-4o-transcribe-diarize: { input: 2.50 USD, output: 10 USD, audio_input: 6 USD }
    gpt-5: { input: 1.25 USD, output: 10 USD, cached: 0.125 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50%, flex: 50% }, surcharge: { priority: 100% }, when: { service_tier=fast: 200% }, input_max: 272000 }
    gpt-5-chat: { input: 1.25 USD, output: 10 USD, cached: 0.125 USD, each: { web_search_requests: 0.01 USD }, input_max: 128000 }
    gpt-5-chat-latest: { input: 1.25 USD, output: 10 USD, cached: 0.125 USD, each: { web_search_requests: 0.01 USD }, input_max: 128000 }
    gpt-5-codex: { input: 1.25 USD, output: 10 USD, cached: 0.125 USD, each: { web_search_requests: 0.01 USD }, input_max: 272000 }
    gpt-5-mini: { input: 0.25 USD, output: 2 USD, cached: 0.025 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50%, flex: 50% }, surcharge: { priority: 80% }, when: { service_tier=fast: 180% }, input_max: 272000 }
    gpt-5-nano: { input: 0.05 USD, output: 0.40 USD, cached: 0.005 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50%, flex: 50% }, input_max: 272000 }
    gpt-5-pro: { input: 15 USD, output: 120 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50% }, input_max: 400000 }
    gpt-5-search-api: { input: 1.25 USD, output: 10 USD, cached: 0.125 USD, each: { requests: 0.01 USD, web_search_requests: 0 }, input_max: 272000 }
    gpt-5.1: { input: 1.25 USD, output: 10 USD, cached: 0.125 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50%, flex: 50% }, surcharge: { priority: 100% }, when: { service_tier=fast: 200% }, input_max: 272000 }
    gpt-5.1-chat-latest: { input: 1.25 USD, output: 10 USD, cached: 0.125 USD, each: { web_search_requests: 0.01 USD }, input_max: 128000 }
    gpt-5.1-codex: { input: 1.25 USD, output: 10 USD, cached: 0.125 USD, each: { web_search_requests: 0.01 USD }, input_max: 400000 }
    gpt-5.1-codex-max: { input: 1.25 USD, output: 10 USD, cached: 0.125 USD, each: { web_search_requests: 0.01 USD }, input_max: 400000 }
    gpt-5.1-codex-mini: { input: 0.25 USD, output: 2 USD, cached: 0.025 USD, each: { web_search_requests: 0.01 USD }, input_max: 400000 }
    gpt-5.2: { input: 1.75 USD, output: 14 USD, cached: 0.175 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50%, flex: 50% }, surcharge: { priority: 100% }, when: { service_tier=fast: 200% }, input_max: 272000 }
    gpt-5.2-chat-latest: { input: 1.75 USD, output: 14 USD, cached: 0.175 USD, each: { web_search_requests: 0.01 USD }, input_max: 128000 }
    gpt-5.2-codex: { input: 1.75 USD, output: 14 USD, cached: 0.175 USD, each: { web_search_requests: 0.01 USD }, input_max: 272000 }
    gpt-5.2-pro: { input: 21 USD, output: 168 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50% }, input_max: 272000 }
    gpt-5.3-chat-latest: { input: 1.75 USD, output: 14 USD, cached: 0.175 USD, each: { web_search_requests: 0.01 USD }, input_max: 128000 }
    gpt-5.3-codex: { input: 1.75 USD, output: 14 USD, cached: 0.175 USD, each: { web_search_requests: 0.01 USD }, surcharge: { priority: 100% }, when: { service_tier=fast: 200% }, input_max: 272000 }
    gpt-5.4: { input: 2.50 USD, output: 15 USD, cached: 0.25 USD, each: { web_search_requests: 0.01 USD }, above: { 272000: { input: 5 USD, output: 22.50 USD, cached: 0.50 USD } }, surcharge: { priority: 100% }, when: { service_tier=fast: 200%, service_tier=batch: { input: 1.25 USD, output: 7.50 USD, cached: 0.13 USD, above: { 272000: { input: 2.50 USD, output: 11.25 USD, cached: 0.25 USD } } }, service_tier=flex: { input: 1.25 USD, output: 7.50 USD, cached: 0.13 USD, above: { 272000: { input: 2.50 USD, output: 11.25 USD, cached: 0.25 USD } } } }, input_max: 1050000 }
    gpt-5.4-mini: { input: 0.75 USD, output: 4.50 USD, cached: 0.075 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50%, flex: 50% }, surcharge: { priority: 100% }, when: { service_tier=fast: 200% }, input_max: 272000 }
    gpt-5.4-nano: { input: 0.20 USD, output: 1.25 USD, cached: 0.02 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50%, flex: 50% }, input_max: 272000 }
    gpt-5.4-pro: { input: 30 USD, output: 180 USD, each: { web_search_requests: 0.01 USD }, above: { 272000: { input: 60 USD, output: 270 USD } }, discount: { batch: 50%, flex: 50% }, input_max: 1050000 }
    gpt-5.5: { input: 5 USD, output: 30 USD, cached: 0.50 USD, each: { web_search_requests: 0.01 USD }, above: { 272000: { input: 10 USD, output: 45 USD, cached: 1 USD } }, discount: { batch: 50%, flex: 50% }, surcharge: { priority: 150% }, when: { service_tier=fast: 250% }, input_max: 1050000 }
    gpt-5.5-cyber: { input: 12.50 USD, output: 75 USD, cached: 1.25 USD, each: { web_search_requests: 0.01 USD } }
    gpt-5.5-cyber-preview: { input: 12.50 USD, output: 75 USD, cached: 1.25 USD, each: { web_search_requests: 0.01 USD } }
    gpt-5.5-pro: { input: 30 USD, output: 180 USD, each: { web_search_requests: 0.01 USD }, above: { 272000: { input: 60 USD, output: 270 USD } }, discount: { batch: 50%, flex: 50% }, input_max: 1050000 }
    gpt-5.6: { input: 5 USD, output: 30 USD, cached: 0.50 USD, cache_write: 6.25 USD, cache_write_hour: 12.50 USD, each: { web_search_requests: 0.01 USD }, above: { 272000: { input: 10 USD, output: 45 USD, cached: 1 USD, cache_write: 12.50 USD, cache_write_hour: 25 USD } }, discount: { batch: 50%, flex: 50% }, surcharge: { priority: 100% }, when: { service_tier=fast: 200% }, input_max: 922000 }
    gpt-5.6-cyber: { input: 12.50 USD, output: 75 USD, cached: 1.25 USD, cache_write: 15.625 USD, cache_write_hour: 31.25 USD, each: { web_search_requests: 0.01 USD }, above: { 272000: { input: 25 USD, output: 112.50 USD, cached: 2.50 USD, cache_write: 31.25 USD } }, input_max: 272000 }
    gpt-5.6-luna: { input: 0.20 USD, output: 1.20 USD, cached: 0.02 USD, cache_write: 0.25 USD, cache_write_hour: 0.50 USD, each: { web_search_requests: 0.01 USD }, above: { 272000: { input: 0.40 USD, output: 1.80 USD, cached: 0.04 USD, cache_write: 0.50 USD, cache_write_hour: 1 USD } }, discount: { batch: 50%, flex: 50% }, surcharge: { priority: 100% }, when: { service_tier=fast: 200% }, input_max: 922000 }
    gpt-5.6-sol: { input: 5 USD, output: 30 USD, cached: 0.50 USD, cache_write: 6.25 USD, cache_write_hour: 12.50 USD, each: { web_search_requests: 0.01 USD }, above: { 272000: { input: 10 USD, output: 45 USD, cached: 1 USD, cache_write: 12.50 USD, cache_write_hour: 25 USD } }, discount: { batch: 50%, flex: 50% }, surcharge: { priority: 100% }, when: { service_tier=fast: 200% }, input_max: 922000 }
    gpt-5.6-terra: { input: 2 USD, output: 12 USD, cached: 0.20 USD, cache_write: 2.50 USD, cache_write_hour: 5 USD, each: { web_search_requests: 0.01 USD }, above: { 272000: { input: 4 USD, output: 18 USD, cached: 0.40 USD, cache_write: 5 USD, cache_write_hour: 10 USD } }, discount: { batch: 50%, flex: 50% }, surcharge: { priority: 100% }, when: { service_tier=fast: 200% }, input_max: 922000 }
    gpt-6-astra: { input: 10 USD, output: 50 USD, cached: 1 USD, cache_write: 12.50 USD, cache_write_hour: 25 USD, each: { web_search_requests: 0.01 USD }, above: { 272000: { input: 20 USD, output: 75 USD, cached: 2 USD, cache_write: 25 USD, cache_write_hour: 50 USD } }, discount: { batch: 50%, flex: 50% }, surcharge: { priority: 100%, ultrafast: 500% }, when: { service_tier=fast: 200% }, input_max: 922000 }
    gpt-6-astra-healthcare: { input: 10 USD, output: 50 USD, cached: 1 USD, each: { web_search_requests: 0.01 USD }, above: { 272000: { input: 20 USD, output: 75 USD, cached: 2 USD } }, surcharge: { priority: 100% }, when: { service_tier=fast: 200% }, input_max: 922000 }
    gpt-6-astra-law: { input: 10 USD, output: 50 USD, cached: 1 USD, each: { web_search_requests: 0.01 USD }, above: { 272000: { input: 20 USD, output: 75 USD, cached: 2 USD } }, input_max: 922000 }
    gpt-6-cyber: { input: 20 USD, output: 100 USD, cached: 2 USD, cache_write: 25 USD, cache_write_hour: 50 USD, each: { web_search_requests: 0.01 USD }, above: { 272000: { input: 40 USD, output: 150 USD, cached: 4 USD, cache_write: 50 USD, cache_write_hour: 100 USD } }, input_max: 922000 }
    gpt-6-luna: { input: 0.10 USD, output: 0.50 USD, cached: 0.01 USD, cache_write: 0.125 USD, cache_write_hour: 0.25 USD, each: { web_search_requests: 0.01 USD }, above: { 272000: { input: 0.20 USD, output: 0.75 USD, cached: 0.02 USD, cache_write: 0.25 USD, cache_write_hour: 0.50 USD } }, discount: { batch: 50%, flex: 50% }, surcharge: { priority: 100% }, when: { service_tier=fast: 200% }, input_max: 922000 }
    gpt-6-rosalind: { input: 10 USD, output: 50 USD, cached: 1 USD, cache_write: 12.50 USD, cache_write_hour: 25 USD, each: { web_search_requests: 0.01 USD }, above: { 272000: { input: 20 USD, output: 75 USD, cached: 2 USD, cache_write: 25 USD, cache_write_hour: 50 USD } }, input_max: 922000 }
    gpt-6-sol: { input: 2 USD, output: 10 USD, cached: 0.20 USD, cache_write: 2.50 USD, cache_write_hour: 5 USD, each: { web_search_requests: 0.01 USD }, above: { 272000: { input: 4 USD, output: 15 USD, cached: 0.40 USD, cache_write: 5 USD, cache_write_hour: 10 USD } }, discount: { batch: 50%, flex: 50% }, surcharge: { priority: 100% }, when: { service_tier=fast: 200% }, input_max: 922000 }
    gpt-6.1-sol: { input: 2 USD, output: 10 USD, cached: 0.10 USD, cache_write: 2.50 USD, cache_write_hour: 5 USD, each: { web_search_requests: 0.01 USD }, above: { 272000: { input: 4 USD, output: 15 USD, cached: 0.20 USD, cache_write: 5 USD, cache_write_hour: 10 USD } }, discount: { batch: 50%, flex: 50% }, surcharge: { priority: 100%, ultrafast: 500% }, when: { service_tier=fast: 200% }, input_max: 922000 }
    gpt-6.1-sol-healthcare: { input: 2 USD, output: 10 USD, cached: 0.10 USD, each: { web_search_requests: 0.01 USD }, above: { 272000: { input: 4 USD, output: 15 USD, cached: 0.20 USD } }, surcharge: { priority: 100% }, when: { service_tier=fast: 200% }, input_max: 922000 }
    gpt-6.1-terra: { input: 1 USD, output: 5 USD, cached: 0.05 USD, cache_write: 1.25 USD, cache_write_hour: 2.50 USD, each: { web_search_requests: 0.01 USD }, above: { 272000: { input: 2 USD, output: 7.50 USD, cached: 0.10 USD, cache_write: 2.50 USD, cache_write_hour: 5 USD } }, discount: { batch: 50%, flex: 50% }, surcharge: { priority: 100% }, when: { service_tier=fast: 200% }, input_max: 922000 }
    gpt-6.2-astra: { input: 8 USD, output: 40 USD, cached: 0.40 USD, cache_write: 10 USD, cache_write_hour: 20 USD, each: { web_search_requests: 0.01 USD }, above: { 272000: { input: 16 USD, output: 60 USD, cached: 0.80 USD, cache_write: 20 USD, cache_write_hour: 40 USD } }, discount: { batch: 50% }, surcharge: { priority: 100%, ultrafast: 200% }, when: { service_tier=fast: 200% }, input_max: 922000 }
    gpt-6.2-astra-healthcare: { input: 8 USD, output: 40 USD, cached: 0.40 USD, cache_write: 10 USD, cache_write_hour: 20 USD, each: { web_search_requests: 0.01 USD }, above: { 272000: { input: 16 USD, output: 60 USD, cached: 0.80 USD, cache_write: 20 USD, cache_write_hour: 40 USD } }, surcharge: { priority: 100% }, when: { service_tier=fast: 200% }, input_max: 922000 }
    gpt-6.2-astra-law: { input: 8 USD, output: 40 USD, cached: 0.40 USD, cache_write: 10 USD, cache_write_hour: 20 USD, each: { web_search_requests: 0.01 USD }, above: { 272000: { input: 16 USD, output: 60 USD, cached: 0.80 USD, cache_write: 20 USD, cache_write_hour: 40 USD } }, input_max: 922000 }
    gpt-6.2-sol: { input: 2 USD, output: 10 USD, cached: 0.10 USD, cache_write: 2.50 USD, cache_write_hour: 5 USD, each: { web_search_requests: 0.01 USD }, above: { 272000: { input: 4 USD, output: 15 USD, cached: 0.20 USD, cache_write: 5 USD, cache_write_hour: 10 USD } }, discount: { batch: 50% }, surcharge: { priority: 100%, ultrafast: 200% }, when: { service_tier=fast: 200% }, input_max: 922000 }
    gpt-6.2-sol-healthcare: { input: 2 USD, output: 10 USD, cached: 0.10 USD, cache_write: 2.50 USD, cache_write_hour: 5 USD, each: { web_search_requests: 0.01 USD }, above: { 272000: { input: 4 USD, output: 15 USD, cached: 0.20 USD, cache_write: 5 USD, cache_write_hour: 10 USD } }, surcharge: { priority: 100% }, when: { service_tier=fast: 200% }, input_max: 922000 }
    gpt-6.3-astra: { input: 8 USD, output: 40 USD, cached: 0.40 USD, cache_write: 10 USD, cache_write_hour: 20 USD, each: { web_search_requests: 0.01 USD }, above: { 272000: { input: 16 USD, output: 60 USD, cached: 0.80 USD, cache_write: 20 USD, cache_write_hour: 40 USD } }, discount: { batch: 50% }, surcharge: { priority: 100% }, when: { service_tier=fast: 200% }, input_max: 922000 }
    gpt-astra-latest: { input: 8 USD, output: 40 USD, cached: 0.40 USD, cache_write: 10 USD, cache_write_hour: 20 USD, each: { web_search_requests: 0.01 USD }, above: { 272000: { input: 16 USD, output: 60 USD, cached: 0.80 USD, cache_write: 20 USD, cache_write_hour: 40 USD } }, discount: { batch: 50% }, surcharge: { priority: 100% }, when: { service_tier=fast: 200% }, input_max: 922000 }
    gpt-audio: { input: 2.50 USD, output: 10 USD, audio_input: 32 USD, audio_output: 64 USD, each: { web_search_requests: 0.01 USD }, input_max: 128000 }
    gpt-audio-1.5: { input: 2.50 USD, output: 10 USD, audio_input: 32 USD, audio_output: 64 USD, each: { web_search_requests: 0.01 USD }, input_max: 128000 }
    gpt-audio-mini: { input: 0.60 USD, output: 2.40 USD, audio_input: 10 USD, audio_output: 20 USD, each: { web_search_requests: 0.01 USD }, input_max: 128000 }
    gpt-daybreak-blue-latest: { input: 5 USD, output: 30 USD, cached: 0.50 USD, cache_write: 6.25 USD, each: { web_search_requests: 0.01 USD }, above: { 272000: { input: 10 USD, output: 45 USD, cached: 1 USD, cache_write: 12.50 USD } }, input_max: 922000 }
    gpt-daybreak-red-latest: { input: 12.50 USD, output: 75 USD, cached: 1.25 USD, cache_write: 15.625 USD, each: { web_search_requests: 0.01 USD }, above: { 272000: { input: 25 USD, output: 112.50 USD, cached: 2.50 USD, cache_write: 31.25 USD } }, input_max: 272000 }
    gpt-image-1: { input: 5 USD, output: 40 USD, cached: 1.25 USD, per_million: { cached_image: 2.50 USD, image_input: 10 USD, image_output: 40 USD }, when: { service_tier=batch: { input: 2.50 USD, output: 20 USD, cached: 0.63 USD, per_million: { cached_image: 1.25 USD, image_input: 5 USD, image_output: 20 USD } } } }
    gpt-image-1-mini: { input: 2 USD, output: 8 USD, cached: 0.20 USD, per_million: { cached_image: 0.25 USD, image_input: 2.50 USD, image_output: 8 USD }, when: { service_tier=batch: { input: 1 USD, output: 4 USD, cached: 0.10 USD, per_million: { cached_image: 0.13 USD, image_input: 1.25 USD, image_output: 4 USD } } } }
    gpt-image-1.5: { input: 5 USD, output: 10 USD, cached: 1.25 USD, per_million: { cached_image: 2 USD, image_input: 8 USD, image_output: 32 USD }, when: { service_tier=batch: { input: 2.50 USD, output: 5 USD, cached: 0.63 USD, per_million: { cached_image: 1 USD, image_input: 4 USD, image_output: 16 USD } } } }
    gpt-image-2: { input: 5 USD, output: 30 USD, cached: 1.25 USD, per_million: { cached_image: 2 USD, image_input: 8 USD, image_output: 30 USD }, discount: { batch: 50% } }
    gpt-image-2.5-flare: { input: 5 USD, output: 30 USD, cached: 1.25 USD, per_million: { cached_image: 2 USD, image_input: 8 USD, image_output: 30 USD }, discount: { batch: 50% } }
    gpt-image-2.5-sunburst: { input: 5 USD, output: 30 USD, cached: 1.25 USD, per_million: { cached_image: 2 USD, image_input: 8 USD, image_output: 30 USD }, discount: { batch: 50% } }
    gpt-image-2.6-flare: { input: 5 USD, output: 30 USD, cached: 1.25 USD, per_million: { cached_image: 2 USD, image_input: 8 USD, image_output: 30 USD }, discount: { batch: 50% } }
    gpt-image-2.6-sunburst: { input: 5 USD, output: 30 USD, cached: 1.25 USD, per_million: { cached_image: 2 USD, image_input: 8 USD, image_output: 30 USD }, discount: { batch: 50% } }
    gpt-live-transcribe: { per_million: { seconds: 283.333334 USD } }
    gpt-luna-latest: { input: 0.10 USD, output: 0.50 USD, cached: 0.01 USD, cache_write: 0.125 USD, cache_write_hour: 0.25 USD, each: { web_search_requests: 0.01 USD }, above: { 272000: { input: 0.20 USD, output: 0.75 USD, cached: 0.02 USD, cache_write: 0.25 USD, cache_write_hour: 0.50 USD } }, discount: { batch: 50%, flex: 50% }, surcharge: { priority: 100% }, when: { service_tier=fast: 200% }, input_max: 922000 }
    gpt-mini-latest: { input: 0.75 USD, output: 4.50 USD, cached: 0.075 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50%, flex: 50% }, surcharge: { priority: 100% }, when: { service_tier=fast: 200% }, input_max: 272000 }
    gpt-realtime: { input: 4 USD, output: 16 USD, cached: 0.40 USD, audio_input: 32 USD, audio_output: 64 USD, per_million: { cached_audio: 0.40 USD, cached_image: 0.50 USD, image_input: 5 USD }, each: { web_search_requests: 0.01 USD }, input_max: 32000 }
    gpt-realtime-1.5: { input: 4 USD, output: 16 USD, cached: 0.40 USD, audio_input: 32 USD, audio_output: 64 USD, per_million: { cached_audio: 0.40 USD, cached_image: 0.50 USD, image_input: 5 USD }, each: { web_search_requests: 0.01 USD }, input_max: 32000 }
    gpt-realtime-2: { input: 4 USD, output: 24 USD, cached: 0.40 USD, audio_input: 32 USD, audio_output: 64 USD, per_million: { cached_audio: 0.40 USD, cached_image: 0.50 USD, image_input: 5 USD }, each: { web_search_requests: 0.01 USD }, input_max: 128000 }
    gpt-realtime-2.1: { input: 4 USD, output: 24 USD, cached: 0.40 USD, audio_input: 32 USD, audio_output: 64 USD, per_million: { cached_audio: 0.40 USD, cached_image: 0.50 USD, image_input: 5 USD }, each: { web_search_requests: 0.01 USD }, input_max: 128000 }
    gpt-realtime-2.1-mini: { input: 0.60 USD, output: 2.40 USD, cached: 0.06 USD, audio_input: 10 USD, audio_output: 20 USD, per_million: { cached_audio: 0.30 USD, cached_image: 0.08 USD, image_input: 0.80 USD }, each: { web_search_requests: 0.01 USD }, input_max: 128000 }
    gpt-realtime-mini: { input: 0.60 USD, output: 2.40 USD, cached: 0.06 USD, audio_input: 10 USD, audio_output: 20 USD, per_million: { cached_audio: 0.30 USD, cached_image: 0.08 USD, image_input: 0.80 USD }, each: { web_search_requests: 0.01 USD }, input_max: 32000 }
    gpt-realtime-whisper: { per_million: { seconds: 283.333334 USD } }
    gpt-rosalind-discovery: { input: 5 USD, output: 25 USD, cached: 0.50 USD, each: { web_search_requests: 0.01 USD } }
    gpt-rosalind-research: { input: 5 USD, output: 25 USD, cached: 0.50 USD, each: { web_search_requests: 0.01 USD } }
    gpt-sol-latest: { input: 2 USD, output: 10 USD, cached: 0.10 USD, cache_write: 2.50 USD, cache_write_hour: 5 USD, each: { web_search_requests: 0.01 USD }, above: { 272000: { input: 4 USD, output: 15 USD, cached: 0.20 USD, cache_write: 5 USD, cache_write_hour: 10 USD } }, discount: { batch: 50% }, surcharge: { priority: 100%, ultrafast: 200% }, when: { service_tier=fast: 200% }, input_max: 922000 }
    gpt-terra-latest: { input: 1 USD, output: 5 USD, cached: 0.05 USD, cache_write: 1.25 USD, cache_write_hour: 2.50 USD, each: { web_search_requests: 0.01 USD }, above: { 272000: { input: 2 USD, output: 7.50 USD, cached: 0.10 USD, cache_write: 2.50 USD, cache_write_hour: 5 USD } }, discount: { batch: 50%, flex: 50% }, surcharge: { priority: 100% }, when: { service_tier=fast: 200% }, input_max: 922000 }
    gpt-transcribe: { per_million: { seconds: 75 USD } }
    learnlm-1.5-pro-experimental: { input: 0, output: 0, each: { web_search_requests: 0.014 USD }, above: { 128000: { input: 0, output: 0 } }, input_max: 32767 }
    nano-banana-latest: { input: 1.50 USD, output: 7.50 USD, per_million: { image_output: 30 USD }, each: { web_search_requests: 0.014 USD }, discount: { batch: 50% } }
    nano-banana-pro-preview: { input: 2 USD, output: 12 USD, per_million: { image_output: 120 USD }, each: { web_search_requests: 0.014 USD }, discount: { batch: 50%, flex: 50% }, surcharge: { priority: 80% }, when: { service_tier=fast: 180% } }
    o1: { input: 15 USD, output: 60 USD, cached: 7.50 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50% }, input_max: 200000 }
    o1-pro: { input: 150 USD, output: 600 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50% }, input_max: 200000 }
    o3: { input: 2 USD, output: 8 USD, cached: 0.50 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50%, flex: 50% }, surcharge: { priority: 75% }, when: { service_tier=fast: 175% }, input_max: 200000 }
    o3-deep-research: { input: 10 USD, output: 40 USD, cached: 2.50 USD, each: { web_search_requests: 0.01 USD }, input_max: 200000 }
    o3-mini: { input: 1.10 USD, output: 4.40 USD, cached: 0.55 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50% }, input_max: 200000 }
    o3-pro: { input: 20 USD, output: 80 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50% }, input_max: 200000 }
    o4-mini: { input: 1.10 USD, output: 4.40 USD, cached: 0.275 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50% }, when: { service_tier=fast: { input: 2 USD, output: 8 USD, cached: 0.50 USD }, service_tier=flex: { input: 0.55 USD, output: 2.20 USD, cached: 0.138 USD }, service_tier=priority: { input: 2 USD, output: 8 USD, cached: 0.50 USD } }, input_max: 200000 }
    o4-mini-deep-research: { input: 2 USD, output: 8 USD, cached: 0.50 USD, each: { web_search_requests: 0.01 USD }, input_max: 200000 }
    omni-moderation-2024-09-26: { input: 0, output: 0 }
    omni-moderation-csam-latest: { input: 0, output: 0 }
    omni-moderation-latest: { input: 0, output: 0 }
    text-embedding-3-large: { input: 0.13 USD, output: 0, discount: { batch: 50% } }
    text-embedding-3-small: { input: 0.02 USD, output: 0, discount: { batch: 50% } }
    text-embedding-ada-002: { input: 0.10 USD, output: 0 }
    text-embedding-ada-002-v2: { input: 0.10 USD, output: 0, discount: { batch: 50% } }
    tts-1: { per_million: { characters: 15 USD } }
    tts-1-hd: { per_million: { characters: 30 USD } }
    whisper-1: { per_million: { seconds: 100 USD } }
    # Retired models that cost more than the guess for their family.
    claude-opus-4: { input: 15 USD, output: 75 USD, cached: 1.50 USD, cache_write: 18.75 USD, cache_write_hour: 30 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50% }, input_max: 200000 }
    claude-opus-4-0: { input: 15 USD, output: 75 USD, cached: 1.50 USD, cache_write: 18.75 USD, cache_write_hour: 30 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50% }, input_max: 200000 }
    claude-opus-4-1: { input: 15 USD, output: 75 USD, cached: 1.50 USD, cache_write: 18.75 USD, cache_write_hour: 30 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50% }, input_max: 200000 }
    claude-sonnet-4: { input: 3 USD, output: 15 USD, cached: 0.30 USD, cache_write: 3.75 USD, cache_write_hour: 6 USD, each: { web_search_requests: 0.01 USD }, above: { 200000: { input: 6 USD, output: 22.50 USD, cached: 0.60 USD, cache_write: 7.50 USD } }, discount: { batch: 50% }, input_max: 200000 }
    claude-sonnet-4-0: { input: 3 USD, output: 15 USD, cached: 0.30 USD, cache_write: 3.75 USD, cache_write_hour: 6 USD, each: { web_search_requests: 0.01 USD }, above: { 200000: { input: 6 USD, output: 22.50 USD, cached: 0.60 USD, cache_write: 7.50 USD } }, discount: { batch: 50% }, input_max: 200000 }
    # Guesses: a new Claude has the price of the newest member of its family.
    "claude-fable-*": { input: 8 USD, output: 40 USD, cached: 0.20 USD, cache_write: 10 USD, cache_write_hour: 16 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50% }, when: { inference_geo=us: 110%, speed=fast: 200% }, input_max: 1000000 }
    "claude-haiku-*": { input: 0.10 USD, output: 0.50 USD, cached: 0.01 USD, cache_write: 0.125 USD, cache_write_hour: 0.20 USD, each: { web_search_requests: 0.01 USD }, above: { 100000: { input: 0.50 USD, output: 2.50 USD, cached: 0.05 USD, cache_write: 0.625 USD, cache_write_hour: 1 USD } }, discount: { batch: 50% }, when: { inference_geo=us: 110% }, input_max: 1000000 }
    "claude-mythos-*": { input: 8 USD, output: 40 USD, cached: 0.20 USD, cache_write: 10 USD, cache_write_hour: 16 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50% }, when: { inference_geo=us: 110%, speed=fast: 200% }, input_max: 1000000 }
    "claude-opus-*": { input: 4 USD, output: 20 USD, cached: 0.20 USD, cache_write: 5 USD, cache_write_hour: 8 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50% }, when: { inference_geo=us: 110%, speed=fast: 200% }, input_max: 1000000 }
    "claude-sonnet-*": { input: 2 USD, output: 10 USD, cached: 0.10 USD, cache_write: 2.50 USD, cache_write_hour: 4 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50% }, when: { inference_geo=us: 110% }, input_max: 1000000 }
