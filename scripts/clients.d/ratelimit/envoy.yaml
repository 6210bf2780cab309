# Envoy in front of a service. Before each request it asks the gateway's rate limit service whether the request may pass.
# The test ../envoy uses this file, with other ports and a longer timeout.
static_resources:
  listeners:
    - name: callers
      address: { socket_address: { address: 127.0.0.1, port_value: 10000 } }
      # The estimate needs the whole body of a request. A larger body gets 413.
      per_connection_buffer_limit_bytes: 33554432
      filter_chains:
        - filters:
            - name: envoy.filters.network.http_connection_manager
              typed_config:
                "@type": type.googleapis.com/envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager
                stat_prefix: callers
                use_remote_address: true
                # /a/../login, //login and /%6Cogin are /login, for the limits and for the service.
                normalize_path: true
                merge_slashes: true
                path_with_escaped_slashes_action: UNESCAPE_AND_REDIRECT
                # Reports with the same id count once, so the caller must not choose it. Envoy makes a new one.
                early_header_mutation_extensions:
                  - name: own_request_id
                    typed_config:
                      "@type": type.googleapis.com/envoy.extensions.http.early_header_mutation.header_mutation.v3.HeaderMutation
                      mutations: [{ remove: x-request-id }]
                # Ends a request whose answer pauses for so long. The routes turn off the limit of 15 s for a whole answer.
                stream_idle_timeout: 600s
                route_config:
                  virtual_hosts:
                    - name: service
                      domains: ["*"]
                      # The descriptors by which requests are counted. The headers must come from a filter that authenticates
                      # the caller (jwt_authn, ext_authz), never from the caller.
                      routes:
                        # A model. One entry holds an estimate, and the other one settles it after the answer. Envoy sends such
                        # numbers only if the entries are in typed_per_filter_config.
                        - match: { safe_regex: { regex: "/v1/(chat/completions|completions|embeddings|responses)/?" } }
                          route: { cluster: service, timeout: 0s }
                          # The tokens cannot be read from a compressed answer.
                          request_headers_to_add:
                            - { header: { key: accept-encoding, value: identity }, append_action: OVERWRITE_IF_EXISTS_OR_ADD }
                          typed_per_filter_config:
                            estimate: &on
                              "@type": type.googleapis.com/envoy.config.route.v3.FilterConfig
                              config: {}
                            tokens: *on
                            envoy.filters.http.ratelimit:
                              "@type": type.googleapis.com/envoy.extensions.filters.http.ratelimit.v3.RateLimitPerRoute
                              rate_limits:
                                - hits_addend: { format: "%DYNAMIC_METADATA(holdfast:estimate)%" }
                                  actions:
                                    - request_headers: &tenant { header_name: x-tenant, descriptor_key: tenant }
                                    - request_headers: &user { header_name: x-user, descriptor_key: user, skip_if_absent: true }
                                    - extension: &path
                                        name: path_without_query
                                        typed_config:
                                          "@type": type.googleapis.com/envoy.extensions.rate_limit_descriptors.expr.v3.Descriptor
                                          descriptor_key: route
                                          text: request.url_path
                                    - generic_key: &tokens { descriptor_key: usage, descriptor_value: tokens }
                                    - generic_key: { descriptor_key: holdfast_hold, descriptor_value: new }
                                - hits_addend: { format: "%DYNAMIC_METADATA(io.envoy.ai_gateway:llm_total_token)%" }
                                  apply_on_stream_done: true
                                  actions:
                                    - request_headers: *tenant
                                    - request_headers: *user
                                    - extension: *path
                                    - generic_key: *tokens
                                    - request_headers: { header_name: x-request-id, descriptor_key: request_id }
                                    # The id of the hold, from the gateway's first answer.
                                    - metadata:
                                        descriptor_key: holdfast_hold
                                        metadata_key: { key: envoy.filters.http.ratelimit, path: [{ key: holdfast_hold }] }
                                        skip_if_absent: true
                        - match: { prefix: / }
                          route:
                            cluster: service
                            timeout: 0s
                            rate_limits:
                              - actions:
                                  - request_headers: { header_name: x-tenant, descriptor_key: tenant }
                              - actions:
                                  - request_headers: { header_name: x-tenant, descriptor_key: tenant }
                                  - request_headers: { header_name: x-user, descriptor_key: user, skip_if_absent: true }
                                  - extension: *path
                http_filters:
                  # The most tokens that a request may use: 1 for 3 bytes, and the bound of each completion.
                  - name: estimate
                    disabled: true # the route of the model turns it on
                    typed_config:
                      "@type": type.googleapis.com/envoy.extensions.filters.http.lua.v3.Lua
                      default_source_code:
                        inline_string: |
                          local function largest(text, field)
                            local found
                            for number in text:gmatch('"' .. field .. '"%s*:%s*(%d+)') do found = math.max(found or 1, tonumber(number)) end
                            return found
                          end

                          function envoy_on_request(handle)
                            local is_embedding = handle:headers():get(":path"):find("^/v1/embeddings")
                            local is_response = handle:headers():get(":path"):find("^/v1/responses") ~= nil
                            local body = handle:body(true)
                            local text = body:getBytes(0, body:length())
                            local prompt = math.ceil(#text / 3)
                            local bound = is_embedding and 0 or (largest(text, "max_[%l_]*tokens") or 4096) * (largest(text, "n") or 1)
                            local noted = handle:streamInfo():dynamicMetadata()
                            noted:set("holdfast", "prompt", prompt)
                            noted:set("holdfast", "is_response", is_response)
                            -- Envoy lets a request with a larger number pass uncounted.
                            noted:set("holdfast", "estimate", math.min(prompt + bound, 1e9))
                          end
                  - name: envoy.filters.http.ratelimit
                    typed_config:
                      "@type": type.googleapis.com/envoy.extensions.filters.http.ratelimit.v3.RateLimit
                      domain: holdfast # required by Envoy, ignored by the gateway
                      timeout: 0.250s # longer than the gateway's envoy.deadline_ms
                      failure_mode_deny: false # true: refuse all requests while no gateway answers
                      rate_limit_service:
                        transport_api_version: V3
                        grpc_service: { envoy_grpc: { cluster_name: holdfast } }
                  # Finds the tokens in an answer while it passes. Envoy AI Gateway has its own filter for this.
                  # Until the answer begins, the estimate counts. Until it ends: the prompt, and 1 for each event of a stream.
                  # A background response runs on without its caller, so it pays the estimate unless the answer has its usage.
                  - name: tokens
                    disabled: true # the route of the model turns it on
                    typed_config:
                      "@type": type.googleapis.com/envoy.extensions.filters.http.lua.v3.Lua
                      default_source_code:
                        inline_string: |
                          local function note(handle, tokens)
                            handle:streamInfo():dynamicMetadata():set("io.envoy.ai_gateway", "llm_total_token", tokens)
                          end

                          function envoy_on_request(handle)
                            note(handle, handle:streamInfo():dynamicMetadata():get("holdfast").estimate)
                          end

                          local function most_tokens(text, most)
                            for tokens in text:gmatch('"total_tokens"%s*:%s*(%d+)') do most = math.max(most, tonumber(tokens)) end
                            return most
                          end

                          -- The Responses API. The answer shows whether it runs in the background: a request can hide that with escapes.
                          -- The answer repeats the caller's tools, with any field. But a caller cannot begin a line of a stream.
                          local function count_response(handle, asked)
                            local events, told, before = 0, 0, "\n"
                            local is_queued, is_background, is_running, runs_on, in_last_event, is_whole
                            for chunk in handle:bodyChunks() do
                              local text = before .. chunk:getBytes(0, chunk:length())
                              events = events + select(2, text:gsub("\ndata:", "")) - select(2, before:gsub("\ndata:", ""))
                              told = most_tokens(text, told)
                              is_queued = is_queued or text:find('"status"%s*:%s*"queued"')
                              is_running = is_running or text:find('"status"%s*:%s*"in_progress"')
                              is_background = is_background or text:find('"background"%s*:%s*true')
                              runs_on = is_queued or (is_background and is_running)
                              local last = text:find("\nevent: ?response%.completed") or text:find("\nevent: ?response%.incomplete")
                              in_last_event = in_last_event or last
                              is_whole = is_whole or (in_last_event and told > 0 and text:find("\n\r?\n", last or 1))
                              before = text:sub(-64)
                              -- Until the first event is over, any response may be a background response.
                              local least = (runs_on or events < 2) and asked.estimate or 0
                              note(handle, is_whole and told or math.max(least, told, asked.prompt + events))
                            end
                            if told > 0 and not runs_on then note(handle, told) end
                          end

                          function envoy_on_response(handle)
                            if handle:headers():get(":status"):sub(1, 1) ~= "2" then return note(handle, 0) end
                            local asked = handle:streamInfo():dynamicMetadata():get("holdfast")
                            if asked.is_response then return count_response(handle, asked) end
                            local estimate, told, before = asked.prompt, 0, ""
                            for chunk in handle:bodyChunks() do
                              local text = chunk:getBytes(0, chunk:length())
                              estimate = estimate + select(2, text:gsub("data:", ""))
                              text = before .. text
                              told = most_tokens(text, told)
                              before = text:sub(-64)
                              -- An event may repeat a number of the caller. So only a whole answer can pay less than the estimate.
                              local is_whole = told > 0 and text:find("\ndata: %[DONE%]")
                              note(handle, is_whole and told or math.max(told, estimate))
                            end
                            if told > 0 then note(handle, told) end
                          end
                  - name: envoy.filters.http.router
                    typed_config:
                      "@type": type.googleapis.com/envoy.extensions.filters.http.router.v3.Router
  clusters:
    - name: service
      load_assignment:
        cluster_name: service
        endpoints:
          - lb_endpoints:
              - endpoint: { address: { socket_address: { address: 127.0.0.1, port_value: 9000 } } }
    - name: holdfast
      typed_extension_protocol_options:
        envoy.extensions.upstreams.http.v3.HttpProtocolOptions:
          "@type": type.googleapis.com/envoy.extensions.upstreams.http.v3.HttpProtocolOptions
          explicit_http_config: { http2_protocol_options: {} }
      load_assignment:
        cluster_name: holdfast
        endpoints:
          - lb_endpoints:
              - endpoint: { address: { socket_address: { address: 127.0.0.1, port_value: 8090 } } }
