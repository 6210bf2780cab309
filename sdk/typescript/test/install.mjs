// Installs the package as a new user does, and runs the quick start of docs/guides/sdk.md.
import { execFile } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";

export const run = promisify(execFile);
export const folder = fileURLToPath(new URL("..", import.meta.url));
/** `scripts/clients` runs a copy of this folder. */
export const repository = process.env.HOLDFAST_REPOSITORY ?? join(folder, "../..");

/** An empty folder that ends with the test. */
export function emptyFolder(t) {
  const made = mkdtempSync(join(tmpdir(), "holdfast-node-"));
  t.after(() => rmSync(made, { recursive: true }));
  return made;
}

/** Installs the package from a folder or an archive. Returns what the quick start prints with this gateway. */
export async function quickStart(t, source, url) {
  const page = readFileSync(join(repository, "docs/guides/sdk.md"), "utf8");
  const [code] = /(?<=^```js\n)import [^`]* from "holdfast";\n.*?(?=^```)/ms.exec(page);
  const cwd = emptyFolder(t);
  await run("npm", ["install", "--offline", "--no-audit", "--no-fund", source], { cwd });
  writeFileSync(join(cwd, "hello.mjs"), code.replace("http://127.0.0.1:8080", url));
  return (await run("node", ["hello.mjs"], { cwd })).stdout;
}
