/** Real image stores that get blobs from each other, with registries that the test serves on loopback. */
import { afterEach, beforeEach, describe, expect, test } from "bun:test";
import { readdir, truncate } from "node:fs/promises";
import { join } from "node:path";
import type { OciImageStoreOptions } from "../../src/adapters/images/oci/oci-image-store.ts";
import { SystemClock } from "../../src/adapters/system/system-clock.ts";
import { pieceBytes } from "../../src/core/tracker/machine.ts";
import { defined } from "../../src/model/assert.ts";
import type { Image } from "../../src/model/images/image.ts";
import type { BlobSharing } from "../../src/node/images/blob-sharing.ts";
import { nodeId, SharingFleet } from "../sharing-fleet.ts";
import { waitFor } from "../wait-for.ts";
import { goArchitecture, openOciStore, type OciStoreHarness } from "./oci-store-harness.ts";
import {
  digestOf,
  type ImageServer,
  largeImage,
  serveImage,
  startImageServer,
  writeLayout,
} from "./served-image.ts";

const isSkipped = process.getuid?.() !== 0 && process.env["CI"] !== "true";
if (isSkipped) console.log("skipped: unpacking needs root");

type Node = OciStoreHarness & { readonly id: string; readonly sharing: BlobSharing };

const { signal } = new AbortController();
const nodes: Node[] = [];
const servers: ImageServer[] = [];
let fleet: SharingFleet;

beforeEach(() => {
  fleet = new SharingFleet(new SystemClock());
});
afterEach(async () => {
  fleet.close();
  for (const server of servers.splice(0)) await server.stop();
  for (const node of nodes.splice(0)) await node.dispose();
});

async function startNode(options: Partial<OciImageStoreOptions> = {}): Promise<Node> {
  const harness = await openOciStore(options);
  const id = nodeId(nodes.length);
  const node = {
    ...harness,
    id,
    sharing: await fleet.start(id, harness.store, { failureTimeoutFactor: 100 }),
  };
  nodes.push(node);
  return node;
}

function blobPath(node: Node, digest: string): string {
  return join(node.root, "blobs", digest.replace(":", "/"));
}

function bytesFromPeers({ sharing }: Node): number | undefined {
  const sample = sharing.metric().samples.find(({ labels }) => labels?.["source"] === "peer");
  return sample !== undefined && "value" in sample ? sample.value : undefined;
}

function copy(to: Node, digest: string, from: readonly Node[], isTagged: boolean = true): Promise<Image> {
  return to.store.ensure("app:1", { signal, digest, from: { nodes: from.map(({ id }) => id), isTagged } });
}

describe.skipIf(isSkipped)("layers of a registry's image", () => {
  const image = largeImage(16, 1);
  const digest = defined(image.layerDigests[0], "a layer");
  const layer = new Uint8Array(defined(image.blobs.get(digest), "its content"));

  /** Starts a registry, and records the `Range` header of each request for the layer. */
  function serve(respond: (offset: number) => Response | undefined = () => undefined): {
    host: string;
    reference: string;
    offsets: number[];
  } {
    const offsets: number[] = [];
    const server = startImageServer(image, (path, request) => {
      if (!path.endsWith(digest)) return undefined;
      const offset = Number(/\d+/.exec(request.headers.get("range") ?? "0")?.[0]);
      offsets.push(offset);
      return respond(offset);
    });
    servers.push(server);
    return { host: server.host, reference: `${server.host}/app:1`, offsets };
  }

  function withRange(offset: number): Response {
    const headers = { "content-range": `bytes ${offset}-${layer.length - 1}/${layer.length}` };
    return new Response(layer.subarray(offset), offset === 0 ? {} : { status: 206, headers });
  }

  test("a node gets pieces while another still downloads from a mirror, and reports its progress", async () => {
    const body = new TransformStream<Uint8Array>();
    const writer = body.writable.getWriter();
    const [mirror, registry] = [serve(() => new Response(body.readable)), serve()];
    const options = { mirrors: { [registry.host]: [mirror.host] } };
    const both = [await startNode(options), await startNode(options)];
    const progress = [0, 0];
    const pulls = both.map(({ store }, at) =>
      store.ensure(registry.reference, { signal, onProgress: ({ bytes }) => (progress[at] = bytes) }),
    );
    let sent = pieceBytes;
    await writer.write(layer.subarray(0, sent));
    await waitFor("both nodes have the first piece", async () => {
      await writer.write(layer.subarray(sent, (sent += 1_000)));
      return progress.every((bytes) => bytes >= pieceBytes);
    });
    await writer.write(layer.subarray(sent));
    await writer.close();
    await Promise.all(pulls);
    expect([mirror.offsets, registry.offsets]).toEqual([[0], []]);
    expect(progress).toEqual([layer.length, layer.length]);
    expect(new Set(both.map(bytesFromPeers))).toEqual(new Set([0, layer.length]));
  });

  test.each([
    ["is corrupt", withRange, [0, 0]],
    ["is partial", withRange, [0, pieceBytes]],
    ["is partial and corrupt", withRange, [0, pieceBytes, 0]],
    ["is partial, and the registry ignores ranges", undefined, [0, pieceBytes]],
  ] as const)("a pull succeeds if the holder's copy %s", async (fault, respond, expected) => {
    const { reference, offsets } = serve(respond);
    const [holder, node] = [await startNode(), await startNode()];
    await holder.store.ensure(reference, { signal });
    if (fault.includes("corrupt")) await Bun.write(blobPath(holder, digest), layer.with(0, 0));
    if (fault.includes("partial")) await truncate(blobPath(holder, digest), pieceBytes);
    await node.store.ensure(reference, { signal });
    expect(digestOf(await Bun.file(blobPath(node, digest)).bytes())).toBe(digest);
    expect(bytesFromPeers(node)).toBeGreaterThanOrEqual(pieceBytes);
    expect(offsets).toEqual([...expected]);
  });

  test("a blob is not pruned while it is served, and a path is not a digest", async () => {
    const node = await startNode();
    await node.store.ensure(serve().reference, { signal });
    const blobs = node.store.share(node.sharing);
    expect(await blobs.sizeOf("sha256:../../index.json")).toBe(0);
    for await (const chunk of blobs.read({ digest, offset: 5, length: 10 })) {
      expect(chunk).toEqual(layer.slice(5, 15));
      await node.store.prune({ all: true });
    }
    expect(await blobs.sizeOf(digest)).toBe(layer.length);
    await node.store.prune({ all: true });
    expect(await blobs.sizeOf(digest)).toBe(0);
  });
});

