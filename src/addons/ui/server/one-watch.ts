/**
 * One watch of the fleet that all pages share. It runs only while a page is open.
 *
 * A page gets a full snapshot first, and then the changes. While no agent responds, pages get only that
 * error, so that cached state is never shown as current.
 */
import { sleep } from "../../../client/sleep.ts";
import { watchFleet } from "../../../client/watch-fleet.ts";
import type { Problem } from "../../../model/problem.ts";
import type { SelfView } from "../../../model/rights/caller.ts";
import { watchBeatMs, type WatchRequest } from "../../../model/watch.ts";
import { aimsOf } from "../aims.ts";
import { IngressPoller } from "../entrance-readings.ts";
import type { FleetLine, Onlooker } from "../page-messages.ts";
import { eventsKept, KeptLines } from "./kept-lines.ts";
import { NetworkReadings } from "./network-readings.ts";
import type { PageSocket } from "./page-socket.ts";
import { problemFor, type Reach } from "./reach.ts";

/** Retry delay after a failure. Each attempt may need an ssh login. */
const retryMs = 2_000;

export class OneWatch {
  readonly #reach: Reach;
  #current: Watching | undefined;

  constructor(reach: Reach) {
    this.#reach = reach;
  }

  /** Streams the watch to a page until its socket closes. */
  serve(page: PageSocket): void {
    const watching = (this.#current ??= new Watching(this.#reach));
    watching.add(page);
    page.closed.addEventListener("abort", () => {
      if (watching.remove(page) === "ended") this.#current = undefined;
    });
  }
}

class Watching {
  readonly #reach: Reach;
  readonly #over = new AbortController();
  /** The connected pages, and whether each has received all events so far. */
  readonly #pages = new Map<PageSocket, boolean>();
  #kept = new KeptLines();
  /** Defined while an agent responds and the initial sync is complete. */
  #onlooker: Onlooker | undefined;
  #unsent: string[] = [];
  #lost: Problem | undefined;
  /**
   * Sends heartbeats while no agent does, so that pages can distinguish a dead server from an unreachable
   * fleet.
   */
  #beat: Timer | undefined;

  constructor(reach: Reach) {
    this.#reach = reach;
    this.#lose(undefined);
    void this.#run();
  }

  add(page: PageSocket): void {
    this.#pages.set(page, false);
    this.#tell();
  }

  remove(page: PageSocket): "ended" | "goes on" {
    this.#pages.delete(page);
    if (this.#pages.size > 0) return "goes on";
    this.#over.abort();
    clearInterval(this.#beat);
    return "ended";
  }

  async #run(): Promise<void> {
    const { signal } = this.#over;
    while (!signal.aborted) {
      this.#kept = new KeptLines();
      try {
        await this.#read();
      } catch (error) {
        this.#lose(problemFor(this.#reach, error));
        // Try another node next, which may accept the caller.
        const { client } = this.#reach;
        await client.way().then(
          (way) => client.passOver(way),
          () => {},
        );
      }
      await sleep(retryMs, signal);
    }
  }

  /**
   * Reads the watch. Returns if the caller's permissions change, because the cache may then hold data that
   * the caller must not see.
   */
  async #read(): Promise<void> {
    const { client, namespace, isReadOnly, aimed } = this.#reach;
    const request: WatchRequest = {
      kinds: ["deployment", "node", "event", "usage"],
      tail: eventsKept,
      ...(namespace === undefined ? {} : { namespace }),
    };
    const onBreak = (failure: Error): void => this.#lose(problemFor(this.#reach, failure));
    const kept = this.#kept;
    const tell = (line: FleetLine): void => void (kept === this.#kept && this.#note(line));
    const network = new NetworkReadings(client, tell);
    using ingress = new IngressPoller(this.#reach, tell);
    let permissions: string | undefined;
    for await (const line of watchFleet(client, request, { signal: this.#over.signal, onBreak })) {
      this.#note(line);
      network.take(line);
      ingress.take(line);
      if (this.#onlooker === undefined && "synced" in line) {
        const self = await client.self();
        if (permissionsOf(self) !== (permissions ??= permissionsOf(self))) return;
        this.#onlooker = { ...self, mayChange: !isReadOnly && self.role !== "viewer", aims: aimsOf(aimed) };
        clearInterval(this.#beat);
        this.#tell();
      }
    }
  }

  #note(line: FleetLine): void {
    const text = this.#kept.note(line);
    // Events that arrive together are sent in one message.
    if (this.#onlooker !== undefined && this.#unsent.push(text) === 1) setImmediate(() => this.#tell());
  }

  #lose(problem: Problem | undefined): void {
    if (this.#over.signal.aborted) return;
    [this.#onlooker, this.#lost, this.#unsent] = [undefined, problem, []];
    this.#kept.forgetReadings();
    clearInterval(this.#beat);
    this.#beat = setInterval(() => this.#tell(), watchBeatMs);
    this.#tell();
  }

  #tell(): void {
    const onlooker = this.#onlooker;
    const lines = this.#unsent.splice(0);
    const changes = `{"lines":[${lines.join(",")}]}`;
    let whole: string | undefined;
    for (const [page, hasAll] of this.#pages) {
      const { isBehind } = page;
      this.#pages.set(page, onlooker !== undefined && !isBehind);
      if (isBehind) continue;
      if (onlooker === undefined) page.tell(this.#lost === undefined ? { lines: [] } : { lost: this.#lost });
      else if (!hasAll)
        page.send(
          (whole ??= `{"whole":[${this.#kept.all().join(",")}],"onlooker":${JSON.stringify(onlooker)}}`),
        );
      else if (lines.length > 0) page.send(changes);
    }
  }
}

function permissionsOf({ role, namespaces }: SelfView): string {
  return JSON.stringify([role, namespaces]);
}
