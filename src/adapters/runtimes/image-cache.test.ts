import { afterEach, beforeEach, expect, test } from "bun:test";
import { existsSync, mkdirSync, mkdtempSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { ImageCache } from "./image-cache.ts";

let root: string;
let cache: ImageCache;
const layer = (name: string) => {
  mkdirSync(join(root, name), { recursive: true });
  return join(root, name);
};

beforeEach(() => {
  root = mkdtempSync(join(existsSync("/dev/shm") ? "/dev/shm" : tmpdir(), "image-cache-"));
  cache = new ImageCache(join(root, "cache"));
});
afterEach(() => rmSync(root, { recursive: true }));

test("concurrent requests for one image share one build", async () => {
  let builds = 0;
  const build = async () => void (builds += 1);
  const [first, second] = await Promise.all([0, 1].map(() => cache.ensure([layer("a")], build)));
  expect(first).toEqual(second);
  expect(builds).toBe(1);
  await cache.ensure([layer("a")], build, "other");
  expect(builds).toBe(2);
});

test("a failed build leaves no entry", async () => {
  await expect(cache.ensure([layer("a")], () => Promise.reject(new Error("full")))).rejects.toThrow("full");
  expect(readdirSync(join(root, "cache"))).toEqual([]);
});

test("prune removes only the entries that have lost a layer", async () => {
  const kept = await cache.ensure([layer("a")], async () => {});
  const gone = await cache.ensure([layer("a"), layer("b")], async () => {});
  rmSync(layer("b"), { recursive: true });
  const released: string[] = [];
  await cache.prune(async ({ key }) => void released.push(key));
  expect(released).toEqual([gone.key]);
  expect(readdirSync(join(root, "cache"))).toEqual([kept.key]);
});

test("an entry that cannot be released is kept, and prune still removes the others", async () => {
  for (const variant of ["x", "y", "z"]) await cache.ensure([layer("a")], async () => {}, variant);
  rmSync(layer("a"), { recursive: true });
  let calls = 0;
  const release = async () => {
    if (++calls === 1) throw new Error("in use");
  };
  await expect(cache.prune(release)).rejects.toThrow("in use");
  expect(readdirSync(join(root, "cache"))).toHaveLength(1);
});

test("prune does not wait for a build in progress, and keeps its entry", async () => {
  const { directory } = await cache.ensure([layer("a")], () => cache.prune());
  expect(existsSync(directory)).toBe(true);
});