describe.skipIf(isSkipped)("copies of a loaded image", () => {
  const image = serveImage([[{ path: "file", data: "one" }]]);
  const layer = defined(image.layerDigests[0], "a layer");

  async function load(node: Node, ...content: [typeof image, string?]): Promise<void> {
    const layout = join(node.root, "..", "layout");
    await writeLayout(layout, ...content);
    await node.store.load(layout, { signal, name: "app:1" });
  }

  test("a copy fails with each holder's reason, and succeeds if one holder is intact", async () => {
    const [corrupt, empty, dead] = [await startNode(), await startNode(), await startNode()];
    const [intact, node] = [await startNode(), await startNode()];
    for (const holder of [corrupt, intact]) await load(holder, image);
    await Bun.write(blobPath(corrupt, layer), "other bytes");
    fleet.network.crashAgent(dead.id);
    const failure = await copy(node, image.digest, [corrupt, empty, dead]).catch(String);
    expect(failure).toMatch(/app:1 .*n0: its copy is missing or corrupt; n1: .*; n2: /);
    expect(await readdir(join(node.root, "staging"))).toEqual([]);
    const { layers } = await copy(node, image.digest, nodes);
    expect(await Bun.file(`${layers[0]}/file`).text()).toBe("one");
    expect(await node.store.pinOf("app:1", image.digest)).toMatchObject({ origin: "node" });
  });

  test("the tag moves only with isTagged, also to an image that is already local", async () => {
    const [holder, node] = [await startNode(), await startNode()];
    const other = serveImage([[{ path: "file", data: "two" }]]);
    await load(holder, image);
    await load(node, other);
    await copy(node, image.digest, [holder], false);
    expect((await node.store.find("app:1"))?.digest).toBe(other.digest);
    await copy(node, image.digest, []);
    expect((await node.reopen().find("app:1"))?.digest).toBe(image.digest);
    expect((await node.store.list()).filter(({ isReplaced }) => isReplaced)).toMatchObject([
      { digest: other.digest },
    ]);
  });

  test("an index is copied for the holder's platform, and fails with no-platform for another", async () => {
    const entry = (digest: string, architecture: string): object => ({
      digest,
      size: image.manifest.length,
      platform: { os: "linux", architecture },
    });
    const index = JSON.stringify({
      schemaVersion: 2,
      manifests: [entry(image.digest, goArchitecture()), entry(digestOf("other"), "s390x")],
    });
    const [holder, same] = [await startNode(), await startNode()];
    const other = await startNode({ platform: { os: "linux", architecture: "s390x", variant: "" } });
    await load(holder, image, index);
    await holder.store.prune({ all: false });
    expect((await copy(same, digestOf(index), [holder])).digest).toBe(image.digest);
    expect(await copy(other, digestOf(index), [same]).catch((error: unknown) => error)).toMatchObject({
      info: { code: "no-platform", offered: [`linux/${goArchitecture()}`] },
    });
  });

  test("a node serves an archive of another architecture only during the load", async () => {
    const sender = await startNode({ platform: { os: "linux", architecture: "s390x", variant: "" } });
    const [node, late] = [await startNode(), await startNode()];
    const layout = join(sender.root, "..", "layout");
    await writeLayout(layout, image);
    const loaded = await sender.store.load(layout, {
      signal,
      name: "app:1",
      onForeign: async ({ digest }) => void (await copy(node, digest, [sender])),
    });
    expect([loaded, await sender.store.list()]).toEqual([[], []]);
    expect(await Bun.file(`${(await node.store.find("app:1"))?.layers[0]}/file`).text()).toBe("one");
    expect(await copy(late, image.digest, [sender]).catch(String)).toContain("its copy is missing");
  });

  test("a WebAssembly image is copied to another architecture", async () => {
    const holder = await startNode();
    const node = await startNode({ platform: { os: "linux", architecture: "s390x", variant: "" } });
    const path = join(holder.root, "..", "app.wasm");
    await Bun.write(path, "\0asm\x01\0\0\0");
    const [loaded] = await holder.store.load(path, { signal, name: "app:1" });
    expect((await copy(node, defined(loaded, "an image").digest, [holder])).config.isWasm).toBe(true);
  });
});
