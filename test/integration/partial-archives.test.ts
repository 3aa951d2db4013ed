/** Uploads that omit layers, from the CLI through the API to real image stores. */
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, mock, spyOn, test } from "bun:test";
import { randomBytes } from "node:crypto";
import { statSync } from "node:fs";
import { join } from "node:path";
import { DiskSpace } from "../../src/adapters/images/oci/disk-space.ts";
import type { OciImageStoreOptions } from "../../src/adapters/images/oci/oci-image-store.ts";
import { SystemClock } from "../../src/adapters/system/system-clock.ts";
import { loadArchive } from "../../src/cli/images/load-archive.ts";
import type { CliContext } from "../../src/cli/terminal/console.ts";
import { MusterClient } from "../../src/client/muster-client.ts";
import { omittedListName } from "../../src/model/images/partial-archive.ts";
import { NodeImages } from "../../src/node/containers/node-images.ts";
import { createMemoryNode, type MemoryNode } from "../memory-node.ts";
import { nodeId, SharingFleet } from "../sharing-fleet.ts";
import { goArchitecture, openOciStore, type OciStoreHarness } from "./oci-store-harness.ts";
import { digestOf, serveImage, writeLayout } from "./served-image.ts";
import { tarArchive, type ArchiveEntry } from "./tar-archive.ts";

const isSkipped = process.getuid?.() !== 0 && process.env["CI"] !== "true";
if (isSkipped) console.log("skipped: unpacking needs root");

const clock = new SystemClock();
const { signal } = new AbortController();
const options = { signal, name: "app:1" };
const base = [{ path: "dependencies", data: randomBytes(200_000) }];
const stores: OciStoreHarness[] = [];
let server: MemoryNode;
let fleet: SharingFleet;

beforeAll(async () => void (server = await createMemoryNode()));
afterAll(() => server.close());
beforeEach(() => void (fleet = new SharingFleet(clock)));
afterEach(async () => {
  mock.restore();
  fleet.close();
  for (const store of stores.splice(0)) await store.dispose();
});

async function startNode(settings: Partial<OciImageStoreOptions> = {}) {
  const harness = await openOciStore(settings);
  const id = nodeId(stores.push(harness));
  return {
    id,
    store: harness.store,
    sharing: await fleet.start(id, harness.store, { failureTimeoutFactor: 100 }),
  };
}
type Node = Awaited<ReturnType<typeof startNode>>;

async function written(entries: readonly ArchiveEntry[]): Promise<string> {
  const path = join(server.directory, `${crypto.randomUUID()}.tar`);
  await Bun.write(path, tarArchive(entries));
  return path;
}

/** The format of buildah and of Docker before 25, in which a repeated layer is a symlink. */
function legacyArchive(text: string, upperName = "c.tar"): Promise<string> {
  const [lower, upper] = [tarArchive(base), tarArchive([{ path: "page", data: text }])];
  const rootfs = { type: "layers", diff_ids: [lower, lower, upper].map(digestOf) };
  return written([
    { path: "a/layer.tar", data: lower },
    { path: "b/layer.tar", type: "2", link: "../a/layer.tar" },
    { path: upperName, data: upper },
    { path: "c/layer.tar", type: "2", link: "../c.tar" },
    { path: "config.json", data: JSON.stringify({ os: "linux", architecture: goArchitecture(), rootfs }) },
    {
      path: "manifest.json",
      data: JSON.stringify([
        { Config: "config.json", Layers: ["a/layer.tar", "b/layer.tar", "c/layer.tar"] },
      ]),
    },
  ]);
}

async function layoutArchive(text: string): Promise<string> {
  const path = join(server.directory, crypto.randomUUID());
  await writeLayout(path, serveImage([base, [{ path: "page", data: text }]]));
  await Bun.$`tar -cf ${path}.tar -C ${path} .`;
  return `${path}.tar`;
}

