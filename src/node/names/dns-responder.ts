/** Turns DNS query packets from replicas into response packets. */
import { shuffled, type Rng } from "../../core/rng.ts";
import type { Logger } from "../../ports/logger.ts";
import type { NameQuestion, NameReply } from "../../ports/name-server.ts";
import {
  readAnswer,
  readQuestion,
  withName,
  writeAnswer,
  type DnsAnswer,
  type DnsQuestion,
  type DnsRecord,
} from "../../wire/network/dns-message.ts";
import { FleetNames, ttlSeconds, type Resolution } from "./fleet-names.ts";
import type { NameDirectory } from "./name-directory.ts";
import { fleetZone, kubernetesZone } from "./name-candidates.ts";

export interface DnsResponderPorts {
  readonly directory: NameDirectory;
  readonly rng: Rng;
  readonly logger: Pick<Logger, "info">;
}

/**
 * Maximum number of names that `#logShadowed` logs per agent run. These are names that may be external, but
 * end in the name of a fleet namespace and so are not forwarded. A limit is needed because replicas can query
 * arbitrary names.
 */
const loggedMax = 100;
/** Ends a loop of CNAME records. */
const chainMax = 8;

export class DnsResponder {
  readonly #ports: DnsResponderPorts;
  readonly #names: FleetNames;
  readonly #logged = new Set<string>();

  constructor(ports: DnsResponderPorts) {
    this.#ports = ports;
    this.#names = new FleetNames(ports);
  }

  /** Returns the response to a query, or the decision to forward or ignore it. Never rejects. */
  async reply({ packet, from, isStream }: NameQuestion): Promise<NameReply> {
    const read = readQuestion(packet);
    if (read === undefined) return { kind: "silence" };
    if (read.kind === "refusal") return { kind: "answer", packet: read.answer };
    const { question } = read;
    const chain: DnsRecord[] = [];
    const write = (answer: DnsAnswer): Uint8Array =>
      writeAnswer(question, { ...answer, answers: [...chain, ...(answer.answers ?? [])] }, isStream);
    const respond = (answer: DnsAnswer): NameReply => ({ kind: "answer", packet: write(answer) });
    if (!question.isInternet) return respond({ code: "refused" });
    const { type } = question;
    let { name } = question;
    let found = await this.#names.find({ name, type, home: this.#ports.directory.namespaceAt(from) });
    // Stub resolvers do not follow a CNAME record themselves.
    while (found.kind === "found" && found.answers[0]?.type === "CNAME" && question.type !== "CNAME") {
      if (chain.push(found.answers[0]) > chainMax) return respond({ code: "failed" });
      name = found.answers[0].data;
      found = await this.#names.find({ name, type, home: undefined });
    }
    if (found.kind !== "outside") return respond(this.#answerOf({ ...question, name }, found));
    const rewrite = chain.length > 0 && {
      rewrite: { query: withName(question, name), response: (bytes: Uint8Array) => write(readAnswer(bytes)) },
    };
    // External queries are forwarded to the host's resolvers. A query from the host is refused, because
    // forwarding it back to the host would loop.
    if (isFromHost(from)) return respond({ code: "refused" });
    const resolvers = this.#ports.directory.resolversAt(from);
    if (resolvers === undefined) return { kind: "outside", ...rewrite };
    if (resolvers.length === 0) return respond({ code: "noSuchName" });
    const reachable = await this.#ports.directory.reachableResolversAt(from);
    return reachable.length === 0
      ? respond({ code: "refused" })
      : { kind: "outside", resolvers: reachable, ...rewrite };
  }

  #answerOf(question: DnsQuestion, resolution: Exclude<Resolution, { kind: "outside" }>): DnsAnswer {
    const { name } = question;
    switch (resolution.kind) {
      case "unavailable":
        return { code: "failed" };
      case "branch":
        return { code: maySearch(question) ? "noSuchName" : "fine", authorities: authorityOf(name) };
      case "no-such-name":
        if (resolution.namespace !== undefined) this.#logShadowed(name.toLowerCase(), resolution.namespace);
        return { code: "noSuchName", authorities: authorityOf(name) };
      case "found": {
        // Addresses are shuffled to spread the load, because some clients always use the first address, and
        // others use only as many as fit in their buffer. PTR records keep their order, so that the name in
        // Muster's own zone comes first.
        const isReverse = resolution.answers.some(({ type }) => type === "PTR");
        const answers = isReverse ? resolution.answers : shuffled(resolution.answers, this.#ports.rng);
        const authorities = answers.length === 0 ? authorityOf(name) : [];
        return { code: "fine", answers, authorities, additionals: resolution.additionals ?? [] };
      }
    }
  }

  #logShadowed(name: string, namespace: string): void {
    if (this.#logged.has(name) || this.#logged.size >= loggedMax) return;
    this.#logged.add(name);
    this.#ports.logger.info("name not found in a fleet namespace; not forwarding the query upstream", {
      name,
      namespace,
    });
  }
}

/**
 * Returns whether the query looks like musl trying its search domains. Such a client must get NXDOMAIN for a
 * name that exists but has no address, because any other response ends musl's search. For example, the
 * namespace `shop.muster.internal` would hide the host `shop` in the machine's own domain.
 *
 * musl is recognised by its lack of EDNS. Clients with EDNS get the correct empty response, because they may
 * take NXDOMAIN to mean that no name below the queried name exists (RFC 8020).
 */
function maySearch({ type, datagramBytes }: DnsQuestion): boolean {
  return (type === "A" || type === "AAAA") && datagramBytes === undefined;
}

/**
 * Returns whether a query comes from the host. The host's queries arrive over the link-local connection
 * between the host and its fabric, and replicas have no link-local IPv4 addresses.
 */
function isFromHost(address: string): boolean {
  return address.startsWith("169.254.");
}

/** Returns the SOA record that sets the negative caching TTL (RFC 2308). */
function authorityOf(name: string): readonly DnsRecord[] {
  const zone = [fleetZone, kubernetesZone].find((one) => `.${name.toLowerCase()}`.endsWith(`.${one}`));
  if (zone === undefined) return [];
  const seconds = {
    refresh: ttlSeconds,
    retry: ttlSeconds,
    expire: ttlSeconds,
    minimum: ttlSeconds,
  };
  const data = { mname: `ns.${zone}`, rname: `hostmaster.${zone}`, serial: 1, ...seconds };
  return [{ type: "SOA", name: zone, ttl: ttlSeconds, data }];
}
