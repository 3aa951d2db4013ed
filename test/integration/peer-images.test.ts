/** Real image stores that copy a registry's image from each other, after the registry has failed. */
import { afterEach, beforeEach, describe, expect, test } from "bun:test";
import type { OciImageStoreOptions } from "../../src/adapters/images/oci/oci-image-store.ts";
import { SystemClock } from "../../src/adapters/system/system-clock.ts";
import { defined } from "../../src/model/assert.ts";
import { PeerImages, type PeerImagesOptions } from "../../src/node/images/peer-images.ts";
import { nodeId, SharingFleet } from "../sharing-fleet.ts";
import { goArchitecture, openOciStore, type OciStoreHarness } from "./oci-store-harness.ts";
import { digestOf, type ImageServer, serveImage, startImageServer } from "./served-image.ts";

const isSkipped = process.getuid?.() !== 0 && process.env["CI"] !== "true";
if (isSkipped) console.log("skipped: unpacking needs root");

describe.skipIf(isSkipped)("a pinned image of a registry", () => {
  const { signal } = new AbortController();
  const clock = new SystemClock();
  const image = serveImage([[{ path: "file", data: "one" }]]);
  const entry = (digest: string, architecture: string) => ({
    digest,
    size: image.manifest.length,
    platform: { os: "linux", architecture },
  });
  const index = JSON.stringify({
    schemaVersion: 2,
    manifests: [entry(image.digest, goArchitecture()), entry(digestOf("other"), "s390x")],
  });
  const digest = digestOf(index);
  const denied = () => new Response("", { status: 401, headers: { "www-authenticate": "Basic" } });
  const stores: OciStoreHarness[] = [];
  let fleet: SharingFleet;
  let server: ImageServer;
  let tag: string;
  let fault: ((request: Request) => Response | Promise<Response> | undefined) | undefined;

  beforeEach(() => {
    fleet = new SharingFleet(clock);
    fault = undefined;
    server = startImageServer(image, (path, request) => {
      const isIndex = path.endsWith("/1") || path.endsWith(digest);
      const headers = { "docker-content-digest": digest };
      return fault?.(request) ?? (isIndex ? new Response(index, { headers }) : undefined);
    });
    tag = `${server.host}/app:1`;
  });
  afterEach(async () => {
    fleet.close();
    await server.stop();
    for (const one of stores.splice(0)) await one.dispose();
  });

  async function startNode(options: Partial<OciImageStoreOptions> = {}, settings: PeerImagesOptions = {}) {
    const id = nodeId(stores.length);
    const { store } = (stores[stores.length] = await openOciStore({ attemptsMax: 1, ...options }));
    await fleet.start(id, store, { failureTimeoutFactor: 100 });
    const free = { cpuMillis: 0, memoryBytes: 0 };
    const peerImages = new PeerImages(
      {
        images: store,
        clock,
        peers: defined(fleet.peers.get(id), "peers"),
        discovery: {
          isPartial: false,
          behind: () => [],
          serve: () => {},
          query: () => Promise.reject(new Error("a full view")),
        },
        fleet: () => ({
          alive: stores.map((_, at) => ({ id: nodeId(at), name: `n${at}`, free })),
          suspect: [],
          dead: [],
        }),
      },
      settings,
    );
    const ensure = (namespace = "shop", holders: string[] = []) =>
      peerImages.ensure(tag, { signal, digest, access: { namespace, logins: [] } }, holders);
    return { id, store, ensure };
  }

  test.each([
    ["has deleted the tag and the digest", () => new Response("", { status: 404 })],
    ["rejects the login", denied],
    ["does not respond", () => new Promise<Response>(() => {})],
  ])("comes from another node if the registry %s, and gets no tag", async (_, respond) => {
    const [holder, node] = [await startNode(), await startNode()];
    await holder.ensure();
    fault = respond;
    expect(await Bun.file(`${(await node.ensure()).layers[0]}/file`).text()).toBe("one");
    expect(await node.store.find(tag)).toBeUndefined();
    expect(await node.store.pinOf(tag, image.digest)).toEqual({ image: tag, digest, origin: "registry" });
  });

  test("comes from its holders without a request to the registry, unless they have another platform", async () => {
    const [holder, same] = [await startNode(), await startNode()];
    const other = await startNode({ platform: { os: "linux", architecture: "s390x", variant: "" } });
    await holder.ensure();
    server.requests.length = 0;
    await same.ensure("shop", [holder.id]);
    expect(server.requests).toEqual([]);
    fault = denied;
    expect(await other.ensure("shop", [holder.id]).catch((error: unknown) => error)).toMatchObject({
      info: { code: "unauthorized" },
    });
  });

  test("stays private to the namespace whose login has pulled it", async () => {
    const [holder, node] = [await startNode(), await startNode()];
    fault = ({ headers }) =>
      headers.get("authorization") === `Basic ${btoa("ann:right")}` ? undefined : denied();
    const logins = [{ registry: server.host, user: "ann", password: "right" }];
    await holder.store.ensure(tag, { signal, access: { namespace: "shop", logins } });
    const asOther = () => node.ensure("other", [holder.id]).catch((error: unknown) => error);
    expect(await asOther()).toMatchObject({ info: { code: "unauthorized" } });
    expect((await node.ensure("shop")).namespaces).toEqual(["shop"]);
    expect(await asOther()).toMatchObject({ info: { code: "unauthorized" } });
  });

  test("does not reach a namespace that its holder refuses, even through a copy", async () => {
    const [holder, node] = [
      await startNode({}, { policy: { refuseNamespaces: ["other"] } }),
      await startNode(),
    ];
    await holder.ensure();
    fault = denied;
    await node.ensure("shop");
    expect(await node.ensure("other").catch((error: unknown) => error)).toMatchObject({
      info: { code: "unauthorized" },
    });
  });

  test.each([0, 1])("is not copied if node %d has layerSharing: off", async (off) => {
    const start = (at: number) => startNode({}, { layerSharing: at === off ? "off" : "on" });
    const [holder, node] = [await start(0), await start(1)];
    await holder.ensure();
    fault = denied;
    expect(await node.ensure("shop", [holder.id]).catch(String)).toContain("app");
    expect(await node.store.list()).toEqual([]);
  });
});
