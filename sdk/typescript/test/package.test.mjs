// The package as it is installed.
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { gateway } from "./gateway.mjs";
import { emptyFolder, folder, quickStart, run } from "./install.mjs";

test("dist is what the sources compile to, and programs find the types", async () => {
  await using built = await emptyFolder();
  const tsc = join(folder, "node_modules/.bin/tsc");
  const compiled = await run(tsc, ["-p", "test", "--noEmit", "false", "--outDir", built.path], { cwd: folder }).catch((error) => error);
  assert.equal(compiled.stdout, "");
  const compared = await run("diff", ["-r", join(built.path, "src"), join(folder, "dist")]).catch((error) => error);
  assert.equal(compared.stdout, "", "run `npm run build`");
});

// cluster.test.mjs installs it from its folder.
test("it installs from its archive", async (t) => {
  const { url, steps } = await gateway(t);
  await using archives = await emptyFolder();
  const { stdout } = await run("npm", ["pack", "--silent", "--pack-destination", archives.path], { cwd: folder });
  assert.equal(await quickStart(join(archives.path, stdout.trim()), url), "Hello\n");
  assert.deepEqual(steps(), ["reserve", "settle"]);
});
