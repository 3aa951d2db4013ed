/**
 * Runs commands and add-ons against simulated fleets, in their virtual time. Requests reach the production routes
 * without a socket, so that the seed determines every event.
 */
import { spyOn } from "bun:test";
import type { BunRequest } from "bun";
import * as unqueued from "../../src/client/http/unqueued-fetch.ts";
import { MusterClient } from "../../src/client/muster-client.ts";
import * as sleeping from "../../src/client/sleep.ts";
import { createRng } from "../../src/core/rng.ts";
import { defined } from "../../src/model/assert.ts";
import type { Outcome } from "../../src/model/outcome.ts";
import type { Caller } from "../../src/model/permissions/caller.ts";
import { ProblemError, type Problem } from "../../src/model/problems/problem.ts";
import type { Agent } from "../../src/node/agent.ts";
import { pause } from "../../src/ports/clock.ts";
import { RequestMeter } from "../../src/server/http/request-meter.ts";
import { createRoutes, endpoints } from "../../src/server/routes.ts";
import type { World } from "../world/world.ts";

const stepMs = 25;
const patterns = [...new Set(endpoints.map(({ path }) => path))]
  .toSorted((a, b) => a.split(":").length - b.split(":").length)
  .map((path) => ({ path, pattern: new RegExp(`^${path.replaceAll(/:(\w+)/g, "(?<$1>[^/]+)")}$`) }));

interface Socket {
  readonly agent: Agent;
  readonly routes: ReturnType<typeof createRoutes>;
  readonly isOpen: () => boolean;
}

export class InProcess implements Disposable {
  /** Called after each step. */
  readonly watchers: (() => void)[] = [];
  readonly #worlds: readonly World[];
  readonly #sockets = new Map<string, Socket>();
  #count = 0;
  readonly #spies: readonly { mockRestore(): void; mockClear(): void }[];

  /** Replaces the clocks and the connections of the client code until disposal. The first world gives the time. */
  constructor(worlds: readonly World[]) {
    this.#worlds = worlds;
    const { clock, options } = defined(worlds[0], "a world");
    const rng = createRng(options.seed);
    const send = (url: unknown, init?: unknown) => this.#send(String(url), init as never);
    const agentOf = async (client: MusterClient) =>
      this.#socket((await client.connection()).socketPath).agent;
    this.#spies = [
      spyOn(Date, "now").mockImplementation(() => clock.wallMs()),
      spyOn(performance, "now").mockImplementation(() => clock.now()),
      spyOn(Math, "random").mockImplementation(() => rng.next()),
      spyOn(Bun, "sleep").mockImplementation((ms) => pause(clock, Number(ms))),
      spyOn(sleeping, "sleep").mockImplementation((ms, signal) => pause(clock, ms, signal)),
      spyOn(globalThis, "fetch").mockImplementation(send as never),
      spyOn(unqueued, "unqueuedFetch").mockImplementation(send),
      spyOn(MusterClient.prototype, "exec").mockImplementation(async function (this: MusterClient, ...args) {
        return valueOf(await (await agentOf(this)).containers.exec(...args));
      }),
      spyOn(MusterClient.prototype, "attach").mockImplementation(async function (
        this: MusterClient,
        ...args
      ) {
        return valueOf(await (await agentOf(this)).containers.attach(...args));
      }),
    ];
  }

  [Symbol.dispose](): void {
    for (const spy of this.#spies) spy.mockRestore();
  }

  /** Returns the path of a socket that serves the agent's API to one caller. */
  listen(agent: Agent, caller: Caller, isOpen: () => boolean): string {
    for (const [path, socket] of this.#sockets) if (!socket.isOpen()) this.#sockets.delete(path);
    const path = `/simulated/${++this.#count}.sock`;
    const routes = createRoutes(endpoints, { api: agent, meter: new RequestMeter() }, () => caller);
    this.#sockets.set(path, { agent, routes, isOpen });
    return path;
  }

  /** Lets time pass in all fleets until the condition holds. Returns false after `limitMs`. */
  async until(holds: () => boolean, limitMs: number): Promise<boolean> {
    for (let passedMs = 0; !holds(); passedMs += stepMs) {
      if (passedMs >= limitMs) return false;
      for (const world of this.#worlds) await world.run(stepMs);
      for (const watcher of this.watchers) watcher();
    }
    // A spy remembers each call.
    for (const spy of this.#spies) spy.mockClear();
    return true;
  }

  async run(ms: number): Promise<void> {
    await this.until(() => false, ms);
  }

  /** Lets time pass until the promise has settled. */
  async settle<T>(work: Promise<T>, limitMs = 30 * 60_000): Promise<T> {
    let isSettled = false;
    const settled = (): boolean => (isSettled = true);
    work.then(settled, settled);
    if (!(await this.until(() => isSettled, limitMs))) throw new Error("the work has not ended in time");
    return work;
  }

  skip(ms: number): void {
    for (const world of this.#worlds) world.skip(ms);
  }

  #socket(path: string): Socket {
    const socket = this.#sockets.get(path);
    if (socket?.isOpen() !== true) throw new Error(`nothing listens on ${path}`);
    return socket;
  }

  async #send(url: string, { unix, ...init }: RequestInit & { readonly unix: string }): Promise<Response> {
    init.signal?.throwIfAborted();
    const { pathname } = new URL(url);
    const { path, pattern } = defined(
      patterns.find((one) => one.pattern.test(pathname)),
      pathname,
    );
    const groups = Object.entries(pattern.exec(pathname)?.groups ?? {});
    const params = Object.fromEntries(groups.map(([name, value]) => [name, decodeURIComponent(value)]));
    const request = Object.assign(new Request(url, init), { params }) as BunRequest;
    const methods: Record<string, unknown> = this.#socket(unix).routes[path] ?? {};
    const serve = methods[request.method] as (request: BunRequest, server: object) => Promise<Response>;
    const aborted = Promise.withResolvers<never>();
    const abort = (): void => aborted.reject(init.signal?.reason);
    init.signal?.addEventListener("abort", abort);
    return Promise.race([serve(request, { timeout() {} }), aborted.promise]).finally(() =>
      init.signal?.removeEventListener("abort", abort),
    );
  }
}

function valueOf<T>(outcome: Outcome<T, Problem>): T {
  if (outcome.ok) return outcome.value;
  throw new ProblemError(outcome.error);
}
