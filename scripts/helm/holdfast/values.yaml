# The image that scripts/package makes. `tag` is the chart's version if it is empty.
image:
  repository: holdfast
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

# The name of the cluster, which its certificates name too. Nodes refuse data of another cluster.
cluster: holdfast

# Nodes. Three or five; each pod has its own address and volume.
# To add two later: raise `replicas`, then run `holdfast member add` for each.
nodes:
  replicas: 3
  # Pod 0 runs node 1, pod 1 node 2, and so on. If a pod has lost its volume, its node needs a new id, such as {"1": 4} for pod 1. Add
  # the certificate of node 4 to the secret, upgrade the release, and run `holdfast member replace 2 --with 4 --peer …`.
  ids: {}
  storage: { size: 20Gi, class: "" }
  resources:
    requests: { cpu: 500m, memory: 1Gi }
  # Further keys of docs/reference/configuration.md, as TOML.
  config: ""

# The secret with the files of `holdfast cert`; docs/start/install.md says how to make it. It has ca.pem, node-1 and so on for each node,
# gateway-pods, and admin-kubectl for commands in the pods: each as .pem and .key.
# Empty: no TLS, and everybody who reaches a node may do everything. That is for trials.
tls:
  secret: holdfast-certificates
  # The list of revoked certificates in this secret: ca.crl. Empty: every certificate is accepted until its end.
  crl: ""

gateway:
  replicas: 2
  # Keys of docs/reference/gateway-keys.md, as TOML. The chart sets listen, name, endpoints and data_dir.
  config: |
    [[upstreams]]
    name = "openai"
    url = "https://api.openai.com/v1"
    api_key_env = "OPENAI_API_KEY"
  # A secret whose keys become variables, such as OPENAI_API_KEY.
  secret: holdfast-providers
  # The gateway's own certificate for its callers: a secret of type kubernetes.io/tls. Empty: HTTP.
  certificate: ""
  resources:
    requests: { cpu: 500m, memory: 512Mi }
