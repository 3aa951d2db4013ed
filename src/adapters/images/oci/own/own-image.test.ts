import { afterEach, beforeEach, expect, test } from "bun:test";
import {
  chmodSync,
  copyFileSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  realpathSync,
  rmSync,
  statSync,
  utimesSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { sourcesOf } from "../../../../linux/host-files.ts";
import { OwnImage } from "./own-image.ts";

let folder: string;
let program: string;
beforeEach(() => {
  folder = realpathSync(mkdtempSync(join(tmpdir(), "muster-own-")));
  program = join(folder, "program");
  copyFileSync("/bin/true", program);
  chmodSync(program, 0o755);
});
afterEach(() => rmSync(folder, { recursive: true }));

const ofNewAgent = (...inUse: string[]) => new OwnImage(join(folder, "own"), [program], () => inUse).get();

test("each build has one image, which is kept while a container uses it", async () => {
  const first = await ofNewAgent();
  expect(first.machineFiles).toEqual([{ source: program, target: "/usr/local/bin/muster" }]);
  expect(await ofNewAgent()).toEqual(first);
  utimesSync(program, 1, 1);
  const second = await ofNewAgent(first.digest);
  expect(second.digest).not.toBe(first.digest);
  expect(readdirSync(join(folder, "own"))).toHaveLength(2);
  await ofNewAgent(second.digest);
  expect(readdirSync(join(folder, "own")).map((hex) => `sha256:${hex}`)).toEqual([second.digest]);
});

test("an executable that only its owner can run is copied", async () => {
  chmodSync(program, 0o700);
  const [file] = (await ofNewAgent()).machineFiles ?? [];
  expect(statSync(file?.source ?? "").mode & 0o777).toBe(0o755);
});

test("nested and sibling node_modules keep their resolution order", () => {
  const root = "node_modules/muster";
  for (const path of [`${root}/src/main.ts`, `${root}/node_modules/a/a.js`, "node_modules/b/b.js"]) {
    mkdirSync(dirname(join(folder, path)), { recursive: true });
    writeFileSync(join(folder, path), "");
  }
  writeFileSync(join(folder, root, "package.json"), '{"dependencies": {"a": "1", "b": "1"}}');
  const { main, mounts } = sourcesOf(join(folder, root, "src/main.ts"));
  expect(main).toBe("/opt/muster/muster/src/main.ts");
  expect(mounts.slice(2)).toEqual([
    { source: join(folder, "node_modules"), target: "/opt/muster/node_modules" },
    { source: join(folder, root, "node_modules"), target: "/opt/muster/muster/node_modules" },
  ]);
});
