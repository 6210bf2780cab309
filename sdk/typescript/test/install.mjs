// Installs the package as a new user does, and runs the quick start of docs/guides/sdk.md.
import { execFile } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import { mkdtempDisposable } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";

export const run = promisify(execFile);
export const folder = join(import.meta.dirname, "..");
/** `scripts/clients` runs a copy of this folder. */
export const repository = process.env.HOLDFAST_REPOSITORY ?? join(folder, "../..");

/** An empty folder, for `await using`. */
export const emptyFolder = () => mkdtempDisposable(join(tmpdir(), "holdfast-node-"));

/** Installs the package from a folder or an archive. Returns what the quick start prints with this gateway. */
export async function quickStart(source, url) {
  const page = readFileSync(join(repository, "docs/guides/sdk.md"), "utf8");
  const [code] = /(?<=^```js\n)import [^`]* from "holdfast";\n.*?(?=^```)/ms.exec(page);
  await using project = await emptyFolder();
  const cwd = project.path;
  await run("npm", ["install", "--offline", "--no-audit", "--no-fund", source], { cwd });
  writeFileSync(join(cwd, "hello.mjs"), code.replace("http://127.0.0.1:8080", url));
  return (await run("node", ["hello.mjs"], { cwd })).stdout;
}
