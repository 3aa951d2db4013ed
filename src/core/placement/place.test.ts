import { expect, test } from "bun:test";
import { asCause } from "../../model/causes/cause.ts";
import type { Offer, PlacementRequest } from "../../model/scheduling/offers.ts";
import type { NodeAttributes } from "../../model/scheduling/constraints.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import { createRng } from "../rng.ts";
import type { PromiseRow, PromiseTableSummary } from "./promise-table.ts";
import { assign, sample } from "./choose.ts";
import { explain } from "./explain.ts";
import { quote } from "./quote.ts";
import type { Place } from "../../model/scheduling/place.ts";

const none = { cpuMillis: 0, memoryBytes: 0 };
const capacity = { cpuMillis: 1000, memoryBytes: 1000 };
const marked: PromiseTableSummary["attributes"] = {
  name: "n2",
  zone: "a",
  architecture: "amd64",
  labelsAndTaints: { labels: { disk: "ssd", gpu: "" }, taints: [] },
};

function promiseTableOf(
  attributes: PromiseTableSummary["attributes"],
  lines: readonly Partial<PromiseRow>[] = [],
): PromiseTableSummary {
  const line = { promise: "p", deployment: "db", holder: "shop/db", epoch: 1, resources: none, ports: [] };
  return {
    ...{ node: "2", attributes, capacity, lines: lines.map((own) => ({ ...line, ...own })), takenPorts: [] },
    ...{ hasDisk: true, sharesPorts: true, unable: new Map(), isStopping: false, released: new Set() },
  };
}

function requestOf(place: Place | undefined, count = 1): PlacementRequest {
  const needs = { resources: none, ports: [], images: [] };
  return { deployment: "web", name: "shop/web", count, ...needs, ...omitUndefined({ place }) };
}

function answerTo(promiseTable: PromiseTableSummary, place: Place | undefined, count = 1): string | number {
  const response = quote(promiseTable, requestOf(place, count), true);
  return response.kind === "offer" ? response.offer.slots : response.refusal.detail;
}

test.each<[string, string | number]>([
  ["disk=ssd", 1],
  ["node=N2", 1],
  ["node!=N2", "with node=N2"],
  ["disk=hdd", "without disk=hdd"],
  ["disk!=hdd", 1],
  ["disk!=ssd", "with disk=ssd"],
  ["gpu", 1],
  ["!gpu", "with gpu"],
  ["!fpga", 1],
  ["constructor", "without constructor"],
  ["zone=a", 1],
  ["zone!=a", "with zone=a"],
  ["node=n2", 1],
  ["node=2", 1],
  ["arch=arm64", "without arch=arm64"],
  ["runs=shop/db", 1],
  ["runs!=shop/db", "with runs=shop/db"],
  ["runs=shop/cache", "without runs=shop/cache"],
])("a node evaluates %s against its labels and its replicas", (constraint, response) => {
  expect(answerTo(promiseTableOf(marked, [{}]), { on: [constraint] })).toBe(response);
});

test("a taint repels deployments that do not tolerate it", () => {
  const promiseTable = promiseTableOf({ name: "n3", labelsAndTaints: { labels: {}, taints: ["gpu"] } });
  expect(answerTo(promiseTable, undefined)).toBe("tainted gpu");
  expect(answerTo(promiseTable, { tolerate: ["gpu"] })).toBe(1);
});

test("anti-affinity applies whichever of the two deployments comes second", () => {
  const promiseTable = promiseTableOf(marked, [{ place: { on: ["runs!=shop/web"] } }]);
  expect(answerTo(promiseTable, undefined)).toBe("with shop/db, which is to be apart from shop/web");
});

test("a node accepts no more replicas than the deployment allows per node", () => {
  const own = { deployment: "web", holder: "shop/web" };
  expect(answerTo(promiseTableOf(marked), { on: ["runs!=shop/web"] }, 5)).toBe(1);
  expect(answerTo(promiseTableOf(marked, [own]), { on: ["runs!=shop/web"] })).toBe("with runs=shop/web");
  expect(answerTo(promiseTableOf(marked, [own]), { perNode: 3 }, 5)).toBe(2);
  expect(answerTo(promiseTableOf(marked, [own, own, own]), { perNode: 3 })).toMatch(
    /^at the limit of replicas per node/,
  );
});

