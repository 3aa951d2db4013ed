/**
 * One run of a simulated agent process. After the agent is killed, its timers never fire and its calls never
 * return. While the agent is paused (`stop`), its inputs are queued in order until it resumes.
 */
import type { Instant } from "../../src/core/machine.ts";
import type { Clock } from "../../src/ports/clock.ts";
import type { ContainerRuntime } from "../../src/ports/container-runtime.ts";
import type { Overlay } from "../../src/ports/overlay.ts";
import type { Transport } from "../../src/ports/transport.ts";
import { datagramChannel } from "../../src/node/fleet/membership/membership.ts";
import { decodeAs } from "../../src/wire/encoding/codec.ts";
import { relayRequestSchema } from "../../src/wire/rpc/relay.ts";

export class AgentRun {
  isOver = false;
  #isStopped = false;
  #backlog: (() => void)[] = [];

  get isStopped(): boolean {
    return this.#isStopped;
  }

  end(): void {
    this.isOver = true;
    this.#backlog = [];
  }

  /** Pauses the agent, like SIGSTOP. */
  stop(): void {
    this.#isStopped = true;
  }

  /** Resumes the agent, like SIGCONT, and delivers all queued inputs. */
  resume(): void {
    this.#isStopped = false;
    const backlog = this.#backlog;
    this.#backlog = [];
    for (const act of backlog) this.deliver(act);
  }

  /** Runs `act` immediately. Queues `act` if the agent is paused, and drops it if the agent is dead. */
  deliver(act: () => void): void {
    if (this.isOver) return;
    if (this.#isStopped) this.#backlog.push(act);
    else act();
  }

  /** Returns the result of `promise` once the agent is not paused. Never settles if the agent is dead. */
  async within<T>(promise: Promise<T>): Promise<T> {
    const outcome = await promise.then(
      (value) => ({ ok: true, value }) as const,
      (error: unknown) => ({ ok: false, error }) as const,
    );
    await new Promise<void>((resolve) => this.deliver(resolve));
    if (outcome.ok) return outcome.value;
    throw outcome.error;
  }
}

export class MortalClock implements Clock {
  readonly #clock: Clock;
  readonly #life: AgentRun;
  readonly #skewMs: () => number;
  readonly #latenessMs: number;

  /** `skewMs` is the offset of this node's wall clock, and `latenessMs` is how late its timers fire. */
  constructor(clock: Clock, life: AgentRun, skewMs: () => number, latenessMs: number) {
    this.#clock = clock;
    this.#life = life;
    this.#skewMs = skewMs;
    this.#latenessMs = latenessMs;
  }

  now(): Instant {
    return this.#clock.now();
  }

  wallMs(): number {
    return this.#clock.wallMs() + this.#skewMs();
  }

  at(when: Instant, callback: () => void): () => void {
    if (this.#life.isOver) return () => {};
    let isCancelled = false;
    const cancel = this.#clock.at(when + this.#latenessMs, () =>
      this.#life.deliver(() => {
        if (!isCancelled) callback();
      }),
    );
    return () => {
      isCancelled = true;
      cancel();
    };
  }
}

/** Counts of the messages that an agent sends, by kind. */
export interface Traffic {
  datagrams: number;
  posts: number;
  calls: number;
  /** The methods that were called. */
  readonly methods: Set<string>;
}

/**
 * Wraps a transport to count outgoing messages, and to hold back incoming messages while the agent is paused.
 */
export function mortalTransport(transport: Transport, life: AgentRun, traffic: Traffic): Transport {
  return {
    start: async (handlers) =>
      transport.start({
        datagram: (from, payload) => life.deliver(() => handlers.datagram(from, payload)),
        post: (from, channel, payload) => life.deliver(() => handlers.post(from, channel, payload)),
        call: async (from, method, payload) => {
          await new Promise<void>((resolve) => life.deliver(resolve));
          return life.within(handlers.call(from, method, payload));
        },
        open: (from, method, header, stream) =>
          life.deliver(() => handlers.open(from, method, header, stream)),
      }),
    addresses: () => transport.addresses(),
    datagram: (to, payload) => {
      traffic.datagrams += 1;
      transport.datagram(to, payload);
    },
    post: (to, channel, payload) => {
      const kind = kindOfPost(channel, payload);
      if (kind !== undefined) traffic[kind] += 1;
      transport.post(to, channel, payload);
    },
    call: async (to, method, payload, options) => {
      if (method !== forwardedName) traffic.calls += 1;
      traffic.methods.add(method);
      return life.within(transport.call(to, method, payload, options));
    },
    open: async (to, method, header, options) => life.within(transport.open(to, method, header, options)),
    probe: async (to, options) => life.within(transport.probe(to, options)),
    whoIsAt: async (address, options) => life.within(transport.whoIsAt(address, options)),
    listenThrough: async (relay, options) => {
      const connection = await life.within(transport.listenThrough(relay, options));
      return { closed: life.within(connection.closed), close: () => connection.close() };
    },
    close: async () => transport.close(),
  };
}

