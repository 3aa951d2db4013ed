/** Real image stores, and manifests that name the content of another namespace's image. */
import { afterEach, beforeEach, describe, expect, test } from "bun:test";
import { join } from "node:path";
import { SystemClock } from "../../src/adapters/system/system-clock.ts";
import { defined } from "../../src/model/assert.ts";
import type { Image } from "../../src/model/images/image.ts";
import type { BlobSharingOptions } from "../../src/node/images/blob-sharing.ts";
import { nodeId, SharingFleet } from "../sharing-fleet.ts";
import { openOciStore, type OciStoreHarness } from "./oci-store-harness.ts";
import {
  digestOf,
  type ImageServer,
  largeImage,
  type ServedImage,
  serveImage,
  startImageServer,
  writeLayout,
} from "./served-image.ts";

const isSkipped = process.getuid?.() !== 0 && process.env["CI"] !== "true";
if (isSkipped) console.log("skipped: unpacking needs root");

const { signal } = new AbortController();
const nodes: OciStoreHarness[] = [];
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

async function startNode(options: BlobSharingOptions = {}): Promise<OciStoreHarness> {
  const node = await openOciStore({ attemptsMax: 1 });
  await fleet.start(nodeId(nodes.push(node) - 1), node.store, { failureTimeoutFactor: 100, ...options });
  return node;
}

/** Starts a registry. It confirms every HEAD request, but does not send the blobs in `lacking`. */
function serve(image: ServedImage, lacking: readonly string[] = []): ImageServer {
  const server = startImageServer(image, (path, { method }) =>
    method === "GET" && lacking.some((digest) => path.endsWith(digest))
      ? new Response("", { status: 404 })
      : undefined,
  );
  servers.push(server);
  return server;
}

function pull(
  { store }: Pick<OciStoreHarness, "store">,
  { host }: ImageServer,
  namespace: string,
  hasLogin = false,
): Promise<Image> {
  const logins = hasLogin ? [{ registry: host, user: namespace, password: "example" }] : [];
  return store.ensure(`${host}/app:1`, { signal, access: { namespace, logins } });
}

const outcomeOf = (pulling: Promise<unknown>): Promise<string> => pulling.then(() => "pulled", String);
const downloads = ({ requests }: ImageServer, digest: string): number =>
  requests.filter((line) => line.startsWith("GET") && line.endsWith(digest)).length;

