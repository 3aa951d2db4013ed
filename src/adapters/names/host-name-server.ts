/**
 * The DNS server for a machine's replicas, on port 53 of an address that all of them can reach.
 *
 * The server listens in the fabric's network namespace, which is created and removed on demand. The fabric
 * therefore calls `serveIn` once the namespace exists, and `leave` before removing the namespace.
 */
import { replicaGateway } from "../../ports/fabric.ts";
import { pause, type Clock } from "../../ports/clock.ts";
import type { Logger } from "../../ports/logger.ts";
import type { NameQuestion, NameReply, NameServer } from "../../ports/name-server.ts";
import {
  MachineResolvers,
  machineResolversDefaults,
  type MachineResolversOptions,
} from "./machine-resolvers.ts";
import { servfailFor } from "./dns-header.ts";
import { currentNetworkNamespace, QueryHolder, type Within } from "./query-holder.ts";
import { DnsSockets } from "./dns-sockets.ts";

export interface HostNameServerPorts {
  readonly clock: Clock;
  readonly log: Logger;
}

export interface HostNameServerOptions {
  /** Path of the file that identifies the holder process, which buffers queries during an agent restart. */
  readonly holderPath: string;
  readonly hostname: string;
  readonly port: number;
  readonly resolvers: MachineResolversOptions;
}

export const hostNameServerDefaults = {
  hostname: replicaGateway.ipv4,
  port: 53,
  resolvers: machineResolversDefaults,
} as const;

/** Queries beyond this limit are dropped. Clients will retry. */
const pendingQueriesMax = 4_096;
/** Time allowed for pending queries when the agent stops. */
const drainTimeoutMs = 1_000;

type Reply = (query: NameQuestion) => Promise<NameReply>;

export class HostNameServer implements NameServer {
  readonly #ports: HostNameServerPorts;
  readonly #options: HostNameServerOptions;
  readonly #resolvers: MachineResolvers;
  readonly #holder: QueryHolder;
  #reply: Reply | undefined;
  #within: Within | undefined;
  #served: { readonly network: string; readonly sockets: DnsSockets } | undefined;
  #settling: Promise<unknown> = Promise.resolve();
  #pending = 0;
  #idle = Promise.withResolvers<void>();

  constructor(ports: HostNameServerPorts, options: HostNameServerOptions) {
    this.#ports = ports;
    this.#options = options;
    this.#resolvers = new MachineResolvers(ports, options.resolvers);
    this.#holder = new QueryHolder({ recordPath: options.holderPath, port: options.port });
  }

  async start(reply: Reply): Promise<void> {
    this.#reply = reply;
    await this.#settle();
  }

  /**
   * Listens in the network namespace that `within` enters. Returns false if `start` has not been called yet,
   * in which case listening begins with `start`. Idempotent.
   */
  async serveIn(within: Within): Promise<boolean> {
    this.#within = within;
    await this.#settle();
    return this.#served !== undefined;
  }

  /**
   * Called when no replica is left. Closes the sockets and kills the process that buffers queries during
   * agent restarts, so that nothing keeps the namespace alive.
   */
  async leave(): Promise<void> {
    this.#within = undefined;
    await this.#settle();
    this.#holder.stop();
  }

  async close(): Promise<void> {
    if (this.#pending > 0) await Promise.race([this.#idle.promise, pause(this.#ports.clock, drainTimeoutMs)]);
    this.#reply = undefined;
    await this.#settle();
    this.#resolvers.close();
    this.#holder.close();
  }

  /**
   * Opens or closes the sockets, so that they are open exactly while there is both a query handler and a
   * namespace. Calls run one at a time.
   */
  async #settle(): Promise<void> {
    const settling = this.#settling.then(
      async () => this.#open(),
      async () => this.#open(),
    );
    this.#settling = settling;
    await settling;
  }

  async #open(): Promise<void> {
    const within = this.#reply === undefined ? undefined : this.#within;
    const network = within?.(currentNetworkNamespace);
    if (network === this.#served?.network) return;
    this.#served?.sockets.close();
    this.#served = undefined;
    if (within === undefined || network === undefined) return;
    const { hostname, port } = this.#options;
    const respond = async (packet: Uint8Array, from: string, isStream: boolean) =>
      this.#respond({ packet, from, isStream });
    const sockets = await DnsSockets.open(respond, { hostname, port, within });
    this.#served = { network, sockets };
    try {
      for (const held of this.#holder.take(within)) sockets.respond(held);
    } catch (error) {
      this.#ports.log.warn(
        "cannot set up the buffer for DNS queries; replicas' DNS lookups will fail while the agent restarts",
        {
          error: String(error),
        },
      );
    }
  }

  async #respond(query: NameQuestion): Promise<Uint8Array | undefined> {
    if (this.#reply === undefined || this.#pending >= pendingQueriesMax) return undefined;
    this.#pending += 1;
    try {
      const replied = await this.#reply(query);
      if (replied.kind === "answer") return replied.packet;
      if (replied.kind === "silence") return undefined;
      const { packet, isStream } = query;
      const { resolvers, rewrite } = replied;
      const response = await this.#resolvers.query(rewrite?.query ?? packet, isStream, resolvers);
      return response === undefined ? servfailFor(packet) : (rewrite?.response(response) ?? response);
    } finally {
      this.#pending -= 1;
      if (this.#pending === 0) {
        this.#idle.resolve();
        this.#idle = Promise.withResolvers();
      }
    }
  }
}