/** A message that a relay forwards has already been counted at its sender. */
const forwardedName = "relay.passed-on";

function kindOfPost(channel: string, payload: Uint8Array): "datagrams" | "posts" | undefined {
  if (channel === forwardedName) return undefined;
  const name = channel === "relay" ? decodeAs(relayRequestSchema, payload).name : channel;
  return name === datagramChannel ? "datagrams" : "posts";
}

/** How long the runtime takes, and how often it fails. */
export interface RuntimeConditions {
  delayMs(): number;
  fails(): boolean;
}

/**
 * Wraps a runtime with delays and injected failures. Calls to the wrapped runtime never return once the agent
 * is dead.
 */
export function slowRuntime(
  runtime: ContainerRuntime,
  clock: Clock,
  life: AgentRun,
  conditions: RuntimeConditions,
): ContainerRuntime {
  const slowly = async <T>(act: () => Promise<T>): Promise<T> => {
    await new Promise<void>((resolve) => clock.at(clock.now() + conditions.delayMs(), resolve));
    if (conditions.fails()) throw new Error("the runtime failed, as told");
    return life.within(act());
  };
  return {
    create: async (spec) => slowly(async () => runtime.create(spec)),
    start: async (id) => slowly(async () => runtime.start(id)),
    signal: async (id, signal) => slowly(async () => runtime.signal(id, signal)),
    freeze: async (id) => slowly(async () => runtime.freeze(id)),
    freezeFor: async (id, limitMs, signal) => slowly(async () => runtime.freezeFor(id, limitMs, signal)),
    thaw: async (id) => slowly(async () => runtime.thaw(id)),
    reclaim: async (id) => slowly(async () => runtime.reclaim(id)),
    rewrite: async (id, index, file) => slowly(async () => runtime.rewrite(id, index, file)),
    remove: async (id) => slowly(async () => runtime.remove(id)),
    list: async () => life.within(runtime.list()),
    watch: (listener) => runtime.watch((status) => life.deliver(() => listener(status))),
    logs: (id, options) => runtime.logs(id, options),
    exec: async (id, request) => runtime.exec(id, request),
    attach: async (id, options) => runtime.attach(id, options),
    copyOut: async (id, path) => runtime.copyOut(id, path),
    copyIn: async (id, path, archive) => runtime.copyIn(id, path, archive),
    cpuMicros: async (id) => life.within(runtime.cpuMicros(id)),
    limitCounts: async (id) => life.within(runtime.limitCounts(id)),
    imageVolumeDirectory: async (id, path) => life.within(runtime.imageVolumeDirectory(id, path)),
    usage: async (ids) => life.within(runtime.usage(ids)),
    close: async () => runtime.close(),
  };
}

/**
 * Wraps an overlay so that a dead agent's calls are dropped, and a paused agent's calls wait until the agent
 * resumes.
 */
export function mortalOverlay(overlay: Overlay, life: AgentRun): Overlay {
  const call = async <T>(act: () => Promise<T>): Promise<T> => {
    await new Promise<void>((resolve) => life.deliver(resolve));
    return life.within(act());
  };
  return {
    join: async (place) => call(async () => overlay.join(place)),
    setPeers: async (peers) => call(async () => overlay.setPeers(peers)),
    setService: async (service) => call(async () => overlay.setService(service)),
    removeService: async (deployment) => call(async () => overlay.removeService(deployment)),
    setAlias: async (alias) => call(async () => overlay.setAlias(alias)),
    removeAlias: async (id) => call(async () => overlay.removeAlias(id)),
    closeConnections: async (addresses) => call(async () => overlay.closeConnections(addresses)),
    serviceNetwork: () => overlay.serviceNetwork(),
    setPrivateDeployments: async (deployments) =>
      call(async () => overlay.setPrivateDeployments(deployments)),
    setNetworkIds: async (ids) => call(async () => overlay.setNetworkIds(ids)),
    setOpenNamespaces: async (namespaces) => call(async () => overlay.setOpenNamespaces(namespaces)),
    setDeadBlocks: async (blocks) => call(async () => overlay.setDeadBlocks(blocks)),
    settled: async () => call(async () => overlay.settled()),
    leave: async () => call(async () => overlay.leave()),
    view: async () => call(async () => overlay.view()),
    wireguardKey: async () => call(async () => overlay.wireguardKey()),
    wireguardEndpoints: async () => call(async () => overlay.wireguardEndpoints()),
    watchPaths: (changed) => overlay.watchPaths(() => life.deliver(changed)),
    measure: async () => call(async () => overlay.measure()),
    trace: async (request) => call(async () => overlay.trace(request)),
    within: (open) => overlay.within(open),
  };
}
