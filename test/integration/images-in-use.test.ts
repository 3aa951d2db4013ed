/** Tests of a node's images over the real store, where an image has several names and one tag moves. */
import { expect, test } from "bun:test";
import { SystemClock } from "../../src/adapters/system/system-clock.ts";
import { singleContainer } from "../../src/model/deployment/template.ts";
import { NodeImages } from "../../src/node/containers/node-images.ts";
import { openOciStore } from "./oci-store-harness.ts";
import { serveImage, startImageServer } from "./served-image.ts";

const isSkipped = process.getuid?.() !== 0 && process.env["CI"] !== "true";
if (isSkipped) console.log("skipped: unpacking needs root");

test.skipIf(isSkipped)(
  "a running image is in use under its own name, not under its other names",
  async () => {
    const [old, next] = ["old", "next"].map((data) => serveImage([[{ path: "version", data }]]));
    if (old === undefined || next === undefined) throw new Error("two images are served");
    let hasMoved = false;
    const server = startImageServer(old, (path) => {
      if (!hasMoved || !path.startsWith("/v2/rp/")) return undefined;
      return fetch(`http://${nextServer.host}${path}`);
    });
    const nextServer = startImageServer(next);
    const harness = await openOciStore();
    const [bb, rp] = [`${server.host}/bb:1`, `${server.host}/rp:t`];
    const promiseOf = (image: string) => ({
      terms: {
        ...{ id: image, group: "g", deployment: "d", namespace: "default", name: "web" },
        ...{ epoch: 1, replica: 0, templateHash: "", template: singleContainer({ image }) },
      },
      containers: [{ imageDigest: old.digest }],
    });
    const promises = [promiseOf(rp)];
    const node = new NodeImages({
      cohorts: () => [],
      images: harness.store,
      clock: new SystemClock(),
      promiseTable: { entries: () => promises },
    });
    node.start();
    const used = async () =>
      (await node.list()).filter(({ isInUse }) => isInUse).map(({ reference }) => reference);
    try {
      for (const image of [bb, rp]) await Array.fromAsync(node.pull(image, { pull: "always" }));
      expect(await used()).toEqual([rp]);
      hasMoved = true;
      await Array.fromAsync(node.pull(rp, { pull: "always" }));
      const moved = `${server.host}/rp@${old.digest}`;
      expect((await used()).toSorted()).toEqual([rp, moved].toSorted());
      promises.push(promiseOf(bb));
      expect((await node.prune({ all: false })).images).toEqual([]);
      promises.pop();
      expect((await node.remove(bb)).images).toEqual([bb]);
      expect((await node.prune({ all: true })).images).toEqual([]);
      expect((await harness.store.find(moved))?.digest).toBe(old.digest);
    } finally {
      for (const one of [server, nextServer]) await one.stop();
      await harness.dispose();
    }
  },
);
