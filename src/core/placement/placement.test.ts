import { describe, expect, test } from "bun:test";
import * as fc from "fast-check";
import { asCause } from "../../model/causes/cause.ts";
import type { Offer, PlacementRequest, Refusal } from "../../model/scheduling/offers.ts";
import type { PromiseTerms } from "../../model/cohort/promise.ts";
import { anyPort, type PortSpec, type Resources } from "../../model/deployment/spec.ts";
import { createRng } from "../rng.ts";
import { freeOf, promisesMax, type PromiseRow, type PromiseTableSummary } from "./promise-table.ts";
import { assign, sample } from "./choose.ts";
import { exhaustion, explain } from "./explain.ts";
import { createSpreadPolicy } from "./policy.ts";
import { admit, quote } from "./quote.ts";
import { containerResourcesDefault, needsOf, singleContainer } from "../../model/deployment/template.ts";

const mebibyte = 1024 * 1024;
const none: Resources = { cpuMillis: 0, memoryBytes: 0 };
const http: PortSpec = { container: 80, published: 8080, protocol: "tcp" };

function promiseTableOf(changes: Partial<PromiseTableSummary>): PromiseTableSummary {
  return {
    node: "a",
    attributes: { name: "a" },
    capacity: { cpuMillis: 2000, memoryBytes: 1000 * mebibyte },
    lines: [],
    takenPorts: [],
    hasDisk: true,
    sharesPorts: false,
    unable: new Map(),
    isStopping: false,
    released: new Set(),
    ...changes,
  };
}

function lineOf(changes: Partial<PromiseRow>): PromiseRow {
  return {
    promise: "p",
    deployment: "other",
    holder: "shop/other",
    epoch: 1,
    resources: none,
    ports: [],
    ...changes,
  };
}

function requestOf(changes: Partial<PlacementRequest>): PlacementRequest {
  return { deployment: "d", count: 1, resources: none, ports: [], images: ["i"], ...changes };
}

function termsOf(
  changes: Partial<PromiseTerms>,
  need: { resources?: Resources; ports?: PortSpec[] } = {},
): PromiseTerms {
  return {
    id: "g/1",
    group: "g",
    deployment: "d",
    namespace: "shop",
    name: "web",
    epoch: 1,
    replica: 0,
    templateHash: "t",
    template: singleContainer({
      image: "i",
      ports: need.ports ?? [],
      resources: { ...containerResourcesDefault, ...(need.resources ?? none) },
    }),
    ...changes,
  };
}

function refusalIn(promiseTable: PromiseTableSummary, request: PlacementRequest): Refusal | undefined {
  const response = quote(promiseTable, request, false);
  return response.kind === "refusal" ? response.refusal : undefined;
}

function offerOf(changes: Partial<Offer>): Offer {
  return {
    node: "a",
    slots: 10,
    held: 0,
    promises: 0,
    free: { cpuMillis: 1000, memoryBytes: 1000 },
    capacity: { cpuMillis: 1000, memoryBytes: 1000 },
    hasImages: false,
    ...changes,
  };
}

test("replicas that share a volume go to the node that fits the most of them", () => {
  const offers = [
    offerOf({ slots: 1 }),
    offerOf({ node: "b", slots: 3, held: 4 }),
    offerOf({ node: "c", slots: 3 }),
  ];
  const volumes = ["shop/data"];
  expect(assign(offers, requestOf({ count: 4, volumes }))).toEqual(["c", "c", "c"]);
  expect(assign(offers, requestOf({ count: 2, volumes }))).toEqual(["c", "c"]);
  expect(assign([], requestOf({ volumes }))).toEqual([]);
});

