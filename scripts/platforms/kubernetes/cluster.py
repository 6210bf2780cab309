"""Starts Kubernetes from its plain programs. There is no registry, so images are imported into containerd."""

import hashlib
import json
import platform
from pathlib import Path

from harness import release, tools
from harness.commands import Unsupported, attempt, run, spawn, wait_until
from harness.folders import BIN, HOME, TOOLS
from harness.sandbox import ADDRESS, HOSTNAME

VERSION = "1.34"
IMAGE_REPOSITORY = "localhost/holdfast"
PAUSE_IMAGE = "localhost/pause:latest"
POD_NETWORK = "10.201.0.0/24"
SERVICE_NETWORK = "10.202.0.0/24"
API_SERVER = f"https://{ADDRESS}:6443"

STATE = Path("/var/lib/kubernetes")
KUBECONFIG = HOME / ".kube/config"
# All components share one self-signed certificate.
CERTIFICATE = STATE / "cluster.pem"
KEY = STATE / "cluster.key"

# A volume serves one claim and is never used again.
VOLUMES_BY_MODE = {"ReadWriteOnce": 100, "ReadWriteMany": 20}
KUBELET_SYSCTLS = {
    "kernel/keys/root_maxbytes": 25_000_000,
    "kernel/keys/root_maxkeys": 1_000_000,
    "kernel/panic": 10,
    "kernel/panic_on_oops": 1,
    "vm/overcommit_memory": 1,
    "vm/panic_on_oom": 0,
}


def install() -> None:
    tools.require("curl", "openssl")
    components = [f"kubernetes-{component}={VERSION}" for component in ("server", "node", "client")]
    tools.install_conda("kubernetes", *components, "kubernetes-helm=4", "etcd", "coredns", "cni-plugins")
    tools.install_debs("containerd", "containerd", "runc", "catatonit", "nftables")


def start() -> None:
    wrap_nft()
    firewall = attempt("nft", "list", "ruleset")
    if firewall.returncode != 0:
        raise Unsupported(f"this machine refuses nftables: {firewall.stderr.strip()}")
    STATE.mkdir()
    create_credentials()
    start_control_plane()
    start_containerd()
    start_kubelet()
    start_services()
    create_volumes()
    wait_until("the machine is ready", lambda: run("kubectl", "wait", f"node/{HOSTNAME}", "--for=condition=ready"))
    create_namespace("default")
    import_image(release.pack_image())


def apply(*objects: object) -> None:
    run("kubectl", "apply", "--server-side", "--filename=-", stdin=json.dumps({"apiVersion": "v1", "kind": "List", "items": objects}))


def create_namespace(name: str) -> None:
    """The namespace accepts only pods that meet the Pod Security standard `restricted`."""
    labels = {f"pod-security.kubernetes.io/{mode}": "restricted" for mode in ("enforce", "warn")}
    apply({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name, "labels": labels}})
    wait_until("the namespace has its account", lambda: run("kubectl", "get", "serviceaccount/default", "--namespace", name))


def import_image(archive: Path) -> None:
    run("ctr", "--namespace=k8s.io", "images", "import", archive)


def write_file(path: Path, text: str) -> Path:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)
    return path


def spawn_component(program: str, **flags: object) -> None:
    spawn(program, program, *(f"--{name.replace('_', '-')}={value}" for name, value in flags.items()))


def wrap_nft() -> None:
    """Lets the unpacked program find its unpacked libraries."""
    unpacked = TOOLS / "containerd"
    libraries = ":".join(map(str, unpacked.glob("**/lib/*-linux-gnu")))
    write_file(BIN / "nft", f'#!/bin/sh\nLD_LIBRARY_PATH="{libraries}" exec "{unpacked}/usr/sbin/nft" "$@"\n').chmod(0o755)


def create_credentials() -> None:
    identity = ["-subj", "/O=system:masters/CN=tester", "-addext", f"subjectAltName=IP:{ADDRESS}"]
    run("openssl", "req", "-x509", "-noenc", "-newkey", "rsa:2048", *identity, "-out", CERTIFICATE, "-keyout", KEY)
    config = {
        "apiVersion": "v1",
        "kind": "Config",
        "clusters": [{"name": HOSTNAME, "cluster": {"server": API_SERVER, "certificate-authority": str(CERTIFICATE)}}],
        "users": [{"name": "tester", "user": {"client-certificate": str(CERTIFICATE), "client-key": str(KEY)}}],
        "contexts": [{"name": HOSTNAME, "context": {"cluster": HOSTNAME, "user": "tester"}}],
        "current-context": HOSTNAME,
    }
    write_file(KUBECONFIG, json.dumps(config)).chmod(0o600)


def start_control_plane() -> None:
    spawn_component("etcd", data_dir=STATE / "etcd")
    spawn_component(
        "kube-apiserver",
        advertise_address=ADDRESS,
        authorization_mode="RBAC",
        client_ca_file=CERTIFICATE,
        etcd_servers="http://127.0.0.1:2379",
        kubelet_client_certificate=CERTIFICATE,
        kubelet_client_key=KEY,
        service_account_issuer=API_SERVER,
        service_account_key_file=CERTIFICATE,
        service_account_signing_key_file=KEY,
        service_cluster_ip_range=SERVICE_NETWORK,
        tls_cert_file=CERTIFICATE,
        tls_private_key_file=KEY,
    )
    wait_until("the API server is ready", lambda: run("kubectl", "get", "--raw=/readyz"))
    spawn_component("kube-scheduler", kubeconfig=KUBECONFIG, leader_elect=False)
    spawn_component(
        "kube-controller-manager",
        flex_volume_plugin_dir=STATE / "plugins",
        kubeconfig=KUBECONFIG,
        leader_elect=False,
        node_monitor_grace_period="10m",  # a busy machine must not count as lost
        root_ca_file=CERTIFICATE,
        service_account_private_key_file=KEY,
    )