/** Uploads to `node`, whose only peer is `holder`. Returns the uncompressed size of each upload. */
async function upload(path: string, node: Node, holder: Node, afterQuery: () => unknown = () => {}) {
  const sharing = {
    missing: node.sharing.missing.bind(node.sharing),
    holders: (image: string) => node.sharing.holders(image, [holder.id]),
  };
  const images = new NodeImages({
    images: node.store,
    sharing,
    clock,
    cohorts: () => [],
    promiseTable: { entries: () => [] },
  });
  const sizes: number[] = [];
  spyOn(server.agent.images, "missingBlobs").mockImplementation((blobs) =>
    sharing.missing(blobs, [holder.id]).finally(afterQuery),
  );
  spyOn(server.agent.images, "load").mockImplementation((file, settings) => {
    sizes.push(statSync(file).size);
    return images.load(file, settings);
  });
  const client = new MusterClient(server.socketPath);
  let output = "";
  const write = async (text: string | Uint8Array) => void (output += String(text));
  const context: CliContext = {
    env: {},
    exitCode: 0,
    console: {
      write,
      writeError: write,
      input: async function* () {},
      interrupted: signal,
      terminal: undefined,
    },
    remote: { client, run: mock(), isOpen: mock(), keepOffTerminal: mock(), close: mock() },
  };
  const [image] = await loadArchive(client, { path, label: "app" }, { name: options.name }, context);
  return { digest: image?.digest, sizes, output };
}

describe.skipIf(isSkipped)("an upload", () => {
  async function startPair(archive = legacyArchive, settings: Partial<OciImageStoreOptions> = {}) {
    const [holder, node] = [await startNode(), await startNode(settings)];
    await holder.store.load(await archive("one"), options);
    return { holder, node, path: await archive("two") };
  }

  test.each([
    ["docker save", legacyArchive],
    ["an OCI layout", layoutArchive],
  ])("of %s omits a layer that another node has, and keeps the image's digest", async (_, archive) => {
    const { holder, node, path } = await startPair(archive);
    const { digest, sizes, output } = await upload(path, node, holder);
    expect(Math.max(...sizes)).toBeLessThan(20_000);
    expect(output).toContain("the fleet has the other 20");
    expect(await holder.store.load(path, options)).toMatchObject([{ digest }]);
    fleet.powerOff(holder.id);
    expect(Math.max(...(await upload(path, node, holder)).sizes)).toBeLessThan(20_000);
  });

  test("is repeated in full if a layer is pruned after the query", async () => {
    const { holder, node, path } = await startPair();
    const { sizes, output } = await upload(path, node, holder, () => holder.store.prune({ all: true }));
    expect(sizes.map((size) => size > 200_000)).toEqual([false, true]);
    expect(output).toContain("no longer available");
  });

  test("is not repeated if the disk is too full for the omitted layers", async () => {
    const { holder, node, path } = await startPair();
    spyOn(DiskSpace.prototype, "wouldOverflow").mockResolvedValue(true);
    expect(await upload(path, node, holder).catch(String)).toContain("disk");
    expect(server.agent.images.load).toHaveBeenCalledTimes(1);
  });

  test("reaches its architecture through a node that cannot run it", async () => {
    const platform = { os: "linux", architecture: "riscv64", variant: "" };
    const { holder, node, path } = await startPair(legacyArchive, { platform });
    const load = node.store.load.bind(node.store);
    const target = await startNode();
    const from = { nodes: [node.id], isTagged: true };
    spyOn(node.store, "load").mockImplementation((file, settings) =>
      load(file, {
        ...settings,
        async onForeign({ digest }) {
          await node.store.prune({ all: true });
          await target.store.ensure("app:1", { signal, digest, from });
        },
      }),
    );
    expect(Math.max(...(await upload(path, node, holder)).sizes)).toBeLessThan(20_000);
    expect(await target.store.find("app:1")).toBeDefined();
  });

  test("of an archive that lacks one of its layers fails once, and names the layer", async () => {
    const { holder, node } = await startPair();
    const path = await legacyArchive("two", "misplaced.tar");
    expect(await upload(path, node, holder).catch(String)).toContain('"c/layer.tar": it is missing');
    expect(server.agent.images.load).toHaveBeenCalledTimes(1);
  });

  test("with invalid zstd data is refused", async () => {
    const body = new Blob(["this is plain text"]).stream();
    const events = new MusterClient(server.socketPath).uploadImages(body, { signal, zstd: true });
    expect(await Array.fromAsync(events).catch(String)).toContain("not valid zstd data");
  });

  test.each(["{", '{"a":{"digest":"../a","size":1}}'])("with the list %s is refused", async (data) => {
    const node = await startNode();
    const path = await written([{ path: omittedListName, data }]);
    expect(await upload(path, node, node).catch(String)).toContain("must map file names");
  });
});
