/**
 * Forwards DNS queries to the resolvers in /etc/resolv.conf, in order, including those on loopback. Changes
 * to the file are noticed within a second.
 */
import { readIfExists } from "../../linux/files.ts";
import { Semaphore } from "../../linux/semaphore.ts";
import { nameserversOf } from "../../linux/resolv-conf.ts";
import { replicaGateway } from "../../ports/fabric.ts";
import type { Clock } from "../../ports/clock.ts";
import { isTruncated, isFailure } from "./dns-header.ts";
import { ResolverSockets } from "./resolver-sockets.ts";

export interface MachineResolversOptions {
  /** Path of resolv.conf(5). */
  readonly file: string;
  readonly port: number;
}

export const machineResolversDefaults: MachineResolversOptions = { file: "/etc/resolv.conf", port: 53 };

/** The resolver to use if resolv.conf is missing, as resolv.conf(5) specifies. */
const ownResolver = "127.0.0.1";
/**
 * Maximum number of resolvers used, as in C libraries. Three timeouts of 1.5 s take less than the 5 s after
 * which a client's C library retries.
 */
const resolversMax = 3;
const responseTimeoutMs = 1_500;
/** How long a resolver that did not respond is moved to the end of the list. */
const penaltyMs = 30_000;
const concurrentQueriesMax = 1_024;
const readAgainMs = 1_000;

export class MachineResolvers {
  readonly #clock: Clock;
  readonly #options: MachineResolversOptions;
  readonly #permits = new Semaphore(concurrentQueriesMax);
  readonly #sockets: ResolverSockets;
  readonly #unresponsiveUntil = new Map<string, number>();
  #read: { readonly atMs: number; readonly text: string | undefined; readonly resolvers: readonly string[] };

  constructor(ports: { readonly clock: Clock }, options: MachineResolversOptions) {
    this.#clock = ports.clock;
    this.#options = options;
    this.#sockets = new ResolverSockets(ports, { port: options.port, responseTimeoutMs });
    this.#read = { atMs: -Infinity, text: undefined, resolvers: [] };
  }

  /**
   * Returns the response to a query, or undefined if no resolver responds. If the client uses TCP
   * (`isStream`), a truncated response is fetched again over TCP. A UDP client gets the truncated response
   * and retries over TCP itself. `resolvers` overrides the machine's resolvers.
   */
  async query(
    packet: Uint8Array,
    isStream: boolean,
    resolvers?: readonly string[],
  ): Promise<Uint8Array | undefined> {
    return this.#permits.run(async () => {
      let refusal: Uint8Array | undefined;
      for (const resolver of this.#inOrder(resolvers ?? this.#resolvers())) {
        const response = await this.#queryOne(resolver, packet, isStream);
        if (response !== undefined && !isFailure(response)) return response;
        // Try the next resolver after an error response, as C libraries do.
        refusal ??= response;
      }
      return refusal;
    });
  }

  close(): void {
    this.#sockets.close();
  }

  async #queryOne(resolver: string, packet: Uint8Array, isStream: boolean): Promise<Uint8Array | undefined> {
    const response = await this.#sockets.queryUdp(resolver, packet);
    if (response === undefined) this.#unresponsiveUntil.set(resolver, this.#clock.now() + penaltyMs);
    else this.#unresponsiveUntil.delete(resolver);
    if (response === undefined || !isStream || !isTruncated(response)) return response;
    return (await this.#sockets.queryTcp(resolver, packet)) ?? response;
  }

  #inOrder(resolvers: readonly string[]): readonly string[] {
    const [only] = resolvers;
    // If there is only one resolver, try it twice, because a datagram may be lost.
    if (resolvers.length === 1 && only !== undefined) return [only, only];
    const isUnresponsive = (one: string): boolean =>
      (this.#unresponsiveUntil.get(one) ?? -Infinity) > this.#clock.now();
    return [...resolvers.filter((one) => !isUnresponsive(one)), ...resolvers.filter(isUnresponsive)];
  }

  #resolvers(): readonly string[] {
    const atMs = this.#clock.now();
    if (atMs - this.#read.atMs < readAgainMs) return this.#read.resolvers;
    const text = readIfExists(this.#options.file);
    if (text === this.#read.text) this.#read = { ...this.#read, atMs };
    else {
      // Skip this server's own address, which would cause a forwarding loop.
      const named = nameserversOf(text ?? "").filter((address) => address !== replicaGateway.ipv4);
      this.#read = { atMs, text, resolvers: named.slice(0, resolversMax) };
      this.#unresponsiveUntil.clear();
      this.#sockets.close();
    }
    if (this.#read.text === undefined) return [ownResolver];
    return this.#read.resolvers;
  }
}
