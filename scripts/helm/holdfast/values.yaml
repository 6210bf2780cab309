# The image that scripts/package makes. `tag` is the chart's version if it is empty.
image:
  repository: holdfast
  tag: ""
  # The version of Holdfast in the image, if `tag` does not begin with it. Empty: the chart's version.
  version: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

# The name of the cluster. Nodes refuse data of another cluster.
cluster: holdfast

# The text of a plan, for example from `--set-file plan=plan.yaml`. It never undoes a change that somebody has made in another way.
# Empty: a cluster without a plan gets the first plan of `holdfast up`. false: the chart publishes none.
# If you remove the value, or roll back to a revision without it, the active plan stays.
plan: ""

# Tries the new values before an installation or upgrade changes anything. See "Checks before a change" in docs/operate/kubernetes.md.
preflight: true

# The jobs for `plan` and `preflight`. Their pods are like those of the nodes or gateways, except for these values.
jobs:
  # Empty: each container requests 50m and 32Mi, with the limits 500m and 256Mi.
  resources: {}
  podLabels: {}
  podAnnotations: {}

# Nodes. Three or five; each pod has its own address and volume.
# To change their number, follow "Five nodes" or "Back to three nodes" in docs/operate/kubernetes.md.
nodes:
  replicas: 3
  # Pod 0 runs node 1, pod 1 node 2, and so on. A pod with a new volume needs an id that the cluster has never had. Add 100 to its last
  # id, such as {"1": 102} for pod 1. See "A lost volume" in docs/operate/kubernetes.md.
  ids: {}
  # To change the size later, follow "Grow a volume" in docs/operate/kubernetes.md.
  storage: { size: 20Gi, class: "" }
  # RollingUpdate: Kubernetes restarts the nodes in turn. `helm upgrade` fails if that would stop a ready node while another is down.
  # OnDelete: a node gets a change only when you delete its pod. See "Updates" in docs/operate/kubernetes.md.
  updateStrategy: RollingUpdate
  resources:
    requests: { cpu: 500m, memory: 1Gi }
  # Further keys of docs/reference/configuration.md, as TOML. Write keys of `tls` and `access` with a dot, as in tls.mode = "optional".
  config: ""
  # Further variables and volumes, as `env`, `envFrom`, `volumes` and `volumeMounts` in a pod's spec.
  extraEnv: []
  extraEnvFrom: []
  extraVolumes: []
  extraVolumeMounts: []
  # Where the pods run, as in a pod's spec. Without constraints, they are spread over the machines if possible. A constraint without a
  # labelSelector selects these pods.
  nodeSelector: {}
  tolerations: []
  affinity: {}
  topologySpreadConstraints: []
  priorityClassName: ""
  podLabels: {}
  podAnnotations: {}

backups:
  # A volume that all nodes can write to, such as {persistentVolumeClaim: {claimName: holdfast-backups}} with the mode ReadWriteMany.
  # Each node writes its backups there; `backup.every_ms` and `backup.keep` go into nodes.config. Empty: no backups.
  volume: {}
  # These two are for a restore; docs/operate/kubernetes.md has the steps. The file in that volume from which a new cluster begins:
  restore: ""
  # A stopped pod, such as holdfast-2. A job makes survivor.backup from its volume.
  survivor: ""

# The secret with the files of `holdfast cert`; docs/operate/kubernetes.md says how to make it. It has ca.pem, node-1 and so on for each node,
# gateway-pods, and admin-kubectl for commands in the pods: each as .pem and .key.
# Empty: no TLS, and nodes.config must set access.mode. See "A trial without TLS" in docs/operate/kubernetes.md.
tls:
  secret: holdfast-certificates
  # The list of revoked certificates in this secret, which must then exist. Empty: ca.crl, whenever the secret has it.
  crl: ""
  # The cluster that the certificates name, if that is not `cluster`: after a restore.
  cluster: ""

# Gateways. Each pod has its own name, and a volume for its journal. An update stops one pod at a time, so run at least two.
gateway:
  replicas: 2
  storage: { size: 1Gi, class: "" }
  # Chart 0.2.0 ran the gateways as a Deployment. auto: it serves on until an upgrade finds the StatefulSet ready. Tools that only render
  # the chart, such as Argo CD, cannot see that: set true for the upgrade from 0.2.0, and false when the new pods are ready.
  keepDeployment: auto
  # OrderedReady: Kubernetes stops a gateway only while all others are ready. Parallel: overlapping updates can stop them all.
  # auto: an existing StatefulSet keeps its policy, and a new one gets OrderedReady. Tools that only render the chart get Parallel.
  podManagementPolicy: auto
  # true: a gateway that loses the ledger stays in the Service, so callers get a 503 with the reason. false: it leaves the Service unless
  # it can still admit requests. That helps if only one gateway is cut off, but without a quorum callers get "connection refused".
  readyDuringOutage: true
  # Keys of docs/reference/gateway-configuration.md, as TOML. The chart sets listen, name, endpoints and data_dir. The pods' grace period follows
  # requests.not_ready_ms and requests.drain_ms, so set them here and not in the secret.
  config: |
    requests.drain_ms = 300_000

    [[upstreams]]
    name = "openai"
    url = "https://api.openai.com/v1"
    api_key_env = "OPENAI_API_KEY"
  # A secret whose keys become variables, such as OPENAI_API_KEY.
  secret: holdfast-providers
  # The pods' service account, for an upstream with `identity`. See "Cloud identities" in docs/operate/kubernetes.md.
  serviceAccount:
    # false: the account exists already.
    create: false
    # Empty: with `create`, the name of the gateways' StatefulSet. Otherwise the namespace's default account.
    name: ""
    # Only with `create`, such as eks.amazonaws.com/role-arn or iam.gke.io/gcp-service-account. A change restarts the gateways.
    annotations: {}
  # The gateway's own certificate for its callers: a secret of type kubernetes.io/tls. Empty: HTTP.
  certificate: ""
  resources:
    requests: { cpu: 500m, memory: 512Mi }
  # As for the nodes.
  extraEnv: []
  extraEnvFrom: []
  extraVolumes: []
  extraVolumeMounts: []
  nodeSelector: {}
  tolerations: []
  affinity: {}
  topologySpreadConstraints: []
  priorityClassName: ""
  podLabels: {}
  podAnnotations: {}

metrics:
  # Makes PodMonitors for the Prometheus Operator, with these labels.
  podMonitor: false
  labels: {}
  # A secret whose entry `key` is a key of the role observer. A closed cluster needs it.
  secret: holdfast-metrics
  # With gateway.certificate: the PodMonitor's tlsConfig for the gateways, such as {serverName: llm.my.internal}.
  gatewayTlsConfig: {}