function offerOf(node: string, more: Partial<Offer>): Offer {
  return { node, slots: 9, held: 0, promises: 0, free: capacity, capacity, hasImages: true, ...more };
}

test("replicas are spread over zones before nodes, counting existing replicas", () => {
  const offers = [
    offerOf("1", { zone: "a" }),
    offerOf("2", { zone: "a" }),
    offerOf("3", { zone: "a" }),
    offerOf("4", { zone: "b", promises: 7 }),
  ];
  expect(assign(offers, requestOf(undefined, 4)).toSorted()).toEqual(["1", "2", "4", "4"]);
  expect(assign(offers, requestOf(undefined, 2), new Map([["b", 2]])).toSorted()).toEqual(["1", "2"]);
});

test("preferred nodes come first, and the first preference outweighs all others", () => {
  const attributes = (zone: string, disk: string): PromiseTableSummary["attributes"] => ({
    ...{ name: zone, zone, labelsAndTaints: { labels: { disk }, taints: [] } },
  });
  const place = { prefer: ["disk=ssd", "zone=a"] };
  const offers = [attributes("a", "hdd"), attributes("b", "ssd"), attributes("a", "ssd")].map(
    (own, index) => {
      const response = quote({ ...promiseTableOf(own), node: `${index}` }, requestOf(place), true);
      if (response.kind !== "offer") throw new Error(response.refusal.detail);
      return response.offer;
    },
  );
  expect(assign(offers, requestOf(place, 3))).toEqual(["2", "1", "0"]);
});

test("nodes with matching gossiped labels are queried first, as are nodes with unknown labels", () => {
  const hints: readonly (NodeAttributes & { readonly free: typeof capacity })[] = Array.from(
    { length: 90 },
    (_, index) => ({
      ...{ id: `${index}`, name: `n${index}`, free: capacity },
      ...(index === 7
        ? {}
        : { labelsAndTaints: { labels: { disk: index % 30 === 0 ? "ssd" : "hdd" }, taints: [] } }),
    }),
  );
  const { first, rest } = sample(hints, requestOf({ on: ["disk=ssd"] }), createRng(1));
  expect(first.slice(0, 4).toSorted()).toEqual(["0", "30", "60", "7"]);
  expect(first.length + rest.length).toBe(90);
});

test("nodes that do not match are counted by reason", () => {
  const refusals = ["1", "2", "3"].map((node) => ({
    ...{ node, reason: "place" as const, detail: asCause(node === "3" ? "tainted gpu" : "without disk=ssd") },
  }));
  expect<unknown>(explain(refusals.slice(0, 2), requestOf(undefined)).lines).toEqual([
    "2 nodes: without disk=ssd",
  ]);
  expect<unknown>(explain(refusals, requestOf(undefined)).lines).toEqual([
    "3 nodes: tainted gpu; without disk=ssd",
  ]);
});

test.each([
  ["docker.io/*", "nginx", "takes no image nginx"],
  ["docker.io/*", "registry.example.com/nginx", 1],
  ["nginx", "docker.io/library/nginx:1.27", "takes no image docker.io/library/nginx:1.27"],
  ["nginx", "nginx-unprivileged", 1],
  ["nginx:1.27", "nginx:1.28", 1],
  ["*:latest", "localhost:5000/app:latest", "takes no image localhost:5000/app:latest"],
  ["localhost:5000/app", "localhost:5000/app", "takes no image localhost:5000/app"],
  ["registry.example.com/a.b", "registry.example.com/aXb", 1],
])("a node's policy that refuses %s is applied to the image %s", (pattern, image, response) => {
  const promiseTable = {
    ...promiseTableOf(marked),
    policy: { refuseImages: [pattern], refuseNamespaces: [], refuseAccess: [] },
  };
  const found = quote(promiseTable, { ...requestOf(undefined), images: [image] }, true);
  expect<unknown>(found.kind === "offer" ? found.offer.slots : found.refusal.detail).toBe(response);
});

test("a node accepts no replica from a namespace that it refuses", () => {
  const promiseTable = {
    ...promiseTableOf(marked),
    policy: { refuseImages: [], refuseNamespaces: ["shop"], refuseAccess: [] },
  };
  expect(answerTo(promiseTable, undefined)).toBe("takes nothing of the namespace shop");
});
