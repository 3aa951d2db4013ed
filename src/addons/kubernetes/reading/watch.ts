/** The response to a watch request. */
import { idOf, keyOf, type KubernetesObject } from "../../../kubernetes/object.ts";
import { countIn, flagIn } from "../query.ts";
import { StatusError } from "../status-error.ts";
import { timeOf, type Change } from "./cache/collection.ts";
import type { Listing } from "./cache/object-cache.ts";
import type { Representation } from "./representation.ts";
import type { Filter } from "./selectors.ts";

/** The allowance for the clock of another server. */
const clockSkewMs = 5_000;
const timeoutSecondsMax = 24 * 3_600;

export interface WatchOptions {
  readonly query: URLSearchParams;
  readonly filter: Filter;
  readonly representation: Representation;
  readonly signal: AbortSignal;
  /** The interval of bookmarks, which also stop the ingress from closing an idle stream. */
  readonly keepaliveMs?: number;
}

interface WatchEvent {
  readonly type: "ADDED" | "MODIFIED" | "DELETED";
  readonly object: KubernetesObject;
}

/** Returns 0 if the request accepts any version. */
export function versionIn(query: URLSearchParams): bigint {
  const text = query.get("resourceVersion") || "0";
  if (!/^\d{1,20}$/.test(text))
    throw new StatusError("BadRequest", "resourceVersion must be a value from an earlier response");
  return BigInt(text);
}

export function expired(): StatusError {
  return new StatusError("Expired", "too old resource version; list the objects again");
}

/** Returns the event for consecutive changes of one object, which may enter or leave the selection. */
function eventOf(changes: readonly Change[], filter: Filter): readonly WatchEvent[] {
  const [first, last] = [changes[0], changes.at(-1)];
  if (first === undefined || last === undefined) return [];
  const { object, isDeleted } = last;
  if (!isDeleted && filter(object))
    return [{ type: first.before && filter(first.before) ? "MODIFIED" : "ADDED", object }];
  const selected = changes.findLast(({ before }) => before && filter(before))?.before;
  if (selected === undefined) return [];
  const { resourceVersion = "" } = object.metadata;
  return [{ type: "DELETED", object: { ...selected, metadata: { ...selected.metadata, resourceVersion } } }];
}

/** Returns the events after a version, or undefined if some of them are unknown. */
function eventsAfter(
  version: bigint,
  { collection, sinceMs }: Listing,
  { filter, query }: WatchOptions,
): readonly WatchEvent[] | undefined {
  const loggedMs = collection.loggedAt(version);
  const atMs = loggedMs ?? timeOf(version);
  if (collection.isOwnListVersion(version))
    return collection.changesAfter(atMs)?.flatMap((change) => eventOf([change], filter));
  const isOwn = loggedMs !== undefined;
  // `kubectl get --watch` cannot list again, and its list may have gone to another server a moment ago.
  const graceMs = flagIn(query, "allowWatchBookmarks") || query.has("fieldSelector") ? 0 : clockSkewMs;
  if (!isOwn && (atMs < sinceMs - graceMs || atMs > collection.now() + clockSkewMs)) return undefined;
  const changes = collection.changesAfter(atMs - (isOwn ? 1 : clockSkewMs));
  if (changes === undefined) return undefined;
  const missed = changes.slice(
    changes.findIndex(({ object }) => object.metadata.resourceVersion === String(version)) + 1,
  );
  // The client may have some of these changes already, so only each object's last state is sent.
  const byObject = Map.groupBy(
    missed.toReversed(),
    ({ object }) => `${idOf(keyOf(object))}/${object.metadata.uid}`,
  );
  return [...byObject.values()].reverse().flatMap((own) => eventOf(own.reverse(), filter));
}

export function serveWatch(listing: Listing, options: WatchOptions): Response {
  const { collection } = listing;
  const { query, filter, representation, keepaliveMs = 15_000 } = options;
  const version = versionIn(query);
  const timeoutSeconds = Math.min(countIn(query, "timeoutSeconds") || Infinity, timeoutSecondsMax);
  const marksInitialEnd = flagIn(query, "sendInitialEvents");
  const sendsAll = marksInitialEnd || (version === 0n && !query.has("sendInitialEvents"));
  const added = (sendsAll ? collection.list(undefined) : [])
    .filter(filter)
    .map((object): WatchEvent => ({ type: "ADDED", object }));
  let events = sendsAll || version === 0n ? added : eventsAfter(version, listing, options);
  let positionMs = collection.now();

  let woken = Promise.withResolvers<void>();
  let [isEnded, isKeepaliveDue] = [false, false];
  const wake = (): void => woken.resolve();
  const keepalive = setInterval(() => {
    isKeepaliveDue = true;
    wake();
  }, keepaliveMs);
  const timeout = setTimeout(end, timeoutSeconds * 1_000);
  const signals = [options.signal, listing.signal];
  collection.listeners.add(wake);
  for (const signal of signals) signal.addEventListener("abort", end);
  if (signals.some(({ aborted }) => aborted)) end();

  function end(): void {
    isEnded = true;
    clearInterval(keepalive);
    clearTimeout(timeout);
    collection.listeners.delete(wake);
    for (const signal of signals) signal.removeEventListener("abort", end);
    wake();
  }

  const line = (type: string, object: object): string => `${JSON.stringify({ type, object })}\n`;
  const bookmark = (metadata: object = {}): string =>
    line(
      "BOOKMARK",
      representation.bookmark({ resourceVersion: collection.versionAt(positionMs), ...metadata }),
    );
  // A space before the next JSON value is harmless, also to a client that parses line by line.
  const filler = " ";

  async function* chunks(): AsyncGenerator<string, void> {
    // The response's headers are sent with the first chunk.
    if (events?.length === 0 && !marksInitialEnd) yield filler;
    for (let isFirst = true; events !== undefined; isFirst = false) {
      for (const { type, object } of events) yield line(type, representation.one(object));
      if (isFirst && marksInitialEnd)
        yield bookmark({ annotations: { "k8s.io/initial-events-end": "true" } });
      if (isKeepaliveDue) yield flagIn(query, "allowWatchBookmarks") ? bookmark() : filler;
      isKeepaliveDue = false;
      await woken.promise;
      if (isEnded) return;
      woken = Promise.withResolvers();
      events = collection.changesAfter(positionMs)?.flatMap((change) => eventOf([change], filter));
      positionMs = collection.now();
    }
    end();
    yield line("ERROR", expired().status);
  }

  const source = chunks();
  const body = new ReadableStream<Uint8Array>({
    async pull(controller) {
      const { done, value } = await source.next();
      if (done === true) controller.close();
      else controller.enqueue(Buffer.from(value));
    },
    cancel: end,
  });
  return new Response(body, { headers: { "content-type": "application/json" } });
}