describe("quote", () => {
  test("P2: offers as many slots as CPU and memory allow, up to the requested count", () => {
    const resources = { cpuMillis: 300, memoryBytes: 100 * mebibyte };
    const slots = (count: number): number => {
      const response = quote(promiseTableOf({}), requestOf({ count, resources }), true);
      return response.kind === "offer" ? response.offer.slots : 0;
    };
    expect(slots(4)).toBe(4);
    expect(slots(100)).toBe(6);
  });

  test("requests the reservations and not the limits", () => {
    const limits = { ...containerResourcesDefault, cpuMillis: 9_000 };
    const resources = { ...limits, reservedCpuMillis: 100, reservedMemoryBytes: mebibyte };
    expect(needsOf(singleContainer({ image: "i", resources })).resources).toEqual({
      cpuMillis: 100,
      memoryBytes: mebibyte,
    });
  });

  test("counts the promise table's reservations and the deployment's own replicas", () => {
    const lines = [
      lineOf({ promise: "1", deployment: "d", resources: { cpuMillis: 500, memoryBytes: 900 * mebibyte } }),
      lineOf({ promise: "2" }),
    ];
    const response = quote(promiseTableOf({ lines }), requestOf({}), true);
    expect(response).toMatchObject({
      kind: "offer",
      offer: {
        held: 1,
        promises: 2,
        hasImages: true,
        free: { cpuMillis: 1500, memoryBytes: 100 * mebibyte },
      },
    });
    const refusal = refusalIn(
      promiseTableOf({ lines }),
      requestOf({ resources: { cpuMillis: 0, memoryBytes: 512 * mebibyte } }),
    );
    expect(refusal).toMatchObject({
      reason: "memory",
      detail: "not enough memory (needs 512Mi, 100Mi free)",
    });
  });

  test("a forwarded port allows several replicas of one deployment on a node, but none of another", () => {
    const lines = [lineOf({ deployment: "d", holder: "shop/web", ports: [http] })];
    const shared = promiseTableOf({ lines, sharesPorts: true });
    expect(quote(shared, requestOf({ count: 3, ports: [http] }), true)).toMatchObject({
      offer: { slots: 3 },
    });
    expect(admit(shared, termsOf({}, { ports: [http] }))).toBeUndefined();
    expect(refusalIn(shared, requestOf({ deployment: "e", ports: [http] }))?.reason).toBe("port-taken");
    expect(refusalIn(promiseTableOf({ lines }), requestOf({ ports: [http] }))?.reason).toBe("port-taken");
  });

  test("a port that the program binds itself allows one replica per node", () => {
    const own = { ports: [http], holdsPorts: true } as const;
    const response = quote(promiseTableOf({ sharesPorts: true }), requestOf({ count: 3, ...own }), true);
    expect(response).toMatchObject({ offer: { slots: 1 } });
    const held = promiseTableOf({ lines: [lineOf({ deployment: "d", ...own })], sharesPorts: true });
    expect(refusalIn(held, requestOf(own))?.reason).toBe("port-taken");
    expect(refusalIn(held, requestOf({ ports: [http] }))?.reason).toBe("port-taken");
  });

  test("two host-network replicas of a deployment never share a node, whatever ports they declare", () => {
    const request = requestOf({ count: 3, holdsPorts: true });
    const offer = quote(promiseTableOf({}), request, true);
    expect(offer).toMatchObject({ offer: { slots: 1 } });
    if (offer.kind === "offer")
      expect(exhaustion(offer.offer, request).detail).toContain("only one replica per node");
    const held = promiseTableOf({ lines: [lineOf({ deployment: "d", holdsPorts: true })] });
    expect(refusalIn(held, request)).toMatchObject({ reason: "port-taken" });
    expect(refusalIn(held, { ...request, deployment: "e" })).toBeUndefined();
  });

  test("a published port allows one replica per node, and none if it is in use", () => {
    const response = quote(promiseTableOf({}), requestOf({ count: 3, ports: [http] }), false);
    expect(response).toMatchObject({ kind: "offer", offer: { slots: 1 } });
    const byPromise = promiseTableOf({ lines: [lineOf({ holder: "shop/web", ports: [http] })] });
    expect(refusalIn(byPromise, requestOf({ ports: [http] }))).toMatchObject({
      reason: "port-taken",
      detail: "port 8080/tcp is taken by shop/web",
    });
    const byProgram = promiseTableOf({ takenPorts: [{ port: 8080, protocol: "tcp", holder: "nginx" }] });
    expect<unknown>(refusalIn(byProgram, requestOf({ ports: [http] }))?.detail).toBe(
      "port 8080/tcp is taken by nginx",
    );
    expect(refusalIn(byProgram, requestOf({ ports: [{ ...http, protocol: "udp" }] }))).toBeUndefined();
    expect(
      refusalIn(byProgram, requestOf({ ports: [{ container: 8080, protocol: "tcp" }] })),
    ).toBeUndefined();
  });

  test("a port that the node chooses never limits the replica count", () => {
    const any = { ...http, published: anyPort };
    const promiseTable = promiseTableOf({ lines: [lineOf({ holder: "shop/web", ports: [any] })] });
    expect(quote(promiseTable, requestOf({ count: 3, ports: [any] }), false)).toMatchObject({
      offer: { slots: 3 },
    });
  });

  test("zero requests always fit, up to the node's promise limit", () => {
    const empty = promiseTableOf({ capacity: none });
    expect(quote(empty, requestOf({ count: 9_000 }), false)).toMatchObject({ offer: { slots: promisesMax } });
    const full = promiseTableOf({
      lines: Array.from({ length: promisesMax }, (_, i) => lineOf({ promise: `${i}` })),
    });
    expect(refusalIn(full, requestOf({}))?.reason).toBe("busy");
  });

  test("a leaving node or a node with a full disk offers nothing", () => {
    expect(refusalIn(promiseTableOf({ isStopping: true }), requestOf({}))?.reason).toBe("stopping");
    expect<unknown>(refusalIn(promiseTableOf({ hasDisk: false }), requestOf({}))?.detail).toBe(
      "its disk is full",
    );
  });
});

