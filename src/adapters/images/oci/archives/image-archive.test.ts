/** Tests loading archives written by other tools: image discovery, naming and compression formats. */
import { afterEach, beforeEach, expect, test } from "bun:test";
import { mkdir, mkdtemp, readdir, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { hasPrograms } from "../../../../../test/integration/machine-needs.ts";
import { runSeed } from "../../../../../test/rounds.ts";
import { createRng } from "../../../../core/rng.ts";
import { ImageError } from "../../../../ports/image-store.ts";
import { sha256 } from "../digest.ts";
import { formatReference } from "../reference.ts";
import { openArchive } from "./archive-open.ts";
import { namedImages } from "./archived-names.ts";
import { ImageArchive } from "./image-archive.ts";

const { signal } = new AbortController();
const manifestType = "application/vnd.oci.image.manifest.v1+json";
const indexType = "application/vnd.oci.image.index.v1+json";

let directory: string;
let layout: string;
beforeEach(async () => {
  directory = await mkdtemp(join(tmpdir(), "muster-archive-"));
  layout = join(directory, "layout");
  await mkdir(join(layout, "blobs/sha256"), { recursive: true });
});
afterEach(() => rm(directory, { recursive: true }));

async function put(content: object | string, mediaType: string, ref?: string): Promise<object> {
  const bytes = Buffer.from(typeof content === "string" ? content : JSON.stringify(content));
  const digest = sha256(bytes);
  await writeFile(join(layout, "blobs/sha256", digest.slice("sha256:".length)), bytes);
  const annotations = ref === undefined ? {} : { "org.opencontainers.image.ref.name": ref };
  return { mediaType, digest, size: bytes.length, annotations };
}

/** Returns the config's path, as listed in `manifest.json`, and the manifest's descriptor. */
async function putImage(word: string, ref?: string): Promise<{ Config: string; descriptor: object }> {
  const config = { os: "linux", architecture: "amd64", config: { Cmd: [word] }, rootfs: { diff_ids: [] } };
  const blob = await put(config, "application/vnd.oci.image.config.v1+json");
  const descriptor = await put({ schemaVersion: 2, config: blob, layers: [] }, manifestType, ref);
  const digest = sha256(Buffer.from(JSON.stringify(config)));
  return { Config: `blobs/${digest.replace(":", "/")}`, descriptor };
}

const writeJson = (name: string, value: unknown): Promise<void> =>
  writeFile(join(layout, name), JSON.stringify(value));

async function load(path = layout, name?: string): Promise<readonly string[]> {
  const files = await openArchive(path, directory, 1e9, signal);
  try {
    const images = await new ImageArchive(path, files).images();
    return namedImages(images, path, name).map(({ reference }) => formatReference(reference));
  } finally {
    await files.close();
  }
}

async function refusal(attempt: Promise<unknown>): Promise<string> {
  const error: unknown = await attempt.catch((reason: unknown) => reason);
  if (error instanceof ImageError) return error.message;
  throw new Error(`no refusal: ${String(error)}`);
}

test("load skips entries that are not images: text, signatures and non-sha256 digests", async () => {
  const { descriptor } = await putImage("one", "reg.example/one:1");
  const other = await putImage("two");
  const index = await put(
    { schemaVersion: 2, manifests: [other.descriptor] },
    indexType,
    "reg.example/two:1",
  );
  const artifact = {
    schemaVersion: 2,
    config: await put("{}", "application/vnd.oci.empty.v1+json"),
    layers: [],
  };
  const text = { mediaType: "application/xml", digest: `sha512:${"a".repeat(128)}`, size: 8 };
  const manifests = [text, await put(artifact, manifestType, "sha256-abc.sig"), descriptor, index];
  await writeJson("index.json", { schemaVersion: 2, manifests });
  expect(await load()).toEqual(["reg.example/one:1", "reg.example/two:1"]);
  await writeJson("index.json", { schemaVersion: 2, manifests: [text] });
  expect(await refusal(load())).toContain("it holds no image");
});

test("a given name replaces the name and tag of the only image", async () => {
  const { descriptor } = await putImage("one", "1");
  await writeJson("index.json", { schemaVersion: 2, manifests: [descriptor] });
  expect(await load(layout, "busybox")).toEqual(["docker.io/library/busybox:latest"]);
  expect(await load(layout, "busybox:2")).toEqual(["docker.io/library/busybox:2"]);
});

test("an image saved by ID with docker save is listed only in manifest.json and needs a name", async () => {
  const { Config } = await putImage("by id");
  const byId = { Config, RepoTags: null, Layers: [] };
  await writeJson("index.json", { schemaVersion: 2, manifests: null });
  await writeJson("manifest.json", [byId]);
  expect(await refusal(load())).toContain("--name");
  expect(await load(layout, "app:1")).toEqual(["docker.io/library/app:1"]);
  const named = await putImage("by name", "reg.example/app:2");
  await writeJson("index.json", { schemaVersion: 2, manifests: [named.descriptor] });
  await writeJson("manifest.json", [
    { Config: named.Config, RepoTags: ["reg.example/app:2"], Layers: [] },
    byId,
  ]);
  expect(await refusal(load())).toContain("--name");
  expect(await load(layout, "app:1")).toEqual(["reg.example/app:2", "docker.io/library/app:1"]);
  expect(await load(layout, "app")).toEqual(["docker.io/library/app:2", "docker.io/library/app:latest"]);
});

async function pack(program: string, path: string): Promise<string> {
  const packed = `${path}.${program}`;
  const child = Bun.spawn([program, "-c"], { stdin: Bun.file(path), stdout: Bun.file(packed) });
  expect(await child.exited).toBe(0);
  return packed;
}

test("a compressed archive is decompressed, or the error names its compression format", async () => {
  const { descriptor } = await putImage("packed", "reg.example/packed:1");
  await writeJson("index.json", { schemaVersion: 2, manifests: [descriptor] });
  const tar = join(directory, "a.tar");
  expect(await Bun.spawn(["tar", "-C", layout, "-cf", tar, "."]).exited).toBe(0);
  for (const program of ["gzip", "zstd", "xz", "bzip2"]) {
    if (!hasPrograms(`archives packed with ${program}`, [program])) continue;
    const packed = await pack(program, tar);
    expect(await load(packed)).toEqual(["reg.example/packed:1"]);
    await writeFile(packed, (await Bun.file(packed).bytes()).subarray(0, 200));
    expect(await refusal(load(packed))).toMatch(/decompression failed|ends in/);
  }
  await writeFile(tar, Buffer.from("04224d18aaaaaaaa", "hex"));
  expect(await refusal(load(tar))).toContain("compressed with lz4");
  const rng = createRng(runSeed);
  await writeFile(tar, Buffer.from(Array.from({ length: 2000 }, () => rng.int(256))).fill(1, 0, 6));
  expect(await refusal(load(tar))).toBe(`${tar} is not a valid image archive: not a tar archive`);
  expect((await readdir(directory)).filter((name) => /^[0-9a-f-]{36}/.test(name))).toEqual([]);
});

test.each([
  ["null for its layers", null],
  ["no layers", []],
  ["a missing layer", [{ digest: `sha256:${"0".repeat(64)}`, size: 5 }]],
])("load falls back to manifest.json when Docker 25.0 wrote a manifest with %s", async (_, layers) => {
  const diffId = sha256(Buffer.from("layer"));
  const config = { os: "linux", architecture: "amd64", rootfs: { diff_ids: [diffId] } };
  await put("layer", "");
  const manifest = {
    schemaVersion: 2,
    config: await put(config, "application/vnd.oci.image.config.v1+json"),
    layers,
  };
  const manifests = [await put(manifest, manifestType, "1"), await put(manifest, manifestType, "2")];
  await writeJson("index.json", { schemaVersion: 2, manifests });
  const [Config, layer] = [sha256(Buffer.from(JSON.stringify(config))), diffId].map(
    (digest) => `blobs/${digest.replace(":", "/")}`,
  );
  await writeJson("manifest.json", [{ Config, RepoTags: ["app:1", "app:2"], Layers: [layer] }]);
  expect(await load()).toEqual(["docker.io/library/app:1", "docker.io/library/app:2"]);
  await writeJson("manifest.json", []);
  expect(await refusal(load())).toContain("layers");
});
