"""The faults. Only node 2 and gateway 1 are ever killed, because a restart would hide a leak in the other processes."""

import signal

from loopback import PATIENCE_S
from loopback.control import move_leader, until

from .calls import Ending
from .installation import Installation
from .load import Load

USUAL_LEADER = 1
KILLED_NODE = 2
PAUSED_NODE = 3
OUTAGE_REQUESTS = 60


def wait_for_answers(load: Load) -> None:
    enough = load.endings[Ending.ANSWERED] + 40
    until("requests are answered again", lambda: load.endings[Ending.ANSWERED] >= enough, PATIENCE_S)


def kill_leader(installation: Installation, load: Load) -> None:
    cluster = installation.cluster
    with load.disrupted():
        move_leader(cluster, KILLED_NODE, PATIENCE_S)
        cluster.kill(KILLED_NODE)
        wait_for_answers(load)
        cluster.restart(KILLED_NODE)
        move_leader(cluster, USUAL_LEADER, PATIENCE_S)


def lose_quorum(installation: Installation, load: Load) -> None:
    def count_outage_requests() -> int:
        return load.endings[Ending.ON_SHARD] + load.endings[Ending.UNAVAILABLE]

    cluster = installation.cluster
    with load.disrupted():
        enough = count_outage_requests() + OUTAGE_REQUESTS
        cluster.kill(KILLED_NODE)
        cluster.nodes[PAUSED_NODE].send_signal(signal.SIGSTOP)
        until("the gateways notice the outage", lambda: count_outage_requests() >= enough, PATIENCE_S)
        cluster.nodes[PAUSED_NODE].send_signal(signal.SIGCONT)
        wait_for_answers(load)
        cluster.restart(KILLED_NODE)
        move_leader(cluster, USUAL_LEADER, PATIENCE_S)


def kill_gateway(installation: Installation, load: Load) -> None:
    with load.disrupted(killed_gateway=installation.gateways.addresses[0]):
        installation.gateways.kill_and_restart()


FAULTS = {"leader killed": kill_leader, "quorum lost": lose_quorum, "gateway killed": kill_gateway}