describe("admit", () => {
  test("P3: is idempotent: an existing promise is admitted again even without free capacity", () => {
    const resources = { cpuMillis: 2000, memoryBytes: 0 };
    const terms = termsOf({}, { resources });
    expect(admit(promiseTableOf({}), terms)).toBeUndefined();
    const lines = [lineOf({ promise: "g/1", deployment: "d", resources })];
    expect(admit(promiseTableOf({ lines }), terms)).toBeUndefined();
    expect(admit(promiseTableOf({ lines }), termsOf({ id: "g/2" }, { resources }))).toMatchObject({
      reason: "cpu",
      detail: "not enough CPU (needs 2, 0 free)",
    });
  });

  test("P4: refuses an older epoch, and a promise that was released here", () => {
    const lines = [lineOf({ deployment: "d", epoch: 2 })];
    expect(admit(promiseTableOf({ lines }), termsOf({ epoch: 1 }))?.reason).toBe("stale-epoch");
    expect(admit(promiseTableOf({ lines }), termsOf({ epoch: 2 }))).toBeUndefined();
    const unable = new Map([[termsOf({}).deployment, { reason: asCause("no disk"), images: ["i"] }]]);
    expect(admit(promiseTableOf({ unable }), termsOf({}))?.detail).toContain("no disk");
    expect(admit(promiseTableOf({ released: new Set(["g/1"]) }), termsOf({}))?.reason).toBe("stale-epoch");
  });

  test("P1: never overcommits the node, whatever the order of admissions", async () => {
    const resources = fc.record({ cpuMillis: fc.nat(900), memoryBytes: fc.nat(400 * mebibyte) });
    const ports = fc.array(
      fc.record({
        container: fc.constant(80),
        published: fc.integer({ min: 1, max: 5 }),
        protocol: fc.constant("tcp" as const),
      }),
      { maxLength: 1 },
    );
    await fc.assert(
      fc.property(fc.array(fc.tuple(resources, ports), { maxLength: 30 }), (needs) => {
        let promiseTable = promiseTableOf({});
        needs.forEach(([amount, wanted], index) => {
          const terms = termsOf({ id: `g/${index}` }, { resources: amount, ports: wanted });
          const offered =
            quote(promiseTable, requestOf({ resources: amount, ports: wanted }), false).kind === "offer";
          const refusal = admit(promiseTable, terms);
          expect(offered).toBe(refusal === undefined);
          if (refusal === undefined)
            promiseTable = {
              ...promiseTable,
              lines: [...promiseTable.lines, lineOf({ promise: terms.id, resources: amount, ports: wanted })],
            };
        });
        const sum = (of: "cpuMillis" | "memoryBytes"): number =>
          promiseTable.lines.reduce((total, line) => total + line.resources[of], 0);
        expect(sum("cpuMillis") + freeOf(promiseTable).cpuMillis).toBe(promiseTable.capacity.cpuMillis);
        expect(sum("memoryBytes") + freeOf(promiseTable).memoryBytes).toBe(promiseTable.capacity.memoryBytes);
        const published = promiseTable.lines.flatMap((line) => line.ports.map((port) => port.published));
        expect(new Set(published).size).toBe(published.length);
      }),
      { numRuns: 200 },
    );
  });
});

describe("sample", () => {
  const candidates = Array.from({ length: 40 }, (_, index) => ({
    id: `n${index}`,
    name: `n${index}`,
    free: { cpuMillis: index < 30 ? 1000 : 10, memoryBytes: 0 },
  }));
  const request = requestOf({ count: 4, resources: { cpuMillis: 100, memoryBytes: 0 } });

  test("queries twice the count plus three, with likely fits first and unlikely ones last", () => {
    const { first, rest } = sample(candidates, request, createRng(1));
    expect(first.length).toBe(11);
    const isLikely = (id: string): boolean => Number(id.slice(1)) < 30;
    expect(first.every(isLikely)).toBe(true);
    expect(rest.slice(0, 19).every(isLikely)).toBe(true);
    expect(new Set([...first, ...rest]).size).toBe(40);
  });

  test("queries nodes even if none appears to fit", () => {
    const { first } = sample(
      candidates,
      { ...request, resources: { cpuMillis: 5000, memoryBytes: 0 } },
      createRng(1),
    );
    expect(first.length).toBe(11);
  });
});

