/** Starts this node's DNS server, and decides whether new containers are configured to use it. */
import { createRng } from "../../core/rng.ts";
import type { Clock } from "../../ports/clock.ts";
import { replicaGateway } from "../../ports/fabric.ts";
import type { Logger } from "../../ports/logger.ts";
import type { NameServer } from "../../ports/name-server.ts";
import { withTimeout } from "../turn/with-timeout.ts";
import { DnsResponder } from "./dns-responder.ts";
import type { NameDirectory } from "./name-directory.ts";

export interface NameServicePorts {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly directory: NameDirectory;
  /** If undefined, replicas use the host's resolvers. */
  readonly nameServer?: NameServer;
}

/**
 * Maximum time that a new container waits for the decision whether to use this DNS server. A node that can
 * reach its fleet makes contact within this time.
 */
const decisionMs = 5_000;

export class NameService {
  readonly #ports: NameServicePorts;
  readonly #decision = Promise.withResolvers<void>();
  #hasBegun = false;

  constructor(ports: NameServicePorts) {
    this.#ports = ports;
    if (ports.nameServer === undefined) this.refrain();
  }

  /**
   * Starts the DNS server. Called once the node has an address block, which may be from before an agent
   * restart. May be called again after a failure.
   */
  async begin(): Promise<void> {
    const { clock, logger, directory, nameServer } = this.#ports;
    if (nameServer === undefined || this.#hasBegun) return;
    const answers = new DnsResponder({ directory, logger, rng: createRng(clock.now()) });
    await nameServer.start(async (question) => answers.reply(question));
    this.#hasBegun = true;
    this.#decision.resolve();
  }

  /**
   * Decides against using the DNS server for now, so new containers get the host's resolvers. Called if there
   * is no DNS server, or if the node has no address block.
   */
  refrain(): void {
    this.#decision.resolve();
  }

  /**
   * Returns the DNS server address for a new container, or undefined for the host's resolvers. A container
   * keeps this setting for its lifetime.
   */
  async address(): Promise<string | undefined> {
    const late = (): Error => new Error("timed out waiting for the DNS server");
    await withTimeout(this.#ports.clock, decisionMs, this.#decision.promise, late).catch(() => {});
    return this.#hasBegun ? replicaGateway.ipv4 : undefined;
  }
}
