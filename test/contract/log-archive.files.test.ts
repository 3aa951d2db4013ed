import { afterEach, beforeEach, expect, test } from "bun:test";
import {
  linkSync,
  lutimesSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  utimesSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { waitFor } from "../wait-for.ts";
import { silentLogger } from "../integration/oci-rig.ts";
import { SystemClock } from "../../src/adapters/system/system-clock.ts";
import { pathsIn } from "../../src/adapters/runtimes/log-archive/archived-files.ts";
import {
  FileLogArchive,
  type FileLogArchiveOptions,
} from "../../src/adapters/runtimes/log-archive/file-log-archive.ts";

const fileBytes = 100;
const hourMs = 3_600_000;
let root: string;
let archive: FileLogArchive;
/** The space on the disk for the archive. */
let diskBytes: number;
let nextMs: number;
/** By container ID. */
let ages: Readonly<Record<string, number>>;

function open(options: Partial<FileLogArchiveOptions> = {}): FileLogArchive {
  const wouldOverflow = async (bytes: number) =>
    [...new Bun.Glob("old-logs/*/*/log*").scanSync(root)].length * fileBytes + bytes > diskBytes;
  const agesOf = async (keys: readonly string[]) => keys.map((key) => ages[key.split("/")[0] ?? ""] ?? 0);
  return new FileLogArchive(
    { clock: new SystemClock(), log: silentLogger, wouldOverflow, agesOf },
    { root, node: "n1", ageMaxMs: 24 * hourMs, bytesMax: 1e6, filesMax: 100, checkIntervalMs: 5, ...options },
  );
}

async function reopen(options: Partial<FileLogArchiveOptions> = {}): Promise<void> {
  await archive.close();
  archive = open(options);
  await archive.trim();
}

beforeEach(() => {
  root = mkdtempSync(join(tmpdir(), "muster-old-logs-"));
  diskBytes = Infinity;
  ages = {};
  nextMs = Date.now() - 10 * hourMs;
  archive = open();
});
afterEach(async () => {
  await archive.close();
  rmSync(root, { recursive: true, force: true });
});

/** Writes a container's directory with one log file for each text. Each file is newer than all earlier ones. */
function container(id: string, deployment: string, texts: readonly string[] = [id], more = {}) {
  const paths = pathsIn(join(root, id));
  const labels = {
    "muster.deployment": deployment,
    "muster.replica": "0",
    "muster.container": "app",
    "muster.promise": "p",
    ...more,
  };
  mkdirSync(join(root, id));
  writeFileSync(paths.meta, JSON.stringify({ labels }));
  for (const [index, text] of texts.entries()) {
    const path = index === texts.length - 1 ? paths.log : `${paths.log}.${texts.length - 1 - index}`;
    const at = new Date((nextMs += 1_000));
    writeFileSync(path, `${at.toISOString().replace("Z", "000000+00:00")} stdout F ${text.padEnd(54)}\n`);
    utimesSync(path, at, at);
  }
  if (texts.length > 0) linkSync(paths.log, `${paths.log}.kept`);
  return paths;
}

async function remove(id: string): Promise<void> {
  archive.keep(id, pathsIn(join(root, id)));
  rmSync(join(root, id), { recursive: true });
  await archive.trim();
}

async function add(...args: Parameters<typeof container>): Promise<void> {
  container(...args);
  await remove(args[0]);
}

async function kept(): Promise<string> {
  const texts: string[] = [];
  for (const { id } of await archive.list())
    for await (const { text } of archive.read(id, { signal: new AbortController().signal }))
      texts.push(text.trim());
  return texts.join(" ");
}

const links = (): string[] => readdirSync(join(root, "logs"));

test.each([
  ["size", { bytesMax: 4 * fileBytes }],
  ["files", { filesMax: 4 }],
])("over the limit on %s, a noisy deployment loses its own oldest files", async (reason, limit) => {
  await reopen(limit);
  await add("quiet", "shop/db");
  await add("a", "shop/web", ["1", "2"]);
  await add("b", "shop/web", ["3", "4", "5", "6"]);
  expect(await kept()).toBe("quiet 4 5 6");
  expect(readdirSync(join(root, "old-logs/n1")).toSorted()).toEqual(["b", "quiet"]);
  const [size, dropped] = archive.metrics();
  expect(size?.samples).toEqual([{ labels: {}, value: 4 * fileBytes }]);
  expect(dropped?.samples).toContainEqual({ labels: { reason }, value: 3 * fileBytes });
});

test.each([
  ["deployments of another namespace", "test", {}],
  ["one-off runs", "shop", { "muster.one-off": "plain" }],
])("many small %s do not evict a deployment's logs", async (_name, namespace, labels) => {
  await reopen({ filesMax: 4 });
  await add("web", "shop/web", ["1", "2"]);
  for (const id of ["a", "b", "c", "d"]) await add(id, `${namespace}/${id}`, [id], labels);
  expect(await kept()).toBe("1 2 c d");
});

test("a restarted agent finds the logs, and drops those over its age limit", async () => {
  await add("old", "shop/web");
  ages = { old: 10 * hourMs, new: 5 * hourMs };
  await add("new", "shop/web");
  await reopen();
  expect(await kept()).toBe("old new");
  await reopen({ ageMaxMs: 7 * hourMs });
  expect(await kept()).toBe("new");
});

test("a log whose files are dated 1970 or a year ahead is dropped at its age limit, and no earlier", async () => {
  nextMs = 0;
  await add("past", "shop/web", ["1", "2"]);
  nextMs = Date.now() + 365 * 24 * hourMs;
  await add("future", "shop/web");
  expect(await kept()).toBe("1 2 future");
  ages = { past: 24 * hourMs, future: 24 * hourMs };
  await archive.trim();
  expect(await kept()).toBe("");
});

test("a size of 0 deletes the logs, and keeps no new ones", async () => {
  await add("a", "shop/web");
  await reopen({ bytesMax: 0 });
  await add("b", "shop/web");
  expect(readdirSync(join(root, "old-logs/n1"))).toEqual([]);
});

test("only as many logs are dropped as a planned write or a filling disk requires", async () => {
  await add("a", "shop/web", ["1", "2", "3"]);
  diskBytes = 3 * fileBytes;
  await archive.trim(fileBytes);
  expect(await kept()).toBe("2 3");
  diskBytes = fileBytes;
  await waitFor("the periodic check drops a file", async () => (await kept()) === "3" || undefined);
});

test("a removal that is repeated after a crash keeps each line once", async () => {
  archive.keep("a", container("a", "shop/web", ["1", "2"]));
  rmSync(join(root, "old-logs/n1/a/log"));
  await reopen();
  await remove("a");
  expect(await kept()).toBe("1 2");
});

test("a file that two runs share is kept once if both are removed together", async () => {
  const [a, b] = [container("a", "shop/web", ["1", "2"]), container("b", "shop/web", [])];
  linkSync(a.log, b.log);
  archive.keep("a", a);
  archive.keep("b", b);
  expect(await kept()).toBe("1 2");
});

test("a log with damaged metadata is deleted, and the others stay", async () => {
  for (const id of ["a", "b"]) await add(id, "shop/web");
  writeFileSync(join(root, "old-logs/n1/a/meta.json"), "");
  await reopen();
  expect(readdirSync(join(root, "old-logs/n1"))).toEqual(["b"]);
});

test("a machine that joins another fleet deletes the logs of the former one", async () => {
  await add("a", "shop/web");
  await reopen({ node: "n2" });
  expect(readdirSync(join(root, "old-logs"))).toEqual([]);
});

test("an archive that cannot be written fails neither a start nor a removal", async () => {
  for (const name of ["logs", "old-logs"]) writeFileSync(join(root, name), "");
  archive.publish(container("a", "shop/web"));
  await remove("a");
  expect(await archive.list()).toEqual([]);
});

test("a collector's link follows a restart, and outlives the container for a while", async () => {
  archive.publish(container("a", "shop/web", ["first"]));
  archive.publish(container("b", "shop/web", ["second"]));
  await remove("a");
  await remove("b");
  await reopen();
  expect(links()).toEqual([expect.stringMatching(/^shop_web_0_app_[0-9a-f]{12}\.log$/)]);
  const link = join(root, "logs", links()[0] ?? "");
  expect(readFileSync(link, "utf8")).toContain("second");
  lutimesSync(link, 1, 1);
  await waitFor("the link is removed", async () => links().length === 0 || undefined);
});

test("an agent removes the links of containers that an earlier release has removed", async () => {
  archive.publish(container("a", "shop/web"));
  archive.publish(container("b", "shop/db"));
  rmSync(join(root, "a"), { recursive: true });
  await reopen();
  expect(links()).toEqual([expect.stringContaining("shop_db_")]);
});