describe("assign", () => {
  test("ranks by fewest replicas, fewest promises, largest free share, cached image and ID", () => {
    const best = (offers: Offer[]): string | undefined => assign(offers, requestOf({}))[0];
    expect(best([offerOf({ node: "a", held: 1 }), offerOf({ node: "b", promises: 9 })])).toBe("b");
    expect(best([offerOf({ node: "a", promises: 2 }), offerOf({ node: "b", promises: 1 })])).toBe("b");
    expect(
      best([offerOf({ node: "a", free: { cpuMillis: 1, memoryBytes: 1 } }), offerOf({ node: "b" })]),
    ).toBe("b");
    expect(best([offerOf({ node: "a" }), offerOf({ node: "b", hasImages: true })])).toBe("b");
    expect(best([offerOf({ node: "b" }), offerOf({ node: "a" })])).toBe("a");
  });

  test("a failover ranks the images above other deployments' load, and below preferences and spreading", () => {
    const best = (copy: Partial<Offer>, failoverImages?: []): string | undefined =>
      assign(
        [offerOf({ node: "a" }), offerOf({ ...copy, node: "copy", hasImages: true })],
        requestOf(failoverImages === undefined ? {} : { failoverImages }),
      )[0];
    expect([best({ promises: 9 }), best({ promises: 9 }, [])]).toEqual(["a", "copy"]);
    expect([best({ held: 1 }, []), best({ preferred: -1 }, [])]).toEqual(["a", "a"]);
  });

  test("P5: respects each node's slots, assigns all it can, and ignores the order of offers", async () => {
    const offers = fc
      .array(fc.tuple(fc.nat(6), fc.nat(5), fc.nat(9)), { maxLength: 8 })
      .map((shapes) =>
        shapes.map(([slots, held, promises], index) => offerOf({ node: `n${index}`, slots, held, promises })),
      );
    await fc.assert(
      fc.property(offers, fc.integer({ min: 1, max: 30 }), (given, count) => {
        const chosen = assign(given, requestOf({ count }));
        const capacity = given.reduce((total, offer) => total + offer.slots, 0);
        expect(chosen.length).toBe(Math.min(count, capacity));
        for (const offer of given)
          expect(chosen.filter((node) => node === offer.node).length).toBeLessThanOrEqual(offer.slots);
        expect(assign(given.toReversed(), requestOf({ count }))).toEqual(chosen);
      }),
      { numRuns: 300 },
    );
  });
});

describe("explain", () => {
  const memory = { cpuMillis: 0, memoryBytes: 512 * mebibyte };
  const refusal = (node: string, free: number): Refusal => ({
    node,
    reason: "memory",
    detail: asCause("not enough memory"),
    free: { cpuMillis: 0, memoryBytes: free * mebibyte },
  });

  test("P6: counts nodes by reason, and names the nearest miss and the port's user", () => {
    const taken: Refusal = {
      node: "c",
      reason: "port-taken",
      detail: asCause("port 8080/tcp is taken by shop/web"),
    };
    const { lines, key } = explain(
      [taken, refusal("a", 300), refusal("b", 10)],
      requestOf({ resources: memory }),
    );
    expect<unknown>(lines).toEqual([
      "2 nodes: not enough memory (needs 512Mi, at most 300Mi free)",
      "1 node: port 8080/tcp is taken by shop/web",
    ]);
    const later = explain([refusal("b", 20), taken, refusal("a", 200)], requestOf({ resources: memory }));
    expect(later.key).toBe(key);
  });

  test("names the exhausted resource of a node whose slots are all taken", () => {
    const offer = offerOf({ slots: 1, free: { cpuMillis: 0, memoryBytes: 812 * mebibyte } });
    expect<unknown>(exhaustion(offer, requestOf({ resources: memory })).detail).toBe(
      "not enough memory (needs 512Mi, 300Mi free)",
    );
    expect<unknown>(exhaustion(offer, requestOf({ ports: [http] })).detail).toBe(
      "port 8080/tcp allows only one replica per node",
    );
    expect<unknown>(exhaustion(offerOf({ promises: 480, slots: 20 }), requestOf({})).detail).toBe(
      "has reached the limit of 500 replicas",
    );
    const policy = createSpreadPolicy(createRng(1));
    expect<unknown>(policy.explain([], [offer], requestOf({ ports: [http] })).lines).toEqual([
      "1 node: port 8080/tcp allows only one replica per node",
    ]);
  });

  test("reports when there was no node to query", () => {
    expect<unknown>(explain([], requestOf({})).lines).toEqual(["no node is available"]);
  });
});