describe.skipIf(isSkipped)("a stored image of one namespace", () => {
  const image = serveImage([[{ path: "file", data: "private" }]]);
  const layer = defined(image.layerDigests[0], "a layer");
  const config: string = JSON.parse(image.manifest).config.digest;

  async function load(node: OciStoreHarness): Promise<void> {
    const layout = join(node.root, "..", "layout");
    await writeLayout(layout, image);
    await node.store.load(layout, { signal, name: "app:1", namespaces: ["shop"] });
  }

  test.each([
    ["pulled with a login", (node: OciStoreHarness) => pull(node, serve(image), "shop", true)],
    ["loaded", load],
  ])("that was %s gives its blobs only to that namespace", async (_, add) => {
    const node = await startNode();
    await add(node);
    const [withoutLayer, withoutConfig] = [serve(image, [layer]), serve(image, [config])];
    for (const server of [withoutConfig, withoutLayer])
      expect(await outcomeOf(pull(node, server, "other"))).toContain("there is no image");
    const empty = serve(image, [config, layer]);
    expect(await outcomeOf(pull({ store: node.reopen() }, empty, "shop"))).toBe("pulled");
  });

  test("does not show its configuration through another registry's manifest", async () => {
    const node = await startNode();
    await load(node);
    const reference = `${serve(image, [config]).host}/app:1`;
    expect(await outcomeOf(node.store.summaryOf(reference, signal, ["other"]))).toContain("no image");
  });

  test("does not give an unpacked layer to a configuration that only names its diff ID", async () => {
    const node = await startNode();
    await load(node);
    const own = serveImage([[{ path: "file", data: "own" }]]);
    const parsed = { ...JSON.parse(own.manifest), config: JSON.parse(image.manifest).config };
    const manifest = JSON.stringify(parsed);
    const blobs = new Map([...own.blobs, [config, defined(image.blobs.get(config), "the configuration")]]);
    const server = serve({ ...own, manifest, digest: digestOf(manifest), blobs });
    expect(await pull(node, server, "other").catch((error: unknown) => error)).toMatchObject({
      info: { code: "digest-mismatch" },
    });
  });

  test("shares its unpacked layer with a namespace whose registry sends the same bytes", async () => {
    const node = await startNode();
    const first = await pull(node, serve(image), "shop", true);
    const server = serve(image);
    expect((await pull(node, server, "other")).layers).toEqual(first.layers);
    expect(downloads(server, layer)).toBe(1);
  });

  test("needs no second download for another login of the same repository", async () => {
    const [node, server] = [await startNode(), serve(image)];
    await pull(node, server, "shop", true);
    await pull({ store: node.reopen() }, server, "other", true);
    expect(downloads(server, layer)).toBe(1);
  });

  test("needs one download for two repositories that one namespace pulls at the same time", async () => {
    const [node, both] = [await startNode(), [serve(image), serve(image)]];
    await Promise.all(both.map((server) => pull(node, server, "shop", true)));
    expect(both.map((server) => downloads(server, layer)).toSorted()).toEqual([0, 1]);
  });

  test("keeps the blobs of an unfinished pull through a restart, for its own namespace only", async () => {
    const node = await startNode();
    await outcomeOf(pull(node, serve(image, [layer]), "shop", true));
    const [restarted, server] = [{ store: node.reopen() }, serve(image, [config])];
    expect(await outcomeOf(pull(restarted, server, "other"))).toContain("there is no image");
    expect(await outcomeOf(pull(restarted, server, "shop", true))).toBe("pulled");
  });

  test("has its namespaces in a copy, also without the fleet's record", async () => {
    const [holder, node] = [await startNode(), await startNode()];
    await load(holder);
    const from = { nodes: [nodeId(0)], isTagged: true, namespaces: ["shop"] };
    await node.store.ensure("app:1", { signal, digest: image.digest, from });
    expect(await node.reopen().find("app:1")).toMatchObject({ namespaces: ["shop"] });
  });

  test("is not copied in place of the manifest that its holder has offered", async () => {
    const [holder, node] = [await startNode(), await startNode()];
    await load(holder);
    const pulled = { manifests: [digestOf("offered")] };
    const from = { nodes: [nodeId(0)], isTagged: false, pulled };
    const copying = node.store.ensure("own:1", { signal, digest: image.digest, from });
    expect([await outcomeOf(copying), await node.store.list()]).toEqual([
      expect.stringContaining("not on"),
      [],
    ]);
  });
});

describe.skipIf(isSkipped)("a large layer on another node", () => {
  const image = largeImage(16, 1);
  const layer = defined(image.layerDigests[0], "a layer");

  test("stays in its repository if a login has pulled it", async () => {
    const [holder, node, server] = [await startNode(), await startNode(), serve(image)];
    await pull(holder, server, "shop", true);
    expect(await outcomeOf(pull(node, serve(image, [layer]), "other"))).toContain("there is no image");
    await pull(node, server, "shop", true);
    expect(downloads(server, layer)).toBe(1);
  });

  test("goes to another repository of the same namespace", async () => {
    const [holder, node] = [await startNode(), await startNode()];
    await pull(holder, serve(image), "shop", true);
    expect(await outcomeOf(pull(node, serve(image, [layer]), "shop", true))).toBe("pulled");
  });

  test("is not opened by a public download of its digest that is still running there", async () => {
    const holder = await startNode();
    await pull(holder, serve(image), "shop", true);
    const [asked, released] = [Promise.withResolvers<void>(), Promise.withResolvers<Response>()];
    const stalling = startImageServer(image, (path) => {
      if (!path.endsWith(layer)) return undefined;
      asked.resolve();
      return released.promise;
    });
    servers.push(stalling);
    const stalled = outcomeOf(pull(holder, stalling, "other"));
    await asked.promise;
    expect(await outcomeOf(pull(await startNode(), serve(image, [layer]), "other"))).toContain("no image");
    released.resolve(new Response("", { status: 404 }));
    await stalled;
  });

  test.each([
    [[], "pulled"],
    [["other"], "there is no image"],
  ])(
    "of a public image, with the refused namespaces %j, gives another repository: %s",
    async (refused, text) => {
      const holder = await startNode({ policy: { refuseNamespaces: refused } });
      await pull(holder, serve(image), "shop");
      expect(await outcomeOf(pull(await startNode(), serve(image, [layer]), "other"))).toContain(text);
    },
  );
});