def pack_pause_image() -> Path:
    """The image of the container that holds a pod's namespaces. It needs only a static program that waits."""
    archive = release.import_packer("archive")
    layer = archive.tar([archive.copy("/catatonit", TOOLS / "containerd/usr/bin/catatonit", 0o755)], epoch=0)
    config = {
        "os": "linux",
        "architecture": {"x86_64": "amd64", "aarch64": "arm64"}[platform.machine()],
        "config": {"Entrypoint": ["/catatonit", "-P"]},
        "rootfs": {"type": "layers", "diff_ids": [f"sha256:{hashlib.sha256(layer).hexdigest()}"]},
    }
    manifest = [{"RepoTags": [PAUSE_IMAGE], "Config": "config.json", "Layers": ["layer.tar"]}]
    files = {"/layer.tar": layer, "/config.json": json.dumps(config).encode(), "/manifest.json": json.dumps(manifest).encode()}
    image = STATE / "pause.tar"
    image.write_bytes(archive.tar([archive.Item(path, content) for path, content in files.items()], epoch=0))
    return image


def start_containerd() -> None:
    bridge = {"type": "bridge", "isDefaultGateway": True, "hairpinMode": True, "ipam": {"type": "host-local", "subnet": POD_NETWORK}}
    write_file(STATE / "cni/pods.conflist", json.dumps({"name": "pods", "cniVersion": "1.0.0", "plugins": [bridge]}))
    config = f"""
        version = 2
        disabled_plugins = ["io.containerd.internal.v1.opt"] # it writes to /opt

        [plugins."io.containerd.grpc.v1.cri"]
        cni.bin_dir = "{TOOLS}/kubernetes/lib/cni"
        cni.conf_dir = "{STATE}/cni"
        disable_apparmor = true # a profile would be loaded for the whole machine
        restrict_oom_score_adj = true
        sandbox_image = "{PAUSE_IMAGE}"
    """
    spawn_component("containerd", config=write_file(STATE / "containerd.toml", config))
    wait_until("containerd answers", lambda: run("ctr", "version"))
    import_image(pack_pause_image())


def start_kubelet() -> None:
    # The kubelet would change these settings for the whole machine. In the sandbox, it reads its wishes from ordinary files.
    for name, value in KUBELET_SYSCTLS.items():
        run("mount", "--bind", write_file(STATE / "sysctls" / name, f"{value}\n"), f"/proc/sys/{name}")
    config = {
        "apiVersion": "kubelet.config.k8s.io/v1beta1",
        "kind": "KubeletConfiguration",
        "authentication": {"x509": {"clientCAFile": str(CERTIFICATE)}},
        "clusterDNS": [ADDRESS],
        "clusterDomain": "cluster.local",
        # The machine is not the kubelet's own.
        "failSwapOn": False,
        "makeIPTablesUtilChains": False,
        "oomScoreAdj": 0,
        "protectKernelDefaults": True,
        "volumePluginDir": str(STATE / "plugins"),
        # A rather full disk must cost neither pods nor images.
        "evictionHard": {"nodefs.available": "1Mi"},
        "imageGCHighThresholdPercent": 100,
    }
    config_file = write_file(STATE / "kubelet.json", json.dumps(config))
    spawn_component("kubelet", config=config_file, housekeeping_interval="1m", kubeconfig=KUBECONFIG, node_ip=ADDRESS)


def start_services() -> None:
    """Makes the addresses and names of Services work, in pods and in the sandbox itself."""
    spawn_component(
        "kube-proxy",
        cluster_cidr=POD_NETWORK,
        conntrack_max_per_core=0,  # leaves the machine's limit as it is
        kubeconfig=KUBECONFIG,
        oom_score_adj=0,
        proxy_mode="nftables",
    )
    # As in most clusters, an answer is cached for 30 s. So a new pod's name may lead to the old pod's address for that long.
    config = f"""
        cluster.local {{
            cache 30
            kubernetes {{
                kubeconfig {KUBECONFIG} {HOSTNAME}
                ttl 30
            }}
        }}
        . {{
            template ANY ANY {{
                rcode NXDOMAIN
            }}
        }}
    """
    spawn_component("coredns", conf=write_file(STATE / "Corefile", config))
    with Path("/etc/resolv.conf").open("a") as resolver:
        resolver.write("search cluster.local\n")


def create_volumes() -> None:
    apply({
        "apiVersion": "storage.k8s.io/v1",
        "kind": "StorageClass",
        "metadata": {"name": "folders", "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}},
        "provisioner": "kubernetes.io/no-provisioner",
        "allowVolumeExpansion": True,
        # With immediate binding, a pod that the scheduler sees before its claim is bound can stay pending.
        "volumeBindingMode": "WaitForFirstConsumer",
    })
    on_this_machine = {"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "Exists"}]}
    volumes = []
    for mode, count in VOLUMES_BY_MODE.items():
        for number in range(count):
            folder = STATE / f"volumes/{mode.lower()}-{number}"
            # Like a cloud's new disk, a volume belongs to root and is not empty.
            (folder / "lost+found").mkdir(mode=0o700, parents=True)
            spec = {
                "accessModes": [mode],
                "capacity": {"storage": "100Gi"},
                "local": {"path": str(folder)},
                "nodeAffinity": {"required": {"nodeSelectorTerms": [on_this_machine]}},
                "storageClassName": "folders",
            }
            volumes.append({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": folder.name}, "spec": spec})
    apply(*volumes)
