// Tenants for tests in Node.js. Each has its own key; a client gets only the key and the address.
import { execFileSync } from "node:child_process";

const { GATEWAY, HOLDFAST_BIN } = process.env;

/** `statuses` has the status of every answer that came through `counting`, retries included. */
export function tenantOf(name) {
  const key = execFileSync(HOLDFAST_BIN, ["key", "create", name, "--tenant", name], { encoding: "utf8" }).trim();
  const statuses = [];
  const counting = async (...request) => {
    const answer = await fetch(...request);
    statuses.push(answer.status);
    return answer;
  };
  const quota = async () => {
    const answer = await fetch(`${GATEWAY}/api/quota/${name}`, { headers: { Authorization: `Bearer ${key}` } });
    return answer.json();
  };
  const spendAll = async () => {
    const spent = JSON.stringify({ tenantId: name, used: 1_000_000_000 });
    const answer = await fetch(`${GATEWAY}/admin/quota/set`, { method: "POST", body: spent });
    if (!answer.ok) throw new Error(await answer.text());
  };
  return { key, statuses, counting, quota, spendAll };
}
