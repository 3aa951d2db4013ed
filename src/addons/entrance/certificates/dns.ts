/** Questions to DNS. A resolver remembers for long that a record was missing, so fresh answers come from the zone's own servers. */
import { Resolver } from "node:dns/promises";

/** `failure` is the code of a question that got no answer. A name without such records is an answer. */
export interface Found {
  readonly records: readonly string[];
  readonly failure?: string;
}

async function found(question: Promise<readonly string[]>): Promise<Found> {
  try {
    return { records: await question };
  } catch (error) {
    const code = codeOf(error);
    return code === "ENOTFOUND" || code === "ENODATA" ? { records: [] } : { records: [], failure: code };
  }
}

/** An error's message may repeat a URL with its password, or a stranger's words. */
export function codeOf(error: unknown): string {
  if (error instanceof Error && error.name === "TimeoutError") return "ETIMEDOUT";
  const code = error instanceof Error && "code" in error ? String(error.code) : "";
  return /^\w{1,60}$/.test(code) ? code : "failed";
}

export class Dns {
  readonly #resolver = new Resolver({ timeout: 2_000, tries: 2 });
  readonly #isNamed: boolean;

  /** Without a server, the machine's. A named one is the only one that is asked. */
  constructor(server?: string) {
    this.#isNamed = server !== undefined;
    if (server !== undefined) this.#resolver.setServers([server]);
  }

  async addresses(host: string): Promise<Found> {
    const [four, six] = await Promise.all([
      found(this.#resolver.resolve4(host)),
      found(this.#resolver.resolve6(host)),
    ]);
    const records = [...four.records.toSorted(), ...six.records.toSorted()];
    return records.length > 0 ? { records } : { ...six, ...four };
  }

  /** Where the CNAMEs of a name end. */
  async canonical(name: string): Promise<string> {
    let last = name;
    for (let hops = 0; hops < 8; hops += 1) {
      const [next] = (await found(this.#resolver.resolveCname(last))).records;
      if (next === undefined) break;
      last = next;
    }
    return last;
  }

  /** Some of the servers of the name's zone. */
  async zoneServers(name: string): Promise<readonly Dns[]> {
    if (this.#isNamed) return [];
    for (let zone = name; zone.includes("."); zone = zone.slice(zone.indexOf(".") + 1)) {
      const { records, failure } = await found(this.#resolver.resolveNs(zone));
      if (failure !== undefined) break;
      if (records.length === 0) continue;
      const servers = await Promise.all(records.slice(0, 6).map((server) => this.addresses(server)));
      return servers.flatMap((server) => server.records.slice(0, 1)).map((address) => new Dns(address));
    }
    return [];
  }

  /** The authority may ask any of the zone's servers, so each one that answers must have the text. */
  async hasText(name: string, text: string): Promise<boolean> {
    const ask = (dns: Dns) =>
      found(dns.#resolver.resolveTxt(name).then((all) => all.map((one) => one.join(""))));
    const asked = await Promise.all((await this.zoneServers(name)).map(ask));
    const answers = asked.filter(({ failure }) => failure === undefined);
    return (answers.length > 0 ? answers : [await ask(this)]).every(({ records }) => records.includes(text));
  }
}
