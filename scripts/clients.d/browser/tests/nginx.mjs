// Runs nginx on loopback.
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { eventually } from "./cluster.mjs";

const { PAGE, WORK } = process.env;

/** The sample of the manual, without TLS. `location` replaces its location, and "prefix" is the manual's own for a prefix. */
export function sample(listen, gateway, location) {
  const [whole, prefix] = [...readFileSync(PAGE, "utf8").matchAll(/```nginx\n(.*?)```/gs)].map(([, text]) => text);
  return whole
    .replaceAll(/gateway-\d\.internal:8080/g, new URL(gateway).host)
    .replace("443 ssl", listen)
    .replaceAll(/ssl_certificate.*/g, "")
    .replace(/location \/ \{.*?\}/s, (own) => (location === "prefix" ? prefix : (location ?? own)));
}

/** Starts nginx with this text in its `http` block, and waits until it answers at an address. Gives a function that stops it. */
export async function startNginx(text, listen) {
  const folder = mkdtempSync(join(WORK, "nginx-"));
  const paths = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map((kind) => `${kind}_temp_path ${kind};`);
  const head = "daemon off; master_process off; pid pid; error_log error.log; events {}";
  writeFileSync(join(folder, "nginx.conf"), `${head} http { access_log off; ${paths.join(" ")}\n${text}\n}`);
  const child = spawn("nginx", ["-p", folder, "-e", "error.log", "-c", "nginx.conf"], { stdio: "inherit" });
  const ended = once(child, "exit");
  process.once("exit", () => child.kill());
  await eventually(() => fetch(`http://${listen}/livez`));
  return () => (child.kill(), ended);
}
