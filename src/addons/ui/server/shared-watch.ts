/**
 * One watch of the fleet that all open pages of the web dashboard share. The watch runs only while a page is
 * open.
 *
 * A page gets a full snapshot first, and then the changes. While no agent responds, pages get only the
 * connection error, so that cached state is never shown as current.
 */
import { StorePoller } from "../../../client/queries/store-poller.ts";
import { sleep } from "../../../client/sleep.ts";
import { watchFleet } from "../../../client/streams/watch-fleet.ts";
import type { Problem } from "../../../model/problems/problem.ts";
import type { SelfView } from "../../../model/permissions/caller.ts";
import { watchBeatMs, type WatchRequest } from "../../../model/watch/stream.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import { commandPrefixesOf } from "../command-prefixes.ts";
import { IngressPoller } from "../ingress-poller.ts";
import type { FleetLine, DashboardUser } from "../page-messages.ts";
import { eventsKept, WatchCache } from "./watch-cache.ts";
import { ApplicationPoller } from "./application-poller.ts";
import { NetworkPoller } from "./network-poller.ts";
import type { PageSocket } from "./page-socket.ts";
import { problemFor, type PageAccess } from "./page-access.ts";
import { BackupPoller } from "../backup-poller.ts";

/** Retry delay after a failure. Each attempt may need an ssh login. */
const retryMs = 2_000;

export class SharedWatch {
  readonly #access: PageAccess;
  #current: WatchSession | undefined;

  constructor(access: PageAccess) {
    this.#access = access;
  }

  /** Streams the watch to a page until the page's socket closes. */
  serve(page: PageSocket): void {
    const session = (this.#current ??= new WatchSession(this.#access));
    session.add(page);
    page.closed.addEventListener("abort", () => {
      if (session.remove(page) === "ended") this.#current = undefined;
    });
  }
}

class WatchSession {
  readonly #access: PageAccess;
  readonly #stopped = new AbortController();
  /** The connected pages, and whether each has received all events so far. */
  readonly #pages = new Map<PageSocket, boolean>();
  #cache = new WatchCache();
  /** The current user. Defined only while an agent responds and the initial sync is complete. */
  #user: DashboardUser | undefined;
  #unsent: string[] = [];
  #lost: Problem | undefined;
  /**
   * Timer that sends heartbeats to the pages while no agent responds, so that a page can tell a dead
   * dashboard server from an unreachable fleet.
   */
  #beat: Timer | undefined;

  constructor(access: PageAccess) {
    this.#access = access;
    this.#markDisconnected(undefined);
    void this.#run();
  }

  add(page: PageSocket): void {
    this.#pages.set(page, false);
    this.#flush();
  }

  remove(page: PageSocket): "ended" | "goes on" {
    this.#pages.delete(page);
    if (this.#pages.size > 0) return "goes on";
    this.#stopped.abort();
    clearInterval(this.#beat);
    return "ended";
  }

  async #run(): Promise<void> {
    const { signal } = this.#stopped;
    while (!signal.aborted) {
      this.#cache = new WatchCache();
      try {
        await this.#read();
      } catch (error) {
        this.#markDisconnected(problemFor(this.#access, error));
        // Connect to another node next time, because the error may be specific to the current node, for
        // example if only that node refuses the user.
        const { client } = this.#access;
        await client.connection().then(
          (connection) => client.passOver(connection),
          () => {},
        );
      }
      await sleep(retryMs, signal);
    }
  }

  /**
   * Reads the watch. Returns if the user's permissions change, so that `#run` discards the cache. The cache
   * may hold data that the user may no longer see.
   */
  async #read(): Promise<void> {
    const { client, namespace, isReadOnly, aimed: withTarget } = this.#access;
    const request: WatchRequest = {
      kinds: ["deployment", "node", "event", "usage"],
      tail: eventsKept,
      ...omitUndefined({ namespace }),
    };
    const onBreak = (failure: Error): void => this.#markDisconnected(problemFor(this.#access, failure));
    const cache = this.#cache;
    const flush = (line: FleetLine): void => void (cache === this.#cache && this.#record(line));
    const network = new NetworkPoller(client, flush);
    const backups = new BackupPoller(this.#access, flush);
    const stores = new StorePoller(this.#access, (line) => {
      backups.handle(line);
      flush(line);
    });
    const applications = new ApplicationPoller(this.#access, flush);
    using ingress = new IngressPoller(this.#access, flush);
    let permissions: string | undefined;
    for await (const line of watchFleet(client, request, { signal: this.#stopped.signal, onBreak })) {
      this.#record(line);
      network.handle(line);
      applications.handle(line);
      backups.handle(line);
      stores.handle(line);
      ingress.handle(line);
      if (this.#user === undefined && "synced" in line) {
        const self = await client.self();
        if (permissionsOf(self) !== (permissions ??= permissionsOf(self))) return;
        this.#user = {
          ...self,
          mayChange: !isReadOnly && (self.role === "editor" || self.role === "operator"),
          mayDrain: !isReadOnly && self.role === "operator" && namespace === undefined,
          seesAll: (namespace ?? self.namespaces) === undefined,
          aims: commandPrefixesOf(withTarget),
        };
        clearInterval(this.#beat);
        this.#flush();
      }
    }
  }

  #record(line: FleetLine): void {
    const text = this.#cache.record(line);
    // Events that arrive together are sent in one message.
    if (this.#user !== undefined && this.#unsent.push(text) === 1) setImmediate(() => this.#flush());
  }

  #markDisconnected(problem: Problem | undefined): void {
    if (this.#stopped.signal.aborted) return;
    [this.#user, this.#lost, this.#unsent] = [undefined, problem, []];
    this.#cache.forgetReadings();
    clearInterval(this.#beat);
    this.#beat = setInterval(() => this.#flush(), watchBeatMs);
    this.#flush();
  }

  #flush(): void {
    const user = this.#user;
    const lines = this.#unsent.splice(0);
    const changes = `{"lines":[${lines.join(",")}]}`;
    let snapshot: string | undefined;
    for (const [page, hasAll] of this.#pages) {
      const { isBehind } = page;
      this.#pages.set(page, user !== undefined && !isBehind);
      if (isBehind) continue;
      if (user === undefined) page.sendJson(this.#lost === undefined ? { lines: [] } : { lost: this.#lost });
      else if (!hasAll)
        page.send(
          (snapshot ??= `{"whole":[${this.#cache.all().join(",")}],"onlooker":${JSON.stringify(user)}}`),
        );
      else if (lines.length > 0) page.send(changes);
    }
  }
}

function permissionsOf({ role, namespaces }: SelfView): string {
  return JSON.stringify([role, namespaces]);
}
