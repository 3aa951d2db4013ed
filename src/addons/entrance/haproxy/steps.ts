/**
 * Computes the runtime API commands that bring a worker to the desired state. The functions are pure, and the
 * worker's state is read again each time.
 */
import { guardsOf, type Backend, type Wanted } from "../wanted.ts";
import { fixed, spares } from "./configuration.ts";
import { closedFor, valueOf } from "./files.ts";
import type { ServerState, Worker } from "./master.ts";
import { optionsFor } from "./pools.ts";
import { withBackup } from "./servers.ts";

export interface Command {
  readonly text: string;
  /** The expected response. The default is an empty one. */
  readonly expected?: RegExp;
}

/** The steps run in the order of these fields, so that a site always has a server. */
export interface Steps {
  readonly adding: readonly Command[];
  /** The new map entries. Absent if the map is up to date. */
  readonly entries?: ReadonlyMap<string, string>;
  readonly retiring: readonly Command[];
  /** The servers that `retiring` takes out of service while their replicas still run, as `backend/server`. */
  readonly draining: readonly string[];
  /** Backends that require a reload. */
  readonly lacking: readonly Backend[];
  /** Maps each desired backend to the worker's backend that serves it. */
  readonly homes: ReadonlyMap<Backend, string>;
}

/**
 * Grace period before the sessions of an exited replica are closed. After a graceful stop, the end of a
 * response may still be buffered. After a node failure, the network resets the sessions and HAProxy retries
 * the requests on other replicas; closing the sessions would fail them.
 */
export const lingerMs = 5_000;

/** Returns the steps for a worker. `isComing` returns whether an upcoming reload will add the backend. */
export function stepsFor(wanted: Wanted, worker: Worker, isComing: (backend: Backend) => boolean): Steps {
  const routed = (key: string): string | undefined => worker.entries.get(key)?.split("+")[0];
  const homes = homesOf(wanted, worker, routed);
  const lacking = wanted.backends.filter((one) => {
    const home = homes.get(one);
    return home !== one.name && !(one.isPlain && home !== undefined && spares.includes(home));
  });
  // Until the reload, a changed site keeps its old backend. For example, the old password stays valid for
  // that moment.
  const taken = new Set(homes.values());
  const waiting = new Map(
    lacking.flatMap((one) => {
      const home = routed(one.key);
      return homes.has(one) || !isComing(one) || home === undefined || taken.has(home) ? [] : [[one, home]];
    }),
  );
  const backendFor = (one: Backend): string => homes.get(one) ?? waiting.get(one) ?? closedFor(one);
  const entries = new Map([...wanted.entries].map(([key, entry]) => [key, valueOf(entry, backendFor)]));
  const isSame =
    entries.size === worker.entries.size && [...entries].every(([key, to]) => worker.entries.get(key) === to);

  const unwanted = new Map(worker.servers.map((server) => [`${server.backend}/${server.name}`, server]));
  const adding = [...homes].flatMap(([{ servers, site }, home]): Command[] => {
    const coming = servers.flatMap(withBackup).flatMap((server) => {
      const path = `${home}/${server.name}`;
      const there = unwanted.get(path);
      unwanted.delete(path);
      return there !== undefined && there.retiredMs === undefined ? [] : { ...server, path, isNew: !there };
    });
    const isSticky = site.kind === "web" && site.sticky;
    return [
      ...coming
        .filter(({ isNew }) => isNew)
        .map(({ path, options }) => ({
          text: `add server ${path} ${optionsFor(worker.version, options)}`,
          expected: /registered/,
        })),
      // Without this command, a new server's cookie is empty.
      ...(isSticky && coming.length > 0 ? [{ text: `enable dynamic-cookie backend ${home}` }] : []),
      ...coming.flatMap(({ path, isChecked }) => [
        ...(isChecked ? [{ text: `enable health ${path}` }] : []),
        { text: `enable server ${path}` },
      ]),
    ];
  });
  const untouched = new Set([fixed.ending, fixed.successor, ...waiting.values()]);
  const going = [...unwanted].filter(([, { backend }]) => !untouched.has(backend));
  const retiring = going.flatMap(([path, server]) =>
    retire(path, server, wanted).map((text) => ({ text, expected: /^/ })),
  );
  const draining = going.flatMap(([path, { name, retiredMs }]) =>
    retiredMs === undefined && !hasEnded(name, wanted) ? path : [],
  );
  return { adding, ...(isSame ? {} : { entries }), retiring, draining, lacking, homes };
}

function homesOf(
  wanted: Wanted,
  worker: Worker,
  routed: (key: string) => string | undefined,
): Map<Backend, string> {
  const used = new Set([
    ...[...worker.entries.keys()].map(routed),
    ...worker.servers.map(({ backend }) => backend),
  ]);
  const free = spares.filter((name) => !used.has(name));
  const homes = new Map<Backend, string>();
  const taken = new Set<string>();
  for (const backend of wanted.backends) {
    const { name, kin, key, site, isPlain } = backend;
    const now = routed(key) ?? "";
    const isOpen = site.kind === "web" && guardsOf(site).length === 0;
    const isSpare = spares.includes(now) && !taken.has(now);
    const standIn = now.startsWith(`${kin}-`) || (isSpare && isOpen) ? now : undefined;
    const home = worker.backends.has(name) ? name : isPlain && !isSpare ? (free.shift() ?? standIn) : standIn;
    if (home === undefined) continue;
    homes.set(backend, home);
    taken.add(home);
  }
  return homes;
}

/**
 * Returns whether the server's replica has exited. False if the whole route is gone, because its replicas
 * then stop on their own or keep running.
 */
export function hasEnded(server: string, { running }: Wanted): boolean {
  const [deployment = "", instance = ""] = server.split("_");
  return running.get(deployment)?.has(instance) === false;
}

/**
 * Returns the next commands for removing a server. Uses `maint` because `drain` still accepts clients with a
 * sticky cookie. Neither state closes sessions.
 */
function retire(path: string, { name, sessions, retiredMs }: ServerState, wanted: Wanted): readonly string[] {
  const cut = hasEnded(name, wanted) ? [`shutdown sessions server ${path}`] : [];
  if (retiredMs === undefined) return [`set server ${path} state maint`];
  if (retiredMs < lingerMs) return [];
  // `del server` fails while a connection is still closing, and is retried in the next reconcile.
  return sessions > 0 ? cut : [`del server ${path}`];
}
