"""The checks of the ledger, the usage record and the backups after the load has ended."""

import time

from loopback import PATIENCE_S, Failed, answer
from loopback.control import until

from .books import UsageTotals
from .installation import Installation, Nodes
from .load import WORKLOADS, Load
from .report import Report


def wait_until_settled(installation: Installation) -> None:
    """Reservations must end while the gateways run. Their stop then returns the emergency shards."""
    cluster = installation.cluster

    def is_zero(metric: str) -> bool:
        return not any(cluster.metric(node, metric) for node in cluster.nodes)

    until("no reservation is open", lambda: is_zero("holdfast_reservations_open"), PATIENCE_S, pause_s=1)
    installation.assert_running()
    for gateway in installation.gateways.processes:
        gateway.terminate()
    for gateway in installation.gateways.processes:
        if status := gateway.wait(PATIENCE_S):
            raise Failed(f"a gateway ended with {status} after SIGTERM")
    until("no shard is open", lambda: is_zero("holdfast_shards_open"), PATIENCE_S, pause_s=1)


def judge_books(cluster: Nodes, load: Load, report: Report) -> None:
    export = cluster.folder / "usage.jsonl"
    answer(cluster.command("usage", "export", "--to", export))
    totals = UsageTotals(export)
    report.figures["rows"] = totals.rows_by_kind.total()
    report.figures["tokens booked"] = totals.tokens_by_payer.total()
    report.figures["tokens due, at least"] = load.bounds.tokens_min.total()
    report.figures["tokens due, at most"] = load.bounds.tokens_max.total()
    report.require("waits for a tenant's limit", totals.waits_by_tenant["tenant-line"])
    report.require("waits for a provider's quota", totals.waits_by_tenant["provider-line"])
    report.require("shard runs", totals.rows_by_kind["shard_run"])
    if wrong := list(load.bounds.check_bookings(totals.tokens_by_payer)):
        report.problems.append(f"{len(wrong)} users are charged wrongly, first: {wrong[:10]}")
    for workload in WORKLOADS:
        recorded = totals.tokens_by_tenant[workload.tenant]
        balances = answer(cluster.command("quota", workload.tenant))["limits"]
        (budget,) = (balance for balance in balances if balance["id"] == "tokens")
        if budget["held"] or budget["used"] != recorded or budget["remaining"] != budget["limit"] - recorded:
            report.problems.append(f"the rows of {workload.tenant} have {recorded} tokens, but its budget is {budget}")


def judge_backups(cluster: Nodes, node: int, load_ended_at: float, report: Report) -> None:
    """Verifies a backup from after the load, which also shows that the schedule has lasted."""

    def has_new_backup() -> bool:
        return cluster.metric(node, "holdfast_backup_last_success_timestamp_seconds") > load_ended_at

    until(f"node {node} takes a backup", has_new_backup, PATIENCE_S, pause_s=1)
    status = answer(cluster.command("snapshot", "status", max(cluster.backups(node).glob("*.backup"))))
    report.require(f"node {node}: rows in the newest backup", status["usage_rows"])
    if status["usage_rows"] != status["usage_last_row"]:
        report.problems.append(f"the newest backup of node {node} lacks rows: {status}")
    if failures := cluster.metric(node, "holdfast_backup_failures_total"):
        report.problems.append(f"{failures:.0f} backups of node {node} have failed")


def close_books(installation: Installation, load: Load, report: Report) -> None:
    cluster = installation.cluster
    load_ended_at = time.time()
    with report.noting_failure():
        wait_until_settled(installation)
    with report.noting_failure():
        judge_books(cluster, load, report)
    # Each of these commands fails if it finds a fault.
    for words in (["audit"], ["usage", "verify"]):
        with report.noting_failure():
            answer(cluster.command(*words))
    for node in sorted(cluster.nodes):
        with report.noting_failure():
            judge_backups(cluster, node, load_ended_at, report)
