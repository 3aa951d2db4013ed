import { expect, test } from "bun:test";
import {
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { LocalVolumes } from "../../src/adapters/volumes/local-volumes.ts";
import { VolumeError } from "../../src/ports/volume-store.ts";
import { runVolumeStoreSuite } from "./volume-store-suite.ts";

const user = { replica: 0, promise: "g/1", atMs: 5 };
const owner = { deployment: "1".repeat(32), namespace: "shop", name: "db" };

function openLocal(): { root: string; volumes: LocalVolumes; dispose: () => Promise<void> } {
  const top = mkdtempSync(join(tmpdir(), "muster-volumes-"));
  const root = join(top, "volumes");
  const dispose = async (): Promise<void> => rmSync(top, { recursive: true });
  return { root, volumes: new LocalVolumes({ root }), dispose };
}

runVolumeStoreSuite("local", async () => openLocal());

test("a volume is accessible to any container user, but not to host users", async () => {
  const { volumes, dispose } = openLocal();
  const { path } = await volumes.directory(owner, "data", user);
  expect(statSync(path).mode & 0o777).toBe(0o777);
  expect(statSync(dirname(path)).mode & 0o777).toBe(0o700);
  await dispose();
});

test("data persists across replicas and agent restarts", async () => {
  const { root, volumes, dispose } = openLocal();
  writeFileSync(join((await volumes.directory(owner, "data", user)).path, "file"), "kept");
  const { path: again } = await new LocalVolumes({ root }).directory(owner, "data", user);
  expect(readFileSync(join(again, "file"), "utf8")).toBe("kept");
  await dispose();
});

test("disk usage is reported, and removal does not follow symlinks", async () => {
  const { root, volumes, dispose } = openLocal();
  const precious = join(dirname(root), "precious");
  writeFileSync(precious, "untouched");
  const { path } = await volumes.directory(owner, "data", user);
  writeFileSync(join(path, "file"), Buffer.alloc(100_000, 1));
  symlinkSync(dirname(root), join(path, "out"));
  expect((await volumes.list())[0]?.bytes).toBeGreaterThanOrEqual(100_000);
  expect(await volumes.remove(owner.deployment, "data")).toBe(true);
  expect(readFileSync(precious, "utf8")).toBe("untouched");
  expect(readdirSync(dirname(path))).toEqual([".deployment"]);
  await dispose();
});

test("data from a release without usage records is found, dated by its directory's mtime", async () => {
  const { root, volumes, dispose } = openLocal();
  const parent = dirname((await volumes.directory(owner, "data", user)).path);
  writeFileSync(join(parent, ".deployment"), JSON.stringify({ namespace: "shop", name: "db" }));
  const [found] = await new LocalVolumes({ root }).owners();
  expect(found).toEqual({ owner, uses: [{ atMs: Math.round(statSync(parent).mtimeMs) }], volumes: ["data"] });
  await dispose();
});

test("a symlink in place of a volume is not followed", async () => {
  const { volumes, dispose } = openLocal();
  const { path } = await volumes.directory(owner, "data", user);
  symlinkSync("/etc", join(dirname(path), "sly"));
  await expect(volumes.directory(owner, "sly", user)).rejects.toBeInstanceOf(VolumeError);
  await dispose();
});
