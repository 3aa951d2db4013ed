/** An in-memory DNS server, for simulated replicas and tests. */
import type { NameQuestion, NameReply, NameServer } from "../../ports/name-server.ts";
import { servfailFor } from "./dns-header.ts";

type Reply = (question: NameQuestion) => Promise<NameReply>;

/** The entry point for a simulated machine's DNS queries. The object outlives the agent. */
export class MemoryDnsQueries {
  /** Resolves when an agent is running. */
  #server = Promise.withResolvers<Reply>();

  /** Returns the response, if any. Waits while no agent is running. */
  async query(question: NameQuestion): Promise<Uint8Array | undefined> {
    const reply = await this.#server.promise;
    const replied = await reply(question);
    return replied.kind === "answer" ? replied.packet : undefined;
  }

  attach(reply: Reply): void {
    this.#server.resolve(reply);
  }

  detach(): void {
    this.#server = Promise.withResolvers();
  }
}

export interface MemoryNameServerPorts {
  readonly questions: MemoryDnsQueries;
  /** Queries the machine's resolvers. Returns undefined if none responds. */
  readonly outside: (packet: Uint8Array) => Promise<Uint8Array | undefined>;
}

export class MemoryNameServer implements NameServer {
  readonly #ports: MemoryNameServerPorts;

  constructor(ports: MemoryNameServerPorts) {
    this.#ports = ports;
  }

  async start(reply: Reply): Promise<void> {
    this.#ports.questions.attach(async (question) => {
      const replied = await reply(question);
      if (replied.kind !== "outside") return replied;
      const packet = replied.rewrite?.query ?? question.packet;
      const response = (await this.#ports.outside(packet)) ?? servfailFor(packet);
      return { kind: "answer", packet: replied.rewrite?.response(response) ?? response };
    });
  }

  async close(): Promise<void> {
    this.#ports.questions.detach();
  }
}
