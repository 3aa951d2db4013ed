import { expect, test } from "bun:test";
import { textLines } from "../../../client/streams/text-lines.ts";
import type { KubernetesObject } from "../../../kubernetes/object.ts";
import { resourceOf } from "../../../kubernetes/resources.ts";
import { defined } from "../../../model/assert.ts";
import { Collection, logLimits } from "./cache/collection.ts";
import { representationOf } from "./representation.ts";
import { filterOf } from "./selectors.ts";
import { serveWatch } from "./watch.ts";

const resource = defined(resourceOf("Pod"), "the kind");

function pod(name: string, app = "web", uid = name): KubernetesObject {
  return { apiVersion: "v1", kind: "Pod", metadata: { namespace: "shop", name, uid, labels: { app } } };
}

function harness(...initial: readonly KubernetesObject[]) {
  const [collection, end] = [new Collection(), new AbortController()];
  const listing = { collection, sinceMs: Date.now(), unavailable: [], signal: end.signal };
  const set = (...objects: readonly KubernetesObject[]) => collection.update(new Map([["shop", objects]]));
  set(...initial);
  /** Returns a function that reads the next events, as `TYPE NAME`. */
  const watch = (parameters: string) => {
    const query = new URLSearchParams(parameters);
    const representation = representationOf(resource, new Request("http://muster/"));
    const { body } = serveWatch(listing, {
      query,
      filter: filterOf({ resource }, query),
      representation,
      signal: end.signal,
      keepaliveMs: 10,
    });
    const lines = textLines(defined(body ?? undefined, "the stream"))[Symbol.asyncIterator]();
    return async (count = Infinity): Promise<readonly string[]> => {
      const events: string[] = [];
      while (events.length < count) {
        const { done, value } = await lines.next();
        if (done === true || value.trim() === "") break;
        const { type, object } = JSON.parse(value);
        events.push(
          `${type} ${object.code ?? object.metadata.name ?? Object.keys(object.metadata.annotations ?? {})}`,
        );
      }
      return events;
    };
  };
  const version = collection.versionAt(collection.now());
  return { collection, version, set, watch, [Symbol.dispose]: () => end.abort() };
}

test("the initial events end with a marked bookmark, and plain bookmarks follow", async () => {
  using one = harness(pod("a"));
  const next = one.watch("sendInitialEvents=true&allowWatchBookmarks=true");
  expect(await next(3)).toEqual(["ADDED a", "BOOKMARK k8s.io/initial-events-end", "BOOKMARK "]);
});

test("an object that enters or leaves the selector, or gets a new uid, is added or deleted", async () => {
  using one = harness(pod("a"), pod("b", "db"));
  one.set(pod("a", "db"), pod("b"));
  const next = one.watch(`labelSelector=app=web&resourceVersion=${one.version}`);
  one.set(pod("b", "web", "restarted"));
  expect(await next(4)).toEqual(["DELETED a", "ADDED b", "DELETED b", "ADDED b"]);
});

test("a watch from an object's version gets the rest of that update", async () => {
  using one = harness(pod("a"), pod("b"));
  const next = one.watch(`resourceVersion=${one.collection.get("shop", "a")?.metadata.resourceVersion}`);
  expect(await next(1)).toEqual(["ADDED b"]);
});

test("a watch from another server's version gets only the last state of each object", async () => {
  using one = harness(pod("a"), pod("b"));
  one.set(pod("a", "old"));
  one.set(pod("a", "new"));
  const next = one.watch(`resourceVersion=${BigInt(one.version) ^ 1n}`);
  expect(await next(2)).toEqual(["DELETED b", "ADDED a"]);
});

test("a version from before the cache gets 410", async () => {
  using one = harness(pod("a"));
  expect(await one.watch(`resourceVersion=${(BigInt(one.version) % 1_000_000n) + 1n}`)()).toEqual([
    "ERROR 410",
  ]);
});

test("a client that falls behind the log gets 410", async () => {
  using one = harness();
  const next = one.watch("");
  for (let count = 0; count < logLimits.changes + 2; count++) one.set(pod("a", String(count)));
  expect(await next()).toEqual(["ERROR 410"]);
  expect(one.collection.listeners.size).toBe(0);
});

test("timeoutSeconds ends the stream", async () => {
  using one = harness(pod("a"));
  expect(await one.watch("timeoutSeconds=1")()).toEqual(["ADDED a"]);
  expect(one.collection.listeners.size).toBe(0);
});
