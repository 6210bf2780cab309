# The dated entries in the first plan of release 0.6.0 that have the token prices of their plain entries, and these plain entries.
# Installations still have them, so never change this file. twins.rs reads it.
# From the price list of LiteLLM 1.115.1 (https://github.com/BerriAI/litellm, MIT licence).
schema: admissionBudget.v1
currency: USD
routes: [{ name: all }]
limits: {}
prices:
  models:
    claude-haiku-4-5: { input: 1 USD, output: 5 USD, cached: 0.10 USD, cache_write: 1.25 USD, cache_write_hour: 2 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50% }, input_max: 200000 }
    claude-haiku-4-5-20251001: { input: 1 USD, output: 5 USD, cached: 0.10 USD, cache_write: 1.25 USD, cache_write_hour: 2 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50% }, input_max: 200000 }
    claude-opus-4-5: { input: 5 USD, output: 25 USD, cached: 0.50 USD, cache_write: 6.25 USD, cache_write_hour: 10 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50% }, input_max: 200000 }
    claude-opus-4-5-20251101: { input: 5 USD, output: 25 USD, cached: 0.50 USD, cache_write: 6.25 USD, cache_write_hour: 10 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50% }, input_max: 200000 }
    claude-opus-4-6: { input: 5 USD, output: 25 USD, cached: 0.50 USD, cache_write: 6.25 USD, cache_write_hour: 10 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50% }, when: { inference_geo=us: 110% }, input_max: 1000000 }
    claude-opus-4-6-20260205: { input: 5 USD, output: 25 USD, cached: 0.50 USD, cache_write: 6.25 USD, cache_write_hour: 10 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50% }, when: { inference_geo=us: 110% }, input_max: 1000000 }
    claude-opus-4-7: { input: 5 USD, output: 25 USD, cached: 0.50 USD, cache_write: 6.25 USD, cache_write_hour: 10 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50% }, when: { inference_geo=us: 110% }, input_max: 1000000 }
    claude-opus-4-7-20260416: { input: 5 USD, output: 25 USD, cached: 0.50 USD, cache_write: 6.25 USD, cache_write_hour: 10 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50% }, when: { inference_geo=us: 110% }, input_max: 1000000 }
    claude-sonnet-4-5: { input: 3 USD, output: 15 USD, cached: 0.30 USD, cache_write: 3.75 USD, cache_write_hour: 6 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50% }, input_max: 200000 }
    claude-sonnet-4-5-20250929: { input: 3 USD, output: 15 USD, cached: 0.30 USD, cache_write: 3.75 USD, cache_write_hour: 6 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50% }, input_max: 200000 }
    computer-use-preview: { input: 3 USD, output: 12 USD, each: { web_search_requests: 0.01 USD }, input_max: 8192 }
    computer-use-preview-2025-03-11: { input: 3 USD, output: 12 USD, each: { web_search_requests: 0.01 USD }, input_max: 8192 }
    ft:gpt-3.5-turbo: { input: 3 USD, output: 6 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50% }, input_max: 16385 }
    ft:gpt-3.5-turbo-0125: { input: 3 USD, output: 6 USD, each: { web_search_requests: 0.01 USD }, input_max: 16385 }
    ft:gpt-3.5-turbo-0613: { input: 3 USD, output: 6 USD, each: { web_search_requests: 0.01 USD }, input_max: 4096 }
    ft:gpt-3.5-turbo-1106: { input: 3 USD, output: 6 USD, each: { web_search_requests: 0.01 USD }, input_max: 16385 }
    gpt-3.5-turbo: { input: 0.50 USD, output: 1.50 USD, each: { web_search_requests: 0.01 USD }, input_max: 16385 }
    gpt-3.5-turbo-0125: { input: 0.50 USD, output: 1.50 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50% }, input_max: 16385 }
    gpt-4: { input: 30 USD, output: 60 USD, each: { web_search_requests: 0.01 USD }, input_max: 8192 }
    gpt-4-0613: { input: 30 USD, output: 60 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50% }, input_max: 8192 }
    gpt-4-turbo: { input: 10 USD, output: 30 USD, each: { web_search_requests: 0.01 USD }, input_max: 128000 }
    gpt-4-turbo-2024-04-09: { input: 10 USD, output: 30 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50% }, input_max: 128000 }
    gpt-4.1: { input: 2 USD, output: 8 USD, cached: 0.50 USD, each: { web_search_requests: 0.025 USD }, discount: { batch: 50% }, surcharge: { priority: 75% }, when: { service_tier=fast: 175% }, input_max: 1047576 }
    gpt-4.1-2025-04-14: { input: 2 USD, output: 8 USD, cached: 0.50 USD, each: { web_search_requests: 0.025 USD }, discount: { batch: 50% }, surcharge: { priority: 75% }, when: { service_tier=fast: 175% }, input_max: 1047576 }
    gpt-4.1-mini: { input: 0.40 USD, output: 1.60 USD, cached: 0.10 USD, each: { web_search_requests: 0.025 USD }, discount: { batch: 50% }, surcharge: { priority: 75% }, when: { service_tier=fast: 175% }, input_max: 1047576 }
    gpt-4.1-mini-2025-04-14: { input: 0.40 USD, output: 1.60 USD, cached: 0.10 USD, each: { web_search_requests: 0.025 USD }, discount: { batch: 50% }, surcharge: { priority: 75% }, when: { service_tier=fast: 175% }, input_max: 1047576 }
    gpt-4.1-nano: { input: 0.10 USD, output: 0.40 USD, cached: 0.025 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50% }, surcharge: { priority: 100% }, when: { service_tier=fast: 200% }, input_max: 1047576 }
    gpt-4.1-nano-2025-04-14: { input: 0.10 USD, output: 0.40 USD, cached: 0.025 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50% }, surcharge: { priority: 100% }, when: { service_tier=fast: 200% }, input_max: 1047576 }
    gpt-4o: { input: 2.50 USD, output: 10 USD, cached: 1.25 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50% }, surcharge: { priority: 70% }, when: { service_tier=fast: 170% }, input_max: 128000 }
    gpt-4o-2024-08-06: { input: 2.50 USD, output: 10 USD, cached: 1.25 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50% }, surcharge: { priority: 70% }, when: { service_tier=fast: 170% }, input_max: 128000 }
    gpt-4o-2024-11-20: { input: 2.50 USD, output: 10 USD, cached: 1.25 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50% }, surcharge: { priority: 70% }, when: { service_tier=fast: 170% }, input_max: 128000 }
    gpt-4o-mini: { input: 0.15 USD, output: 0.60 USD, cached: 0.075 USD, each: { web_search_requests: 0.025 USD }, discount: { batch: 50% }, when: { service_tier=fast: { input: 0.25 USD, output: 1 USD, cached: 0.125 USD }, service_tier=priority: { input: 0.25 USD, output: 1 USD, cached: 0.125 USD } }, input_max: 128000 }
    gpt-4o-mini-2024-07-18: { input: 0.15 USD, output: 0.60 USD, cached: 0.075 USD, each: { web_search_requests: 0.025 USD }, discount: { batch: 50% }, when: { service_tier=fast: { input: 0.25 USD, output: 1 USD, cached: 0.125 USD }, service_tier=priority: { input: 0.25 USD, output: 1 USD, cached: 0.125 USD } }, input_max: 128000 }
    gpt-4o-mini-search-preview: { input: 0.15 USD, output: 0.60 USD, cached: 0.075 USD, each: { requests: 0.025 USD, web_search_requests: 0 }, discount: { batch: 50% }, input_max: 128000 }
    gpt-4o-mini-search-preview-2025-03-11: { input: 0.15 USD, output: 0.60 USD, cached: 0.075 USD, each: { requests: 0.025 USD, web_search_requests: 0 }, discount: { batch: 50% }, input_max: 128000 }
    gpt-4o-mini-transcribe: { input: 1.25 USD, output: 5 USD, audio_input: 3 USD }
    gpt-4o-mini-transcribe-2025-03-20: { input: 1.25 USD, output: 5 USD, audio_input: 3 USD }
    gpt-4o-mini-transcribe-2025-12-15: { input: 1.25 USD, output: 5 USD, audio_input: 3 USD }
    gpt-4o-mini-tts: { input: 0.60 USD, output: 10 USD, audio_output: 12 USD }
    gpt-4o-mini-tts-2025-03-20: { input: 0.60 USD, output: 10 USD, audio_output: 12 USD }
    gpt-4o-mini-tts-2025-12-15: { input: 0.60 USD, output: 10 USD, audio_output: 12 USD }
    gpt-4o-search-preview: { input: 2.50 USD, output: 10 USD, cached: 1.25 USD, each: { requests: 0.025 USD, web_search_requests: 0 }, discount: { batch: 50% }, input_max: 128000 }
    gpt-4o-search-preview-2025-03-11: { input: 2.50 USD, output: 10 USD, cached: 1.25 USD, each: { requests: 0.025 USD, web_search_requests: 0 }, discount: { batch: 50% }, input_max: 128000 }
    gpt-5: { input: 1.25 USD, output: 10 USD, cached: 0.125 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50%, flex: 50% }, surcharge: { priority: 100% }, when: { service_tier=fast: 200% }, input_max: 272000 }
    gpt-5-2025-08-07: { input: 1.25 USD, output: 10 USD, cached: 0.125 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50%, flex: 50% }, surcharge: { priority: 100% }, when: { service_tier=fast: 200% }, input_max: 272000 }
    gpt-5-mini: { input: 0.25 USD, output: 2 USD, cached: 0.025 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50%, flex: 50% }, surcharge: { priority: 80% }, when: { service_tier=fast: 180% }, input_max: 272000 }
    gpt-5-mini-2025-08-07: { input: 0.25 USD, output: 2 USD, cached: 0.025 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50%, flex: 50% }, surcharge: { priority: 80% }, when: { service_tier=fast: 180% }, input_max: 272000 }
    gpt-5-nano: { input: 0.05 USD, output: 0.40 USD, cached: 0.005 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50%, flex: 50% }, input_max: 272000 }
    gpt-5-nano-2025-08-07: { input: 0.05 USD, output: 0.40 USD, cached: 0.005 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50%, flex: 50% }, input_max: 272000 }
    gpt-5-pro: { input: 15 USD, output: 120 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50% }, input_max: 400000 }
    gpt-5-pro-2025-10-06: { input: 15 USD, output: 120 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50% }, input_max: 400000 }
    gpt-5-search-api: { input: 1.25 USD, output: 10 USD, cached: 0.125 USD, each: { requests: 0.01 USD, web_search_requests: 0 }, input_max: 272000 }
    gpt-5-search-api-2025-10-14: { input: 1.25 USD, output: 10 USD, cached: 0.125 USD, each: { requests: 0.01 USD, web_search_requests: 0 }, input_max: 272000 }
    gpt-5.1: { input: 1.25 USD, output: 10 USD, cached: 0.125 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50%, flex: 50% }, surcharge: { priority: 100% }, when: { service_tier=fast: 200% }, input_max: 272000 }
    gpt-5.1-2025-11-13: { input: 1.25 USD, output: 10 USD, cached: 0.125 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50%, flex: 50% }, surcharge: { priority: 100% }, when: { service_tier=fast: 200% }, input_max: 272000 }
    gpt-5.2: { input: 1.75 USD, output: 14 USD, cached: 0.175 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50%, flex: 50% }, surcharge: { priority: 100% }, when: { service_tier=fast: 200% }, input_max: 272000 }
    gpt-5.2-2025-12-11: { input: 1.75 USD, output: 14 USD, cached: 0.175 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50%, flex: 50% }, surcharge: { priority: 100% }, when: { service_tier=fast: 200% }, input_max: 272000 }
    gpt-5.2-pro: { input: 21 USD, output: 168 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50% }, input_max: 272000 }
    gpt-5.2-pro-2025-12-11: { input: 21 USD, output: 168 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50% }, input_max: 272000 }
    gpt-5.4: { input: 2.50 USD, output: 15 USD, cached: 0.25 USD, each: { web_search_requests: 0.01 USD }, above: { 272000: { input: 5 USD, output: 22.50 USD, cached: 0.50 USD } }, surcharge: { priority: 100% }, when: { service_tier=fast: 200%, service_tier=batch: { input: 1.25 USD, output: 7.50 USD, cached: 0.13 USD, above: { 272000: { input: 2.50 USD, output: 11.25 USD, cached: 0.25 USD } } }, service_tier=flex: { input: 1.25 USD, output: 7.50 USD, cached: 0.13 USD, above: { 272000: { input: 2.50 USD, output: 11.25 USD, cached: 0.25 USD } } } }, input_max: 1050000 }
    gpt-5.4-2026-03-05: { input: 2.50 USD, output: 15 USD, cached: 0.25 USD, each: { web_search_requests: 0.01 USD }, above: { 272000: { input: 5 USD, output: 22.50 USD, cached: 0.50 USD } }, surcharge: { priority: 100% }, when: { service_tier=fast: 200%, service_tier=batch: { input: 1.25 USD, output: 7.50 USD, cached: 0.13 USD, above: { 272000: { input: 2.50 USD, output: 11.25 USD, cached: 0.25 USD } } }, service_tier=flex: { input: 1.25 USD, output: 7.50 USD, cached: 0.13 USD, above: { 272000: { input: 2.50 USD, output: 11.25 USD, cached: 0.25 USD } } } }, input_max: 1050000 }
    gpt-5.4-mini: { input: 0.75 USD, output: 4.50 USD, cached: 0.075 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50%, flex: 50% }, surcharge: { priority: 100% }, when: { service_tier=fast: 200% }, input_max: 272000 }
    gpt-5.4-mini-2026-03-17: { input: 0.75 USD, output: 4.50 USD, cached: 0.075 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50%, flex: 50% }, surcharge: { priority: 100% }, when: { service_tier=fast: 200% }, input_max: 272000 }
    gpt-5.4-nano: { input: 0.20 USD, output: 1.25 USD, cached: 0.02 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50%, flex: 50% }, input_max: 272000 }
    gpt-5.4-nano-2026-03-17: { input: 0.20 USD, output: 1.25 USD, cached: 0.02 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50%, flex: 50% }, input_max: 272000 }
    gpt-5.4-pro: { input: 30 USD, output: 180 USD, each: { web_search_requests: 0.01 USD }, above: { 272000: { input: 60 USD, output: 270 USD } }, discount: { batch: 50%, flex: 50% }, input_max: 1050000 }
    gpt-5.4-pro-2026-03-05: { input: 30 USD, output: 180 USD, each: { web_search_requests: 0.01 USD }, above: { 272000: { input: 60 USD, output: 270 USD } }, discount: { batch: 50%, flex: 50% }, input_max: 1050000 }
    gpt-5.5: { input: 5 USD, output: 30 USD, cached: 0.50 USD, each: { web_search_requests: 0.01 USD }, above: { 272000: { input: 10 USD, output: 45 USD, cached: 1 USD } }, discount: { batch: 50%, flex: 50% }, surcharge: { priority: 150% }, when: { service_tier=fast: 250% }, input_max: 1050000 }
    gpt-5.5-2026-04-23: { input: 5 USD, output: 30 USD, cached: 0.50 USD, each: { web_search_requests: 0.01 USD }, above: { 272000: { input: 10 USD, output: 45 USD, cached: 1 USD } }, discount: { batch: 50%, flex: 50% }, surcharge: { priority: 150% }, when: { service_tier=fast: 250% }, input_max: 1050000 }
    gpt-5.5-pro: { input: 30 USD, output: 180 USD, each: { web_search_requests: 0.01 USD }, above: { 272000: { input: 60 USD, output: 270 USD } }, discount: { batch: 50%, flex: 50% }, input_max: 1050000 }
    gpt-5.5-pro-2026-04-23: { input: 30 USD, output: 180 USD, each: { web_search_requests: 0.01 USD }, above: { 272000: { input: 60 USD, output: 270 USD } }, discount: { batch: 50%, flex: 50% }, input_max: 1050000 }
    gpt-audio: { input: 2.50 USD, output: 10 USD, audio_input: 32 USD, audio_output: 64 USD, each: { web_search_requests: 0.01 USD }, input_max: 128000 }
    gpt-audio-2025-08-28: { input: 2.50 USD, output: 10 USD, audio_input: 32 USD, audio_output: 64 USD, each: { web_search_requests: 0.01 USD }, input_max: 128000 }
    gpt-audio-mini: { input: 0.60 USD, output: 2.40 USD, audio_input: 10 USD, audio_output: 20 USD, each: { web_search_requests: 0.01 USD }, input_max: 128000 }
    gpt-audio-mini-2025-10-06: { input: 0.60 USD, output: 2.40 USD, audio_input: 10 USD, audio_output: 20 USD, each: { web_search_requests: 0.01 USD }, input_max: 128000 }
    gpt-audio-mini-2025-12-15: { input: 0.60 USD, output: 2.40 USD, audio_input: 10 USD, audio_output: 20 USD, each: { web_search_requests: 0.01 USD }, input_max: 128000 }
    gpt-image-1.5: { input: 5 USD, output: 10 USD, cached: 1.25 USD, per_million: { cached_image: 2 USD, image_input: 8 USD, image_output: 32 USD }, when: { service_tier=batch: { input: 2.50 USD, output: 5 USD, cached: 0.63 USD, per_million: { cached_image: 1 USD, image_input: 4 USD, image_output: 16 USD } } } }
    gpt-image-1.5-2025-12-16: { input: 5 USD, output: 10 USD, cached: 1.25 USD, per_million: { cached_image: 2 USD, image_input: 8 USD, image_output: 32 USD }, when: { service_tier=batch: { input: 2.50 USD, output: 5 USD, cached: 0.63 USD, per_million: { cached_image: 1 USD, image_input: 4 USD, image_output: 16 USD } } } }
    gpt-image-2: { input: 5 USD, output: 30 USD, cached: 1.25 USD, per_million: { cached_image: 2 USD, image_input: 8 USD, image_output: 30 USD }, discount: { batch: 50% } }
    gpt-image-2-2026-04-21: { input: 5 USD, output: 30 USD, cached: 1.25 USD, per_million: { cached_image: 2 USD, image_input: 8 USD, image_output: 30 USD } }
    gpt-image-2.5-flare: { input: 5 USD, output: 30 USD, cached: 1.25 USD, per_million: { cached_image: 2 USD, image_input: 8 USD, image_output: 30 USD }, discount: { batch: 50% } }
    gpt-image-2.5-flare-2026-09-08: { input: 5 USD, output: 30 USD, cached: 1.25 USD, per_million: { cached_image: 2 USD, image_input: 8 USD, image_output: 30 USD } }
    gpt-image-2.5-sunburst: { input: 5 USD, output: 30 USD, cached: 1.25 USD, per_million: { cached_image: 2 USD, image_input: 8 USD, image_output: 30 USD }, discount: { batch: 50% } }
    gpt-image-2.5-sunburst-2026-09-08: { input: 5 USD, output: 30 USD, cached: 1.25 USD, per_million: { cached_image: 2 USD, image_input: 8 USD, image_output: 30 USD } }
    gpt-realtime: { input: 4 USD, output: 16 USD, cached: 0.40 USD, audio_input: 32 USD, audio_output: 64 USD, per_million: { cached_audio: 0.40 USD, cached_image: 0.50 USD, image_input: 5 USD }, each: { web_search_requests: 0.01 USD }, input_max: 32000 }
    gpt-realtime-2025-08-28: { input: 4 USD, output: 16 USD, cached: 0.40 USD, audio_input: 32 USD, audio_output: 64 USD, per_million: { cached_audio: 0.40 USD, cached_image: 0.50 USD, image_input: 5 USD }, each: { web_search_requests: 0.01 USD }, input_max: 32000 }
    gpt-realtime-mini: { input: 0.60 USD, output: 2.40 USD, cached: 0.06 USD, audio_input: 10 USD, audio_output: 20 USD, per_million: { cached_audio: 0.30 USD, cached_image: 0.08 USD, image_input: 0.80 USD }, each: { web_search_requests: 0.01 USD }, input_max: 32000 }
    gpt-realtime-mini-2025-12-15: { input: 0.60 USD, output: 2.40 USD, cached: 0.06 USD, audio_input: 10 USD, audio_output: 20 USD, per_million: { cached_audio: 0.30 USD, cached_image: 0.08 USD, image_input: 0.80 USD }, each: { web_search_requests: 0.01 USD }, input_max: 128000 }
    o1: { input: 15 USD, output: 60 USD, cached: 7.50 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50% }, input_max: 200000 }
    o1-2024-12-17: { input: 15 USD, output: 60 USD, cached: 7.50 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50% }, input_max: 200000 }
    o1-pro: { input: 150 USD, output: 600 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50% }, input_max: 200000 }
    o1-pro-2025-03-19: { input: 150 USD, output: 600 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50% }, input_max: 200000 }
    o3: { input: 2 USD, output: 8 USD, cached: 0.50 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50%, flex: 50% }, surcharge: { priority: 75% }, when: { service_tier=fast: 175% }, input_max: 200000 }
    o3-2025-04-16: { input: 2 USD, output: 8 USD, cached: 0.50 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50%, flex: 50% }, surcharge: { priority: 75% }, when: { service_tier=fast: 175% }, input_max: 200000 }
    o3-deep-research: { input: 10 USD, output: 40 USD, cached: 2.50 USD, each: { web_search_requests: 0.01 USD }, input_max: 200000 }
    o3-deep-research-2025-06-26: { input: 10 USD, output: 40 USD, cached: 2.50 USD, each: { web_search_requests: 0.01 USD }, input_max: 200000 }
    o3-mini: { input: 1.10 USD, output: 4.40 USD, cached: 0.55 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50% }, input_max: 200000 }
    o3-mini-2025-01-31: { input: 1.10 USD, output: 4.40 USD, cached: 0.55 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50% }, input_max: 200000 }
    o3-pro: { input: 20 USD, output: 80 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50% }, input_max: 200000 }
    o3-pro-2025-06-10: { input: 20 USD, output: 80 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50% }, input_max: 200000 }
    o4-mini: { input: 1.10 USD, output: 4.40 USD, cached: 0.275 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50% }, when: { service_tier=fast: { input: 2 USD, output: 8 USD, cached: 0.50 USD }, service_tier=flex: { input: 0.55 USD, output: 2.20 USD, cached: 0.138 USD }, service_tier=priority: { input: 2 USD, output: 8 USD, cached: 0.50 USD } }, input_max: 200000 }
    o4-mini-2025-04-16: { input: 1.10 USD, output: 4.40 USD, cached: 0.275 USD, each: { web_search_requests: 0.01 USD }, discount: { batch: 50% }, when: { service_tier=fast: { input: 2 USD, output: 8 USD, cached: 0.50 USD }, service_tier=flex: { input: 0.55 USD, output: 2.20 USD, cached: 0.138 USD }, service_tier=priority: { input: 2 USD, output: 8 USD, cached: 0.50 USD } }, input_max: 200000 }
    o4-mini-deep-research: { input: 2 USD, output: 8 USD, cached: 0.50 USD, each: { web_search_requests: 0.01 USD }, input_max: 200000 }
    o4-mini-deep-research-2025-06-26: { input: 2 USD, output: 8 USD, cached: 0.50 USD, each: { web_search_requests: 0.01 USD }, input_max: 200000 }
    tts-1: { per_million: { characters: 15 USD } }
    tts-1-1106: { per_million: { characters: 15 USD } }
    tts-1-hd: { per_million: { characters: 30 USD } }
    tts-1-hd-1106: { per_million: { characters: 30 USD } }
